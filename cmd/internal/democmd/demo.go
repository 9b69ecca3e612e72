package democmd

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/demo"
	"github.com/stela-db/stela/cmd/internal/localcluster"
	"github.com/stela-db/stela/services/shop"
)

// New returns the command 'stela demo'.
func New(g *cli.Globals) *cobra.Command {
	var config demo.Config
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run a demo with a cluster, order services, a crash and a rebuild",
		Long: `A demonstration with real processes on this machine:

1. Three nodes form a cluster.
2. The order services start on it.
3. An unmodified kafkajs client places an order (franz-go without node or npm).
4. 200 more orders arrive. Meanwhile the leader is killed with kill -9.
5. Every order is accounted for.
6. The payment service's database is deleted, and rebuilt from the log with the
   same digest.

Everything then keeps running until Ctrl-C. If the default ports are in use, the
demo picks others. Unless you pass --data, the data goes into a temporary
directory that is removed on exit.`,
		Example: `  stela demo
  stela demo --exit --data /tmp/demo`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return demo.Run(cmd.Context(), g.Out, config) },
	}
	flags := cmd.Flags()
	flags.BoolVar(&config.Exit, "exit", false, "exit after the last step, with status 0 if every step succeeded and 1 otherwise")
	flags.StringVar(&config.Data, "data", "", "an empty or new `directory` for the data, which is kept")
	const orFree = ", or the next free ones)"
	flags.IntVar(&config.KafkaPort, "kafka-port", 0, fmt.Sprint("the first of three Kafka ports (default ", localcluster.DefaultKafkaPort, orFree))
	flags.IntVar(&config.HTTPPort, "http-port", 0, fmt.Sprint("the first of three HTTP ports (default ", localcluster.DefaultHTTPPort, orFree))
	flags.IntVar(&config.RaftPort, "raft-port", 0, fmt.Sprint("the first of three Raft ports (default ", localcluster.DefaultRaftPort, orFree))
	flags.IntVar(&config.GatewayPort, "gateway-port", 0, fmt.Sprint("the first of the order services' ports (default ", demo.DefaultGatewayPort, orFree))
	return cmd
}

// NewRole runs one order service. The demo starts a process for each role.
func NewRole(g *cli.Globals) *cobra.Command {
	var data, address string
	cmd := &cobra.Command{
		Use:     "demo-role ROLE",
		Short:   "Run one order service of the demo",
		Example: "  stela demo-role payment --data /tmp/shop --address 127.0.0.1:8088",
		Args:    cobra.ExactArgs(1),
		Hidden:  true,
		RunE: func(cmd *cobra.Command, args []string) error {
			logger, err := command.NewLogger(g.Err, "info", "text")
			if err != nil {
				return err
			}
			config, err := g.LibraryConfig()
			if err != nil {
				return err
			}
			config.Logger = nil // The services have their own.
			err = shop.Run(cmd.Context(), shop.Config{
				Client: config, Data: data, Address: address, Roles: args, Opening: demo.Opening(), Logger: logger,
				Fatal: func(err error) { os.Exit(cli.Report(g.Err, nil, err)) },
			})
			if err != nil {
				return fmt.Errorf("service %s: %w", args[0], err)
			}
			return nil
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&data, "data", shop.DefaultData, "the `directory` of the services' databases")
	flags.StringVar(&address, "address", shop.DefaultAddress, "the `address` of the shop's gateway; the other services use the ports after it")
	return cmd
}
