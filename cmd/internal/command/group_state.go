package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/stela-db/stela/internal/displayonly"
)

// A Group describes a group of either protocol.
type Group struct {
	Name, State, Assignor string
	Coordinator           kadm.BrokerDetail
	Members               []Member
	subscribed            []string // the topics that classic members have asked for
}

// A Member belongs to a Group.
type Member struct {
	ID, Instance, Client, Host string
	Assigned                   kadm.TopicsSet

	// With the newer protocol, members move from one assignment to the next at their own pace.
	Epoch, TargetEpoch string
	Target             kadm.TopicsSet
}

// StateDead is the state of a group that does not exist.
const StateDead = "Dead"

// DescribeGroup asks for a group of the newer protocol, and then for a classic one. A group that does not exist is dead.
func DescribeGroup(ctx context.Context, adm *kadm.Client, name string) (*Group, error) {
	if described, err := adm.DescribeConsumerGroups(ctx, name); err == nil && described[name].Err == nil && described[name].Group != "" {
		d := described[name]
		g := &Group{Name: name, State: d.State, Assignor: d.AssignorName, Coordinator: d.Coordinator}
		for _, m := range d.Members {
			g.Members = append(g.Members, Member{
				m.MemberID, textOrEmpty(m.InstanceID), m.ClientID, m.ClientHost, m.Assignment, fmt.Sprint(m.MemberEpoch), fmt.Sprint(d.AssignmentEpoch), m.TargetAssignment,
			})
		}
		return g, nil
	}
	return DescribeClassicGroup(ctx, adm, name)
}

// DescribeClassicGroup describes a group of either protocol in the terms of the classic one.
func DescribeClassicGroup(ctx context.Context, adm *kadm.Client, name string) (*Group, error) {
	described, err := adm.DescribeGroups(ctx, name)
	d := described[name]
	if err = cmp.Or(err, d.Err); err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return nil, fmt.Errorf("describe group %s: %w", name, err)
	}
	g := &Group{Name: name, State: cmp.Or(d.State, StateDead), Assignor: d.Protocol, Coordinator: d.Coordinator}
	for _, m := range d.Members {
		info := Member{
			ID: m.MemberID, Instance: textOrEmpty(m.InstanceID), Client: m.ClientID, Host: m.ClientHost, Assigned: kadm.TopicsSet{}, Epoch: "-", TargetEpoch: "-",
		}
		if assigned, ok := m.Assigned.AsConsumer(); ok {
			for _, t := range assigned.Topics {
				info.Assigned.Add(t.Topic, t.Partitions...)
			}
		}
		if joined, ok := m.Join.AsConsumer(); ok {
			g.subscribed = append(g.subscribed, joined.Topics...)
		}
		g.Members = append(g.Members, info)
	}
	return g, nil
}

func textOrEmpty(text *string) string {
	if text == nil {
		return ""
	}
	return *text
}

// CommittedOffsets returns what a group has committed.
func CommittedOffsets(ctx context.Context, adm *kadm.Client, group string) (kadm.Offsets, error) {
	fetched, err := adm.FetchOffsets(ctx, group)
	if err = cmp.Or(err, fetched.Error()); err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return nil, fmt.Errorf("offsets of group %s: %w", group, err)
	}
	return fetched.Offsets(), nil
}

// IsDisplayOnly reports whether committed offsets are those of a service, which never reads them.
func IsDisplayOnly(committed kadm.Offsets) (found bool) {
	committed.Each(func(o kadm.Offset) { found = found || o.Metadata == displayonly.Metadata })
	return found
}

// RejectDisplayOnly gives the reason that Kafka's protocol cannot carry, and also rejects a mere preview of a reset.
func RejectDisplayOnly(committed kadm.Offsets) error {
	if IsDisplayOnly(committed) {
		return errors.New(displayonly.Reason)
	}
	return nil
}
