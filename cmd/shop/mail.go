package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/mail"
	"github.com/stela-db/stela/services/web"
)

func newMail(g *globalFlags) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "mail",
		Short:   "Show the confirmations that were sent, or make the mail server fail",
		Example: "  shop mail list\n  shop mail mode down",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newMailList(g), newMailMode(g))
	return cmd
}

func newMailList(g *globalFlags) *cobra.Command {
	var limit int
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the mails that were sent, the newest first",
		Example: "  shop mail list --limit 5",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if limit < 1 || limit > mail.MaxList {
				return command.Usagef("--limit is %d; use 1 to %d", limit, mail.MaxList)
			}
			var mails []api.SentMail
			if err := g.callMail(cmd.Context(), web.Call{Path: fmt.Sprint("/v1/mails?limit=", limit), Into: &mails}); err != nil {
				return err
			}
			t := &command.Table{Header: []string{"TIME", "ORDER", "SUBJECT"}}
			for _, m := range mails {
				t.Add(m.Time.UTC().Format(time.RFC3339), m.Key, m.Subject)
			}
			return g.print(mails, t)
		},
	}
	cmd.Flags().IntVar(&limit, "limit", 20, "the largest `number` of mails to list")
	return cmd
}

func newMailMode(g *globalFlags) *cobra.Command {
	return &cobra.Command{
		Use:   "mode MODE",
		Short: "Choose how the mail server fails, until it restarts",
		Long: `Choose how the test mail server fails. It starts in the mode flaky, in which a
mail fails twice if the customer's id begins with "flaky", and is rejected if
the id begins with "bounce". In the mode ok it sends every mail, and in the mode
down it sends none.`,
		Example: "  shop mail mode ok",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !slices.Contains([]string{mail.ModeFlaky, mail.ModeOK, mail.ModeDown}, args[0]) {
				return command.Usagef("there is no mode %q; use flaky, ok or down", args[0])
			}
			mode := api.MailMode{Mode: args[0]}
			if err := g.callMail(cmd.Context(), web.Call{Method: http.MethodPut, Path: "/v1/mode", Body: mode}); err != nil {
				return err
			}
			t := &command.Table{}
			t.Add("mode", mode.Mode)
			return g.print(mode, t)
		},
	}
}

func (g *globalFlags) callMail(ctx context.Context, call web.Call) error {
	address, err := shop.AddressOf(g.Gateway, event.Mail)
	if err != nil {
		return command.Usage(err)
	}
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	c := web.NewClient(address, nil, g.security)
	defer c.Close()
	_, err = c.Do(ctx, call)
	return err
}
