package topiccmd

import (
	"context"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

type topicCreate struct {
	*cli.Globals
	command.TopicCreation
	configs []string
}

func newTopicCreate(g *cli.Globals) *cobra.Command {
	c := &topicCreate{Globals: g}
	cmd := &cobra.Command{
		Use:   "create TOPIC...",
		Short: "Create topics",
		Example: `  stela topic create orders -p 6
  stela topic create ledger -c eventstore.enable=true
  stela topic create school -c eventstore.tags=true
  stela topic create clicks -c remote.storage.enable=true \
    -c local.retention.ms=86400000 -c retention.ms=-1`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), args) },
	}
	flags := cmd.Flags()
	flags.Int32VarP(&c.Partitions, "partitions", "p", -1, "number of partitions; -1 for the cluster's default")
	flags.Int16VarP(&c.Replicas, "replicas", "r", -1, "replication factor; -1 for the cluster's default")
	cli.AddTopicConfigs(cmd, &c.configs)
	flags.BoolVar(&c.IfNotExists, "if-not-exists", false, "do not fail if a topic already exists")
	flags.BoolVar(&c.DryRun, "dry-run", false, "only check whether the topics can be created")
	return g.AddYes(cmd)
}

func (c *topicCreate) run(ctx context.Context, names []string) (err error) {
	if c.Configs, err = cli.ParseAssignments(c.configs); err != nil {
		return err
	}
	cl, err := c.Connect(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	c.Yes = c.Yes || c.DryRun // A dry run saves nothing, so it only warns.
	if err := ConfirmReplicas(ctx, c.Globals, cl, c.Configs); err != nil {
		return err
	}
	created, failed := c.Create(ctx, command.NewAdmin(cl), names...)
	var configured []string
	t := &command.Table{Header: []string{"TOPIC", "PARTITIONS", "REPLICAS"}}
	for _, topic := range created {
		if topic.Existed {
			t.Add(topic.Topic, "exists already")
			continue
		}
		t.Add(topic.Topic, topic.Partitions, topic.Replicas)
		if len(c.Configs) > 0 && !c.DryRun {
			configured = append(configured, topic.Topic)
		}
	}
	c.WarnNoEffect(ctx, cl, kmsg.ConfigResourceTypeTopic, configured...)
	return c.PrintSome(len(created), failed, created, t)
}
