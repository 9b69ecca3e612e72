package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/version"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/gateway"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

const (
	// responseTimeout bounds one request to a service.
	responseTimeout = 15 * time.Second
	environment     = "SHOP_"
)

// globalFlags holds the flags that every command has.
type globalFlags struct {
	terminal
	command.Login
	security client.Security // what Login's flags name

	Brokers []string
	HTTP    []string
	Gateway string
	Data    string
	Output  string

	checkGateway bool   // only --brokers names a cluster, so the default gateway may serve another one
	instance     string // the address of --service, or ""
}

func newRoot(t terminal) *cobra.Command {
	g := &globalFlags{terminal: t}
	root := &cobra.Command{
		Use:   "shop",
		Short: "Order services on a Stela event log",
		Long: `Shop runs the order, payment, inventory, shipping, query, notification and
gateway services on a Stela event log. A service with a private database
rebuilds it from the log if you delete it.

Most flags can also be set in the environment (--data is SHOP_DATA) or in the
YAML file given by --config. The command line overrides the environment, and the
environment overrides the file.`,
		Example: `  stela serve &                          a log on this machine
  shop up &                              all services
  shop submit --sku BOOK --qty 2 --wait  an order and its final status
  shop history 9827                      its events, read from the log by key
  shop rebuild --all --verify            rebuild every state and compare it with the live one`,
		Version:           version.Number,
		Args:              cobra.NoArgs,
		SilenceErrors:     true,
		SilenceUsage:      true,
		DisableAutoGenTag: true,
		RunE:              func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.SetOut(t.Out)
	root.SetErr(t.Err)
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return command.Usage(err) })
	flags := root.PersistentFlags()
	flags.String("config", "", "YAML `file` with flags as keys")
	flags.StringSliceVarP(&g.Brokers, "brokers", "b", []string{client.DefaultBroker}, "Kafka `addresses` of the log, comma separated")
	flags.StringSliceVar(&g.HTTP, "http", []string{client.DefaultHTTP}, "HTTP `addresses` of the log's nodes, comma separated")
	flags.StringVar(&g.Gateway, "gateway", shop.DefaultAddress, "`address` of the gateway; the other services use the ports after it")
	flags.StringVar(&g.Data, "data", shop.DefaultData, "`directory` with the services' databases")
	flags.StringVarP(&g.Output, "output", "o", "table", "table, json or yaml")
	g.AddFlags(root)
	root.PersistentPreRunE = func(cmd *cobra.Command, args []string) error {
		if err := command.ApplySettings(cmd, environment, t.Getenv); err != nil {
			return err
		}
		if err := g.applyContext(cmd); err != nil {
			return err
		}
		command.WarnAboutSecrets(cmd, t.Err)
		g.checkGateway = flags.Changed("brokers") && !flags.Changed("gateway")
		if err := cmp.Or(checkText(cmd, args), g.readAddresses()); err != nil {
			return err
		}
		var err error
		if g.security, err = g.Security(environment, t.Getenv); err != nil {
			return err
		}
		return command.CheckFormat(g.Output)
	}
	root.AddCommand(newUp(g), newSubmit(g), newGet(g), newHistory(g), newStock(g), newStatus(g), withInstanceFlag(g, newParked(g)), newDigest(g), newRebuild(g), newAudit(g))
	root.AddCommand(withInstanceFlag(g, newPending(g, "calls")), withInstanceFlag(g, newPending(g, "timers")))
	root.AddCommand(newCancel(g), newForget(g), newMail(g), newConfirmRestore(g), newCounter(t), newSaga(t))
	command.ReadValuesAsMeant(root, t.Getenv)
	command.CheckArguments(root)
	command.RejectLostValues(root)
	command.WrapHelp(root)
	return root
}

// applyContext lets all commands use a saved context, except the one that starts the services.
func (g *globalFlags) applyContext(cmd *cobra.Command) error {
	if command.IsBelow(cmd, "up") {
		return command.RejectContext(cmd)
	}
	return g.ApplyContext(cmd, environment, g.Getenv)
}

// checkText rejects arguments in a legacy encoding, which would be garbled in a request.
func checkText(cmd *cobra.Command, args []string) error {
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		if !command.IsPath(flag) {
			args = append(args, flag.Value.String())
		}
	})
	for _, text := range args {
		if !utf8.ValidString(text) {
			return command.Usagef("%q is not UTF-8; switch the terminal or the script to UTF-8", text)
		}
	}
	return nil
}

// readAddresses turns URLs in --http and --gateway into addresses.
func (g *globalFlags) readAddresses() (err error) {
	for i, text := range g.HTTP {
		if g.HTTP[i], err = g.HTTPAddress("http", text); err != nil {
			return err
		}
	}
	g.Gateway, err = g.HTTPAddress("gateway", g.Gateway)
	return err
}

func (g *globalFlags) print(value any, tables ...*command.Table) error {
	return command.Print(g.Out, g.Output, value, tables...)
}

// config returns the services' configuration according to the flags.
func (g *globalFlags) config() shop.Config {
	return shop.Config{
		Client: client.Config{Brokers: g.Brokers, HTTP: g.HTTP, SameCluster: true, ClientID: "shop", Security: g.security},
		Certs:  g.Certs, Data: g.Data, Address: g.Gateway,
	}
}

