package main

import (
	"cmp"
	"errors"
	"io/fs"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/version"
)

// globalFlags holds the flags that every command has.
type globalFlags struct {
	*terminal
	command.Login

	Brokers []string
	HTTP    string
	Output  string
	yes     bool // see addYes

	brokersNamed, httpNamed bool // by the command line, the environment or the file
	unreachable             *command.AddressWarning
}

const (
	defaultBroker = "127.0.0.1:9092"
	defaultHTTP   = "127.0.0.1:9644"

	// environment is the prefix of the environment variables that set flags.
	environment = "STELA_"

	// responseTimeout bounds one request to a cluster.
	responseTimeout = command.ResponseTimeout
	// dialTimeout bounds one attempt to reach a broker.
	dialTimeout = command.DialTimeout
	// progressAfter is how long a command may work or wait without saying so.
	progressAfter = 2 * time.Second
)

func newRoot(t *terminal) *cobra.Command {
	g := &globalFlags{terminal: t, unreachable: command.NewAddressWarning(t.Err)}
	root := &cobra.Command{
		Use:   "stela",
		Short: "An event log server and event store with the Kafka protocol",
		Long: `Stela is an event log server that works with Kafka clients. The same log is an
event store: you can read all events of a key, and append only if the stream is
at the version that you expect. A cluster of three nodes survives the loss of
any one without losing an acknowledged event.

Every flag can also be set in the environment or in the YAML file given by
--config. For example, --data-shards is STELA_DATA_SHARDS in the environment and
data-shards in the file. The command line overrides the environment, and the
environment overrides the file. 'stela context' saves the addresses and
credentials of a cluster under a name.`,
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
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return command.Usage(err) })
	flags := root.PersistentFlags()
	flags.String("config", "", "YAML `file` with flags as keys")
	flags.StringSliceVarP(&g.Brokers, "brokers", "b", []string{defaultBroker}, "Kafka `addresses` of the cluster, comma separated")
	flags.StringVar(&g.HTTP, "http", defaultHTTP, "HTTP `address` of a node")
	flags.StringVarP(&g.Output, "output", "o", "table", "table, json or yaml")
	g.AddFlags(root)
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		config := cmd.Flag("config")
		both, ok := config.Value.(*configFlag)
		if ok {
			config.Changed = both.named
		}
		if err := command.ApplySettings(cmd, environment, g.Getenv); err != nil {
			if ok && errors.Is(err, fs.ErrNotExist) {
				return command.WithHint(err, "a topic config is name=value")
			}
			return err
		}
		if err := g.applyContext(cmd); err != nil {
			return err
		}
		command.WarnAboutSecrets(cmd, t.Err)
		g.brokersNamed, g.httpNamed = flags.Changed("brokers"), flags.Changed("http") && g.HTTP != ""
		g.HTTP = cmp.Or(g.HTTP, defaultHTTP)
		if command.IsTerminal(t.In) {
			g.Ask = func(prompt string) (string, error) { return command.AskPassword(cmd.Context(), t.In, t.Err, prompt) }
		}
		return command.CheckFormat(g.Output)
	}
	root.AddCommand(
		newServe(g), newCluster(g), newBench(g), newDemo(g), newDemoRole(g), newTopic(g), newProduce(g), newConsume(g), newGroup(g), newQueue(g),
		newStream(g), newReplay(g), newDump(g), newRecover(g), newBackup(g), newRestore(g), newTier(g),
		newCert(g), newUser(g), newACL(g), newQuota(g), newGenerate(g), newKafkaScripts(g), newVersion(g),
	)
	root.AddCommand(newContext(g), newDebug(g), newLink(g))
	// These names mean something else to 'serve' and 'cluster up'. A stray host would make a deny rule match nothing,
	// and hide all rules from the list.
	command.KeepOnCommandLine(root, "stream append --data", "cert --node", "bench run --peers", "acl deny --host", "acl list --host", "produce --key")
	// A position or a topic that is meant for reading must not change a queue.
	command.KeepOnCommandLine(root, "queue create --from", "queue alter --from", "queue alter --topic", "queue reset --to")
	command.KeepOnCommandLine(root, "topic restore --from", "topic restore --at", "topic restore --as", "topic restore --append", "topic restore --partitions")
	command.KeepOnCommandLine(root, "topic import --append", "topic import --partial", "topic import --partitions", "topic export --no-wait")
	command.KeepOnCommandLine(root, "restore --from", "restore --at", "backup verify --at", "tier verify --repair-from")
	command.KeepOnCommandLine(root, "cluster config get --node", "cluster config set --node", "cluster config unset --node")
	// What is deleted or saved for good must be visible in the command.
	command.KeepOnCommandLine(root, "topic trim --before", "topic trim --partition", "topic trim --yes", "context add --save-password", "context set --save-password")
	command.KeepOnCommandLine(root, "topic delete --yes", "topic alter --yes", "queue delete --yes", "queue reset --yes",
		"stream truncate --yes", "stream erase --yes", "cluster config set --yes", "cluster config unset --yes")
	command.KeepOnCommandLine(root, "tier adopt --accept-loss", "tier discard --yes",
		"backup forget --yes", "backup forget --delete", "backup forget --with-erased", "backup forget --with-slices")
	command.KeepOnCommandLine(root, "link run --skip-lost", "link promote --all", "link promote --force", "link cancel --all", "link cancel --yes")
	command.ReadValuesAsMeant(root, t.Getenv)
	command.CheckArguments(root)
	command.RejectLostValues(root)
	command.WrapHelp(root)
	groupCommands(root)
	return root
}

// print writes value as JSON or YAML, or the tables, as --output says.
func (g *globalFlags) print(value any, tables ...*command.Table) error {
	return command.Print(g.Out, g.Output, value, tables...)
}

// printSome prints the results of a command for several names, unless all failed, and returns the failures.
func (g *globalFlags) printSome(succeeded int, failed command.Failures, value any, tables ...*command.Table) error {
	if succeeded > 0 {
		if err := g.print(value, tables...); err != nil {
			return err
		}
	}
	return failed.Err()
}

// printDone is printSome for a command that has done the same to each name, such as "deleted".
func (g *globalFlags) printDone(column, status string, names []string, failed command.Failures) error {
	t := &command.Table{Header: []string{column, "STATUS"}}
	for _, name := range names {
		t.Add(name, status)
	}
	return g.printSome(len(names), failed, map[string]any{status: names}, t)
}

// newParentCommand returns a command that only has subcommands. Its examples are the first ones of these.
func newParentCommand(use, short string, children ...*cobra.Command) *cobra.Command {
	examples := make([]string, len(children))
	for i, child := range children {
		examples[i], _, _ = strings.Cut(child.Example, "\n")
	}
	cmd := &cobra.Command{
		Use:     use,
		Short:   short,
		Example: strings.Join(examples, "\n"),
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(children...)
	return cmd
}

// onlyOne returns an error if more than one of the named flags is set.
func onlyOne(cmd *cobra.Command, names ...string) error {
	var given []string
	for _, name := range names {
		if cmd.Flag(name).Changed {
			given = append(given, "--"+name)
		}
	}
	if len(given) > 1 {
		return command.Usagef("%s cannot be used together; give one", strings.Join(given, " and "))
	}
	return nil
}
