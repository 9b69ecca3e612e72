package main

import (
	"cmp"
	"errors"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/backupcmd"
	"github.com/stela-db/stela/cmd/internal/benchcmd"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/clustercmd"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/contextcmd"
	"github.com/stela-db/stela/cmd/internal/debugcmd"
	"github.com/stela-db/stela/cmd/internal/democmd"
	"github.com/stela-db/stela/cmd/internal/groupcmd"
	"github.com/stela-db/stela/cmd/internal/linkcmd"
	"github.com/stela-db/stela/cmd/internal/offlinecmd"
	"github.com/stela-db/stela/cmd/internal/queuecmd"
	"github.com/stela-db/stela/cmd/internal/recordcmd"
	"github.com/stela-db/stela/cmd/internal/schemacmd"
	"github.com/stela-db/stela/cmd/internal/scriptscmd"
	"github.com/stela-db/stela/cmd/internal/securitycmd"
	"github.com/stela-db/stela/cmd/internal/servecmd"
	"github.com/stela-db/stela/cmd/internal/streamcmd"
	"github.com/stela-db/stela/cmd/internal/topiccmd"
	"github.com/stela-db/stela/internal/version"
)

func newRoot(t *cli.Terminal) *cobra.Command {
	g := &cli.Globals{Terminal: t, Unreachable: command.NewAddressWarning(t.Err)}
	root := &cobra.Command{
		Use:   "stela",
		Short: "An event log server and event store with the Kafka protocol",
		Long: `Stela is an event log server that works with Kafka clients. The same log is an
event store: you can read all events of a key, and append only if the stream is
at the version that you expect. A cluster of three nodes survives the loss of
any one without losing an acknowledged event.

Most flags can also be set in the environment or in the YAML file given by
--config. For example, --data-shards is STELA_DATA_SHARDS in the environment and
data-shards in the file. The command line overrides the environment, and the
environment overrides the file. Flags that confirm a loss, such as --yes, count
only on the command line. 'stela context' saves the addresses and credentials of
a cluster under a name.`,
		Example: `  stela demo                      a cluster, order services, a crash, a rebuild
  stela serve                     one node on 127.0.0.1:9092
  stela topic create orders -p 6
  echo hello | stela produce orders
  stela consume orders --from-beginning --exit`,
		Version:           version.Number,
		Args:              cobra.NoArgs,
		SilenceErrors:     true,
		SilenceUsage:      true,
		DisableAutoGenTag: true,
		RunE:              func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.SetIn(t.In)
	root.SetOut(t.Out)
	root.SetErr(t.Err)
	flags := root.PersistentFlags()
	flags.String("config", "", "YAML `file` with flags as keys")
	flags.StringSliceVarP(&g.Brokers, "brokers", "b", []string{cli.DefaultBroker}, "Kafka `addresses` of the cluster, comma separated")
	flags.StringVar(&g.HTTP, "http", cli.DefaultHTTP, "HTTP `address` of a node")
	flags.StringVarP(&g.Output, "output", "o", "table", "table, json or yaml")
	g.AddFlags(root)
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		config := cmd.Flag("config")
		both, ok := config.Value.(*cli.ConfigFlag)
		if ok {
			config.Changed = both.Named
		}
		if err := command.ApplySettings(cmd, cli.Environment, g.Getenv); err != nil {
			if ok && errors.Is(err, fs.ErrNotExist) {
				return command.WithHint(err, "a topic config is name=value")
			}
			return err
		}
		if err := contextcmd.ApplyContext(g, cmd); err != nil {
			return err
		}
		command.WarnAboutSecrets(cmd, t.Err)
		g.BrokersNamed, g.HTTPNamed = flags.Changed("brokers"), flags.Changed("http") && g.HTTP != ""
		g.HTTP = cmp.Or(g.HTTP, cli.DefaultHTTP)
		if command.IsTerminal(t.In) {
			g.Ask = func(prompt string) (string, error) { return command.AskPassword(cmd.Context(), t.In, t.Err, prompt) }
		}
		if err := command.CheckFormat(g.Output); err != nil {
			return habits.Explain(cmd, "-o", err) // It is the offset in rpk and kcat.
		}
		return nil
	}
	root.AddCommand(
		servecmd.New(g), clustercmd.New(g), benchcmd.New(g), democmd.New(g), democmd.NewRole(g), topiccmd.New(g), recordcmd.NewProduce(g), recordcmd.NewConsume(g), groupcmd.New(g), queuecmd.New(g),
		streamcmd.New(g), recordcmd.NewReplay(g), offlinecmd.NewDump(g), offlinecmd.NewRecover(g), backupcmd.NewBackup(g), backupcmd.NewRestore(g), backupcmd.NewTier(g),
		securitycmd.NewCert(g), securitycmd.NewUser(g), securitycmd.NewACL(g), securitycmd.NewQuota(g), newGenerate(g), scriptscmd.New(g), newVersion(g),
	)
	root.AddCommand(contextcmd.New(g), debugcmd.New(g), linkcmd.New(g), offlinecmd.NewSalvage(g), servecmd.NewReady(g), schemacmd.New(g))
	// These names mean something else to 'serve' and 'cluster up'. A stray host would make a deny rule match nothing,
	// and hide all rules from the list.
	command.KeepOnCommandLine(root, "stream append --data", "cert --node", "bench run --peers", "acl deny --host", "acl list --host", "produce --key")
	// A position or a topic that is meant for reading must not change a queue.
	command.KeepOnCommandLine(root, "queue create --from", "queue alter --from", "queue alter --topic")
	command.KeepOnCommandLine(root, "topic restore --from", "topic restore --at", "topic restore --as", "topic restore --partitions")
	command.KeepOnCommandLine(root, "topic import --partitions", "topic export --no-wait")
	command.KeepOnCommandLine(root, "restore --from", "restore --at", "backup verify --at", "tier verify --repair-from")
	command.KeepOnCommandLine(root, "cluster config get --node", "cluster config set --node", "cluster config unset --node")
	// What is saved for good must be visible in the command.
	command.KeepOnCommandLine(root, "context add --save-password", "context set --save-password")
	command.KeepOnCommandLine(root, "schema show --id", "schema register --type", "schema check --type",
		"schema register --reference", "schema compatibility --set", "schema compatibility --reset", "schema compatibility --global")
	command.ReadValuesAsMeant(root, t.Getenv)
	habits.Suggest(root)
	command.CheckArguments(root)
	command.RejectLostValues(root)
	command.WrapHelp(root)
	groupCommands(root)
	return root
}