// callGateway calls the gateway with the default timeout.
func (g *globalFlags) callGateway(cmd *cobra.Command, call func(ctx context.Context, c *gateway.Client) error) error {
	return g.callGatewayWithin(cmd, responseTimeout, call)
}

func (g *globalFlags) callGatewayWithin(cmd *cobra.Command, limit time.Duration, call func(ctx context.Context, c *gateway.Client) error) error {
	if _, err := shop.AddressOf(g.Gateway, shop.Roles()[0]); err != nil && !network.IsURL(g.Gateway) {
		return command.Usage(err)
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), limit)
	defer cancel()
	c := gateway.NewClient(g.Gateway, nil, g.security)
	defer c.Close()
	if g.checkGateway {
		if err := g.compareClusters(ctx, c); err != nil {
			return err
		}
	}
	return call(ctx, c)
}

// compareClusters returns an error if the gateway reports another cluster than that of --brokers.
func (g *globalFlags) compareClusters(ctx context.Context, c *gateway.Client) error {
	status, _ := c.Status(ctx) // The call that follows reports a gateway that does not respond.
	if status.Cluster == "" {
		return nil
	}
	log, err := client.New(g.config().Client)
	if err != nil {
		return command.Usage(err)
	}
	defer log.Close()
	id, err := log.ClusterID(ctx)
	if err == nil && id != status.Cluster {
		err = command.WithHint(fmt.Errorf("the gateway at %s uses another cluster than the one at %s", g.Gateway, strings.Join(g.Brokers, ",")),
			"name that cluster's gateway with --gateway")
	}
	return err
}

// report writes an error as one line and returns the exit status.
func report(w io.Writer, cmd *cobra.Command, err error) int {
	return command.Report(w, cmd, err, withHint)
}

// withHint adds a next step to errors that come with none.
func withHint(err error) error {
	var problem *web.Problem
	var plain *client.NotEventStoreError
	switch {
	case errors.As(err, &plain): // every service returns the same error
		return command.WithHint(plain, "if you do not need its records, delete it with 'stela topic delete %s' and start again", plain.Topic)
	case errors.As(err, &problem):
		return explainProblem(problem)
	case errors.Is(err, framework.ErrRestored): // Each service would name only its own directory.
		return command.WithHint(framework.ErrRestored, "move %s out of --data and start again, but keep psp, which is the ledger; after 'stela recover' also delete the topics *-checkpoints",
			strings.Join(rolesWithState(), ", "))
	case errors.Is(err, shop.ErrOtherProvider):
		return command.WithHint(err, "two payment providers would charge customers twice: restart 'shop up' there, or add --new-payment-provider here if the old one is lost")
	case errors.Is(err, client.ErrOtherCluster):
		return command.WithHint(err, "name the same cluster with both --brokers and --http")
	case errors.Is(err, state.ErrInUse):
		return command.WithHint(err, "a running service uses this directory; name its address with --gateway, or stop it")
	case errors.Is(err, syscall.EADDRINUSE):
		return command.WithHint(err, "stop what listens there or choose other ports with --gateway")
	case errors.Is(err, syscall.ECONNREFUSED):
		return command.WithHint(err, "is it running? start the services with 'shop up', the log with 'stela serve', or name others with --gateway, --brokers, --http")
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		return command.WithHint(err, "the services create their topics when they start: run 'shop up', or name another log with --brokers")
	case errors.Is(err, kerr.OffsetOutOfRange), errors.Is(err, client.ErrOutOfRange):
		return command.WithHint(err, "the topic no longer has all its records; a state that needs them can only be restored from a backup of its directory")
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return command.WithHint(err, "an administrator can allow it with 'stela acl allow'")
	case kerr.IsRetriable(err):
		return command.WithHint(err, "the log has no leader or no quorum; check 'stela cluster status' and try again")
	case errors.As(err, new(*kerr.Error)):
		return command.WithHint(err, "rejected by the log; check 'stela cluster status' and 'stela topic describe'")
	case errors.Is(err, os.ErrPermission):
		return command.WithHint(err, "check the owner and the mode of that path")
	case command.IsTimeout(err):
		return command.WithHint(err, "request timed out; check 'shop status'")
	}
	return err
}

// explainProblem returns a service's error response as an error with a hint.
func explainProblem(p *web.Problem) error {
	err := errors.New(strings.TrimSpace(p.Detail))
	if p.Detail == "" {
		err = fmt.Errorf("http %d: %s", p.Status, p.Title)
	}
	switch p.Status {
	case http.StatusUnauthorized:
		return command.WithHint(err, "log in with --user and --password-file, or with a client certificate in --certs")
	case http.StatusForbidden:
		if strings.Contains(p.Detail, "--allowed-hosts") { // It has the next step, and no ACL would help.
			return err
		}
		return command.WithHint(err, "an administrator can allow it with 'stela acl allow'")
	case http.StatusNotFound:
		return command.WithHint(err, "check the spelling")
	case http.StatusServiceUnavailable, http.StatusTooManyRequests:
		return command.WithHint(err, "try again in a moment; 'shop status' says what is wrong")
	case http.StatusUnprocessableEntity:
		return command.WithHint(err, "choose another id or key")
	}
	return err
}
