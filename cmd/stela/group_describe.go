package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/cmd/internal/command"
)

type describedGroup struct {
	Group       string            `json:"group"`
	State       string            `json:"state"`
	Coordinator int32             `json:"coordinator"`
	Protocol    string            `json:"protocol"`
	Members     []describedMember `json:"members"`
	TotalLag    int64             `json:"totalLag"`
	Partitions  []describedLag    `json:"partitions"`
}

type describedMember struct {
	Member   string `json:"member"`
	Instance string `json:"instance,omitempty"`
	Client   string `json:"client"`
	Host     string `json:"host"`
}

type describedLag struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Committed int64  `json:"committed"`
	Next      int64  `json:"next"`
	Lag       int64  `json:"lag"`
	Member    string `json:"member,omitempty"`
}

func newGroupDescribe(g *globalFlags) *cobra.Command {
	return &cobra.Command{
		Use:     "describe GROUP...",
		Short:   "Show members, committed offsets and lag of groups",
		Example: "  stela group describe audit",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return g.describeGroups(cmd.Context(), args)
		},
	}
}

// lagRetries is how often lags are requested again because a leader did not answer.
const lagRetries = 10

// groupLags returns the lags of groups. Errors of single groups are in the result.
func (g *globalFlags) groupLags(ctx context.Context, names []string) (kadm.DescribedGroupLags, error) {
	adm, err := g.groupAdmin(ctx, names...)
	if err != nil {
		return nil, err
	}
	defer adm.Close()
	lags, err := adm.Lag(ctx, slices.Clone(names)...) // it changes the order of its arguments
	// Until all nodes know the new leader, a request may still get the old one from their metadata.
	for range lagRetries {
		topics := topicsWithoutOffsets(lags)
		if len(topics) == 0 || err != nil {
			break
		}
		_, err = listOffsets(ctx, adm.ListEndOffsets, topics...) // this waits for leaders
		if err == nil || errors.Is(err, kerr.UnknownTopicOrPartition) {
			lags, err = adm.Lag(ctx, slices.Clone(names)...)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("describe groups: %w", err)
	}
	return lags, nil
}

// topicsWithoutOffsets returns the topics of which a leader did not answer, so that they would seem to have no lag.
func topicsWithoutOffsets(lags kadm.DescribedGroupLags) []string {
	topics := kadm.TopicsSet{}
	for _, lag := range lags {
		for _, p := range lag.Lag.Sorted() {
			if err := cmp.Or(p.End.Err, p.Start.Err); err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
				topics.Add(p.Topic, p.Partition)
			}
		}
	}
	return topics.Topics()
}

func (g *globalFlags) describeGroups(ctx context.Context, names []string) error {
	lags, err := g.groupLags(ctx, names)
	if err != nil {
		return err
	}
	var failed command.Failures
	var described []describedGroup
	var tables []*command.Table
	for _, name := range names {
		lag, ok := lags[name]
		if ok {
			err = lag.Error()
		} else {
			err = kerr.GroupIDNotFound
		}
		if err == nil && lag.State == "Dead" {
			err = kerr.GroupIDNotFound
		}
		if err != nil {
			failed = append(failed, fmt.Errorf("describe group %s: %w", name, err))
			continue
		}
		group := describeGroup(lag)
		described = append(described, group)
		tables = append(tables, group.tables()...)
	}
	return g.printSome(len(described), failed, described, tables...)
}

func describeGroup(lag kadm.DescribedGroupLag) describedGroup {
	group := describedGroup{
		Group: lag.Group, State: lag.State, Coordinator: lag.Coordinator.NodeID, Protocol: lag.Protocol,
		Members: []describedMember{}, Partitions: []describedLag{},
	}
	for _, member := range lag.Members {
		m := describedMember{Member: member.MemberID, Client: member.ClientID, Host: member.ClientHost}
		if member.InstanceID != nil {
			m.Instance = *member.InstanceID
		}
		group.Members = append(group.Members, m)
	}
	for _, partition := range lag.Lag.Sorted() {
		row := describedLag{
			Topic: partition.Topic, Partition: partition.Partition,
			Committed: partition.Commit.At, Next: partition.End.Offset, Lag: partition.Lag,
		}
		if gone := partition.Start.Offset - partition.Commit.At; partition.Start.Err == nil && partition.Commit.At >= 0 && gone > 0 {
			row.Lag = max(0, row.Lag-gone) // deleted records are no lag
		}
		group.TotalLag += max(0, row.Lag)
		if partition.Member != nil {
			row.Member = partition.Member.MemberID
		}
		group.Partitions = append(group.Partitions, row)
	}
	return group
}

func (d describedGroup) tables() []*command.Table {
	head := &command.Table{}
	head.Add("group", d.Group)
	head.Add("state", d.State)
	head.Add("coordinator", d.Coordinator)
	head.Add("protocol", d.Protocol)
	head.Add("members", len(d.Members))
	head.Add("total lag", d.TotalLag)
	rows := &command.Table{Header: []string{"TOPIC", "PARTITION", "COMMITTED", "NEXT", "LAG", "MEMBER"}}
	for _, p := range d.Partitions {
		committed, lag := fmt.Sprint(p.Committed), fmt.Sprint(p.Lag)
		if p.Committed < 0 {
			committed = "-"
		}
		if p.Lag < 0 {
			lag = "-"
		}
		rows.Add(p.Topic, p.Partition, committed, p.Next, lag, p.Member)
	}
	return []*command.Table{head, rows}
}
