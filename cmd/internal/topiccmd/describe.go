package topiccmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

type describedTopic struct {
	Topic      string               `json:"topic"`
	ID         string               `json:"id"`
	Configs    map[string]string    `json:"configs"`
	Inherited  []string             `json:"inherited,omitempty"` // the names of the configs that the topic inherits
	NoEffect   map[string]string    `json:"noEffect,omitempty"`  // the reasons, by the names of configs
	Partitions []describedPartition `json:"partitions"`
	Bytes      *int64               `json:"bytes,omitempty"`
	ColdBytes  *int64               `json:"coldBytes,omitempty"`
}

type describedPartition struct {
	Partition   int32   `json:"partition"`
	Leader      int32   `json:"leader"`
	LeaderEpoch int32   `json:"leaderEpoch"`
	Replicas    []int32 `json:"replicas"`
	InSync      []int32 `json:"inSync"`
	Offline     []int32 `json:"offline"`
	FirstOffset int64   `json:"firstOffset"`
	NextOffset  int64   `json:"nextOffset"`
	Bytes       *int64  `json:"bytes,omitempty"`
}

func newTopicDescribe(g *cli.Globals) *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use:     "describe TOPIC...",
		Short:   "Show partitions, leaders, offsets, sizes and configs of topics",
		Example: "  stela topic describe orders --all",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, err := g.Connect(cmd.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			return describeTopics(cmd.Context(), g, cl, args, all)
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "also show configs that have their default value")
	return cmd
}

func describeTopics(ctx context.Context, g *cli.Globals, cl *kgo.Client, names []string, all bool) error {
	adm := command.NewAdmin(cl)
	details, missing := command.DescribeTopics(ctx, adm, names)
	if len(details) == 0 {
		return missing
	}
	names = nil
	for _, detail := range details {
		names = append(names, detail.Topic)
	}
	starts, err := command.ListOffsets(ctx, adm.ListStartOffsets, names...)
	if err != nil {
		return fmt.Errorf("list start offsets: %w", err)
	}
	ends, err := command.ListOffsets(ctx, adm.ListEndOffsets, names...)
	if err != nil {
		return fmt.Errorf("list end offsets: %w", err)
	}
	if details, err = command.DescribeTopics(ctx, adm, names); err != nil { // leaders may have changed while offsets were listed
		return err
	}
	configs, err := adm.DescribeTopicConfigs(ctx, names...)
	if err != nil {
		return fmt.Errorf("read topic configs: %w", err)
	}
	noEffect := command.ConfigsWithoutEffect(ctx, cl, kmsg.ConfigResourceTypeTopic, names...)
	sizes := readTopicSizes(ctx, adm, details)
	cold := readColdSizes(ctx, g, cl, sizes, details)
	var described []describedTopic
	var tables []*command.Table
	for _, detail := range details {
		topic := describedTopic{Topic: detail.Topic, ID: detail.ID.String(), Configs: map[string]string{}, NoEffect: noEffect[detail.Topic]}
		config, err := configs.On(detail.Topic, nil)
		if err == nil {
			err = config.Err
		}
		if err != nil {
			return fmt.Errorf("read configs of topic %s: %w", detail.Topic, err)
		}
		topic.Inherited = inheritedConfigs(config.Configs)
		for _, setting := range config.Configs {
			if all || setting.Source == kmsg.ConfigSourceDynamicTopicConfig || slices.Contains(topic.Inherited, setting.Key) || describesCopy(&setting) {
				topic.Configs[setting.Key] = setting.MaybeValue()
			}
		}
		for _, partition := range detail.Partitions.Sorted() {
			start, _ := starts.Lookup(detail.Topic, partition.Partition)
			end, _ := ends.Lookup(detail.Topic, partition.Partition)
			topic.Partitions = append(topic.Partitions, describedPartition{
				Partition: partition.Partition, Leader: partition.Leader, LeaderEpoch: partition.LeaderEpoch,
				Replicas: partition.Replicas, InSync: partition.ISR, Offline: append([]int32{}, partition.OfflineReplicas...),
				FirstOffset: start.Offset, NextOffset: end.Offset, Bytes: sizes.of(partition),
			})
		}
		topic.Bytes, topic.ColdBytes = sizes.of(detail.Partitions.Sorted()...), cold[detail.Topic]
		described = append(described, topic)
		tables = append(tables, topic.tables()...)
	}
	return cmp.Or(g.Print(described, tables...), missing)
}

func (d describedTopic) tables() []*command.Table {
	head := &command.Table{}
	head.Add("topic", d.Topic)
	head.Add("id", d.ID)
	if d.ColdBytes != nil {
		head.Add("size", formatSize(d.Bytes)+" local, "+formatSize(d.ColdBytes)+" cold")
	}
	for _, name := range slices.Sorted(maps.Keys(d.Configs)) {
		value := d.Configs[name]
		if reason := d.NoEffect[name]; reason != "" {
			value += " (" + strings.TrimSuffix(reason, ".") + ")"
		} else if slices.Contains(d.Inherited, name) {
			value += " (inherited)"
		}
		head.Add(name, value)
	}
	rows := &command.Table{Header: []string{"PARTITION", "LEADER", "EPOCH", "REPLICAS", "IN-SYNC", "OFFLINE", "FIRST", "NEXT", "SIZE"}}
	for _, p := range d.Partitions {
		rows.Add(p.Partition, p.Leader, p.LeaderEpoch, cli.JoinNumbers(p.Replicas), cli.JoinNumbers(p.InSync), cli.JoinNumbers(p.Offline), p.FirstOffset, p.NextOffset, formatSize(p.Bytes))
	}
	return []*command.Table{head, rows}
}
