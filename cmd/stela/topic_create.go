package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/command"
)

type createdTopic struct {
	Topic      string `json:"topic"`
	Partitions int32  `json:"partitions"`
	Replicas   int16  `json:"replicas"`
	Existed    bool   `json:"existed,omitempty"`
}

type topicCreate struct {
	*globalFlags
	partitions  int32
	replicas    int16
	configs     []string
	ifNotExists bool
	dryRun      bool
}

func newTopicCreate(g *globalFlags) *cobra.Command {
	c := &topicCreate{globalFlags: g}
	cmd := &cobra.Command{
		Use:   "create TOPIC...",
		Short: "Create topics",
		Example: `  stela topic create orders -p 6
  stela topic create ledger -c eventstore.enable=true
  stela topic create school -c eventstore.tags=true`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd.Context(), args) },
	}
	flags := cmd.Flags()
	flags.Int32VarP(&c.partitions, "partitions", "p", -1, "number of partitions; -1 for the cluster's default")
	flags.Int16VarP(&c.replicas, "replicas", "r", -1, "replication factor; -1 for the cluster's default")
	addTopicConfigs(cmd, &c.configs)
	flags.BoolVar(&c.ifNotExists, "if-not-exists", false, "do not fail if a topic already exists")
	flags.BoolVar(&c.dryRun, "dry-run", false, "only check whether the topics can be created")
	return cmd
}

func (c *topicCreate) run(ctx context.Context, names []string) error {
	pairs, err := parseAssignments(c.configs)
	if err != nil {
		return err
	}
	configs := map[string]*string{}
	for name, value := range pairs {
		configs[name] = &value
	}
	cl, err := c.connect(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	adm := command.NewAdmin(cl)
	create := adm.CreateTopics
	if c.dryRun {
		create = adm.ValidateCreateTopics
	}
	responses, err := create(ctx, c.partitions, c.replicas, configs, names...)
	if err != nil {
		return fmt.Errorf("create topics: %w", err)
	}
	var failed command.Failures
	var created []createdTopic
	var configured []string
	t := &command.Table{Header: []string{"TOPIC", "PARTITIONS", "REPLICAS"}}
	for _, name := range names {
		response, ok := responses[name]
		if !ok {
			failed = append(failed, fmt.Errorf("create topic %s: missing in the broker's response", name))
			continue
		}
		existed := c.ifNotExists && errors.Is(response.Err, kerr.TopicAlreadyExists)
		if response.Err != nil && !existed {
			failed = append(failed, fmt.Errorf("create topic %s: %w", name, command.WithMessage(response.Err, response.ErrMessage)))
			continue
		}
		created = append(created, createdTopic{Topic: name, Partitions: response.NumPartitions, Replicas: response.ReplicationFactor, Existed: existed})
		if existed {
			t.Add(name, "exists already")
			continue
		}
		t.Add(name, response.NumPartitions, response.ReplicationFactor)
		if len(configs) > 0 && !c.dryRun {
			configured = append(configured, name)
		}
	}
	c.warnNoEffect(ctx, cl, kmsg.ConfigResourceTypeTopic, configured...)
	return c.printSome(len(created), failed, created, t)
}
