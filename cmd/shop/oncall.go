package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/web"
)

// A pendingItem is a call or a timer of a service.
type pendingItem struct {
	Service string `json:"service"`
	framework.PendingItem
}

// pendingExamples are the examples of the commands for calls and timers, by their last word.
var pendingExamples = map[string]string{
	"calls":   "  shop calls --state failing\n  shop calls payment --stream 9827 -o json",
	"retry":   "  shop calls retry payment --state failing\n  shop calls retry payment --state failing --reason \"it is back\" --yes",
	"give-up": `  shop calls give-up payment --stream 9827 --key KEY --reason "card stolen"`,
	"timers":  "  shop timers --state overdue\n  shop timers order --stream 9827",
	"cancel":  `  shop timers cancel order --stream 9827 --key KEY --reason "paid by transfer"`,
	"move":    `  shop timers move order --name unpaid --to +2h --reason "outage" --yes`,
}

func newPending(g *globalFlags, kind framework.PendingKind) *cobra.Command {
	var filter framework.PendingFilter
	cmd := &cobra.Command{
		Use:     string(kind) + " [SERVICE...]",
		Short:   kind.Summary(),
		Long:    kind.Summary() + ".\n\nThe services must be running. One instance answers for its whole service.",
		Example: pendingExamples[string(kind)],
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := filter.Check(kind); err != nil {
				return command.Usage(err)
			}
			if filter.After != "" && len(args) != 1 {
				return command.Usagef("--after continues one list, so name its service")
			}
			return g.printPending(cmd.Context(), kind, args, func(c *framework.Client, role string, visit func([]framework.PendingItem) error) (string, error) {
				next, err := c.Pending(cmd.Context(), kind, filter, visit)
				if next != "" {
					next = fmt.Sprintf("%s has more: add --limit 0 for all, or continue with --after %s", role, next)
				}
				return next, err
			})
		},
	}
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	filter.AddFlags(flags, kind)
	cmd.Flags().AddGoFlagSet(flags)
	for _, action := range kind.Verbs() {
		cmd.AddCommand(newPendingAction(g, action))
	}
	return cmd
}

func newPendingAction(g *globalFlags, action framework.PendingAction) *cobra.Command {
	var request framework.PendingRequest
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	finish := request.AddFlags(flags, action)
	cmd := &cobra.Command{
		Use:   string(action) + " SERVICE",
		Short: action.Summary(),
		Long: action.Summary() + `.

With --key it acts at once. Any other filter only shows what it selects, until
you add --yes. Each stream records who has acted and why.`,
		Example: pendingExamples[string(action)],
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := finish(); err != nil {
				return command.Usage(err)
			}
			command.SurviveClosedOutput() // A reader such as head would end the action halfway, without a word.
			return g.printPending(cmd.Context(), action.Kind(), args, func(c *framework.Client, _ string, visit func([]framework.PendingItem) error) (string, error) {
				count := 0
				result, err := c.ChangePending(cmd.Context(), action, request, func(items []framework.PendingItem) error {
					count += len(items)
					return visit(items)
				})
				if err != nil {
					return "", result.Interruption(&request, err)
				}
				return result.Summary(action, &request, count)
			})
		},
	}
	cmd.Flags().AddGoFlagSet(flags)
	command.MarkConfirmations(cmd, "all", "yes")
	return cmd
}

// A pendingCall visits items of a service, and returns a line for the operator, or "".
type pendingCall func(c *framework.Client, role string, visit func([]framework.PendingItem) error) (string, error)

// printPending prints the items that call visits in the running services.
func (g *globalFlags) printPending(ctx context.Context, kind framework.PendingKind, args []string, call pendingCall) error {
	roles, err := g.watchedRoles(ctx, args)
	if err != nil {
		return err
	}
	list, answered, lines := []pendingItem{}, 0, ""
	t := &command.Table{Header: append([]string{"SERVICE"}, kind.Header()...)}
	var lacking command.Failures
	err = each(roles, len(args) > 0, func(role string) error {
		service, err := g.aliveService(ctx, role)
		if err != nil {
			return err
		}
		if service == nil { // An empty list must not pass for good news.
			return command.WithHint(errors.New(role+" is not running"), "start it with 'shop up', or name its address with --gateway")
		}
		line, err := call(service, role, func(items []framework.PendingItem) error {
			for i := range items {
				row := []any{role}
				for _, cell := range items[i].Row() {
					row = append(row, cell)
				}
				list = append(list, pendingItem{role, items[i]})
				t.Add(row...)
			}
			return nil
		})
		if problem, ok := errors.AsType[*web.Problem](err); ok && problem.Status == http.StatusNotFound {
			lacking = append(lacking, errors.New(problem.Detail))
			return nil
		}
		if lines += line + "\n"; err == nil {
			answered++
		}
		return err
	})
	if len(lacking) == len(roles) {
		return lacking.Err()
	}
	err = g.printSome(err, answered+len(list), list, t)
	for line := range strings.FieldsFuncSeq(lines, func(r rune) bool { return r == '\n' }) {
		fmt.Fprintln(g.Err, line)
	}
	return err
}
