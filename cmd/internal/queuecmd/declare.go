package queuecmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

// queueDeclare is both 'queue create' and 'queue alter'.
type queueDeclare struct {
	queueCommand
	configs queueConfigFlags
	alter   bool
	topics  []string
	from    string
}

func newQueueCreate(g *cli.Globals) *cobra.Command {
	c := &queueDeclare{Globals: g}
	return c.addFlags(&cobra.Command{
		Use:   "create QUEUE --topic TOPIC",
		Short: "Create a queue on existing topics",
		Long: `Create a queue on existing topics. It starts with the records that they have,
unless --from or the config share.auto.offset.reset says otherwise. Without
either, a queue that was deleted continues where it was.

A message is given up when a worker rejects it, or after --max-deliveries.
It then goes to the topic dlq.QUEUE, unless --dead-letters names another. To drop
such messages instead, add -c errors.deadletterqueue.topic.name= with no value.

The queue skips aborted transactions. Retention and compaction wait until it has
settled a message, unless you add --hold-retention=false.`,
		Example: `  stela queue create mailer --topic mail
  stela queue create reminders --topic mail --backoff 1m --from end`,
	})
}

func newQueueAlter(g *cli.Globals) *cobra.Command {
	c := &queueDeclare{Globals: g, alter: true}
	cmd := c.addFlags(&cobra.Command{
		Use:   "alter QUEUE",
		Short: "Change the configs of a queue or add topics",
		Long:  "Change the configs of a queue or add topics. What you leave out stays as it is.",
		Example: `  stela queue alter mailer --max-deliveries 10 --lock 2m
  stela queue alter mailer --order-by-key=false --unset backoff
  stela queue alter mailer --topic newsletters --from end`,
	})
	cmd.Flags().StringSliceVar(&c.configs.unset, "unset", nil, "remove the configs or flags with these `names`, which turns back-off, delays, dead letters and the hold on retention off; may be repeated")
	return cmd
}

func (c *queueDeclare) addFlags(cmd *cobra.Command) *cobra.Command {
	cmd.Args = cobra.ExactArgs(1)
	flags := cmd.Flags()
	flags.StringSliceVarP(&c.topics, "topic", "t", nil, "the `topics` whose records the queue is to deliver")
	flags.StringVar(&c.from, "from", "", "the `position` at which it starts in them: start, end, "+command.TimeHelp)
	c.configs.add(flags)
	return c.complete(cmd, func(ctx context.Context, args []string) error { return c.run(ctx, args[0]) })
}

func (c *queueDeclare) run(ctx context.Context, name string) error {
	config, err := c.parse()
	if err != nil {
		return err
	}
	if err := c.checkExisting(ctx, name, config.Unset); err != nil {
		return err
	}
	var warnings []string
	err = c.call(ctx, func(ctx context.Context) (err error) {
		warnings, err = c.cl.Queue(name).Declare(ctx, config)
		return err
	})
	if err != nil {
		return err
	}
	for _, warning := range warnings {
		fmt.Fprintln(c.Err, "stela: warning:", command.Escape(warning))
	}
	if c.alter {
		return c.printQueues("changed", nil, name)
	}
	return c.printQueues("created", nil, name)
}

func (c *queueDeclare) parse() (config client.QueueConfig, err error) {
	config.Topics, config.DeadLetters = c.topics, c.configs.deadLetters
	if config.Configs, config.Unset, err = c.configs.changes(); err != nil {
		return config, err
	}
	hasFrom := c.configs.flags.Changed("from")
	_, hasStartConfig := config.Configs["share.auto.offset.reset"]
	config.Restart = len(c.topics) > 0 && (hasFrom || hasStartConfig)
	switch {
	case len(c.topics) == 0 && !c.alter:
		err = command.Usagef("--topic is missing; name the topic whose records the queue delivers")
	case len(c.topics) == 0 && hasFrom:
		err = command.Usagef("--from is for the topics that --topic adds; to move the queue, use 'stela queue reset'")
	case len(c.topics)+len(config.Configs)+len(config.Unset) == 0:
		err = command.Usagef("nothing to change; give --topic, --unset or a config")
	case hasFrom:
		config.From, err = queueStart("from", c.from)
	}
	return config, err
}

// checkExisting returns an error if the queue is not in the state that the command expects. A
// declaration would succeed anyway, since it creates or changes a queue as needed.
func (c *queueDeclare) checkExisting(ctx context.Context, name string, unset []string) error {
	if !c.alter {
		return c.call(ctx, func(ctx context.Context) error {
			exists, err := c.cl.Queue(name).Exists(ctx)
			if exists {
				return command.WithHint(fmt.Errorf("queue %s already exists", name), "change it with 'stela queue alter'")
			}
			return err
		})
	}
	status, err := c.describe(ctx, name)
	if client.IsUnknownQueue(err) {
		return command.WithHint(fmt.Errorf("there is no queue %s", name), "create it with 'stela queue create', or see 'stela queue list'")
	}
	if err != nil {
		return err
	}
	for _, topic := range c.topics {
		if c.from != "" && slices.Contains(status.Topics, topic) {
			return command.WithHint(fmt.Errorf("queue %s already has topic %s, so --from would not apply", name, topic), "move it with 'stela queue reset'")
		}
	}
	// A node accepts the removal of any name. It sends no configs to a user who may not change them.
	for _, config := range unset {
		if len(status.Configs) > 0 && !slices.ContainsFunc(status.Configs, func(s client.QueueSetting) bool { return s.Name == config }) {
			return command.WithHint(fmt.Errorf("queue %s has no config %s", name, config), "'stela queue describe --all' lists them")
		}
	}
	return nil
}
