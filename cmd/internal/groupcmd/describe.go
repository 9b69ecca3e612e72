package groupcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
)

type describedGroup struct {
	Group       string            `json:"group"`
	State       string            `json:"state"`
	Coordinator int32             `json:"coordinator"`
	Protocol    string            `json:"protocol"`
	Members     []describedMember `json:"members"`
	TotalLag    int64             `json:"totalLag"`
	DisplayOnly bool              `json:"displayOnly,omitempty"`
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

func newGroupDescribe(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
		Use:     "describe GROUP...",
		Short:   "Show members, committed offsets and lag of groups",
		Example: "  stela group describe audit",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return describeGroups(cmd.Context(), g, args)
		},
	}
}

func describeGroups(ctx context.Context, g *cli.Globals, names []string) error {
	adm, err := g.GroupAdmin(ctx, names...)
	if err != nil {
		return err
	}
	defer adm.Close()
	var failed command.Failures
	var described []describedGroup
	var tables []*command.Table
	for _, name := range names {
		group, err := describeGroup(ctx, adm, name)
		if err != nil {
			failed = append(failed, err)
			continue
		}
		described = append(described, *group)
		tables = append(tables, group.tables()...)
	}
	return g.PrintSome(len(described), failed, described, tables...)
}

func describeGroup(ctx context.Context, adm *kadm.Client, name string) (*describedGroup, error) {
	g, err := command.DescribeClassicGroup(ctx, adm, name)
	if err != nil {
		return nil, err
	}
	if g.State == command.StateDead {
		return nil, fmt.Errorf("describe group %s: %w", name, kerr.GroupIDNotFound)
	}
	progress, err := g.Progress(ctx, adm)
	if err != nil {
		return nil, err
	}
	committed, err := command.CommittedOffsets(ctx, adm, name)
	if err != nil {
		return nil, err
	}
	group := &describedGroup{
		Group: name, State: g.State, Coordinator: g.Coordinator.NodeID, Protocol: g.Assignor, DisplayOnly: command.IsDisplayOnly(committed),
		Members: []describedMember{}, Partitions: []describedLag{},
	}
	for _, m := range g.Members {
		group.Members = append(group.Members, describedMember{Member: m.ID, Instance: m.Instance, Client: m.Client, Host: m.Host})
	}
	for _, p := range progress {
		row := describedLag{Topic: p.Topic, Partition: p.Partition, Committed: p.Committed, Next: max(0, p.End), Lag: -1}
		if p.Err == nil {
			row.Lag = max(0, p.End-max(p.Start, p.Committed)) // Deleted records are no lag.
			group.TotalLag += row.Lag
		} else if !errors.Is(p.Err, kerr.UnknownTopicOrPartition) { // The total would be too low.
			return nil, fmt.Errorf("describe group %s: list offsets: %w", name, p.Err)
		}
		if p.Member != nil {
			row.Member = p.Member.ID
		}
		group.Partitions = append(group.Partitions, row)
	}
	return group, nil
}

func (d describedGroup) tables() []*command.Table {
	head := &command.Table{}
	head.Add("group", d.Group)
	head.Add("state", d.State)
	head.Add("coordinator", d.Coordinator)
	head.Add("protocol", d.Protocol)
	head.Add("members", len(d.Members))
	head.Add("total lag", d.TotalLag)
	if d.DisplayOnly {
		head.Add("offsets", "of a service, for display only; its command 'parked' lists the inputs that it has set aside")
	}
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
