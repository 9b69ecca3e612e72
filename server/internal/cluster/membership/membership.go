// Package membership adds, drains and removes the nodes of a running cluster, and adds shards for them.
//
// Any node can change the registry of nodes in the metadata. The leaders of the shards follow it by
// changing their Raft configurations, and the active controller records when they are done. Every step
// can be repeated, so no change is lost or stuck when a node crashes.
//
// The package checks no permissions. All methods may be called concurrently. Errors match
// members.ErrRefused if the change is unsafe, and otherwise wrap those of internal/apierr.
package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/controller"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// maxConflicts is how often a change is repeated because another one came first.
const maxConflicts = 5

// ErrUnknownNode says that the cluster has never had a node of that number.
var ErrUnknownNode = errors.New("no such node")

// Config is what a Service needs from its node.
type Config struct {
	Node        int32
	Address     string // at which the other nodes reach this one; "" if it does not listen for them
	MaxShards   int    // data shards
	Replication *replication.Node
	Metadata    *controller.Controller
	Logger      *slog.Logger
}

// A Service is one node's part in changing the nodes.
type Service struct {
	config  Config
	stop    context.CancelFunc
	running sync.WaitGroup
}

// New returns a service that admits nodes. It must be called before replication starts.
func New(config Config) *Service {
	s := &Service{config: config}
	config.Replication.Discovery().HandleJoin(s.admit)
	ctx, stop := context.WithCancel(context.Background())
	if s.stop = stop; config.Address != "" {
		s.running.Go(func() { s.run(ctx) }) // ends at Close
	}
	return s
}

// Close stops the service. The next controller completes the changes that are under way.
func (s *Service) Close() error {
	s.stop()
	s.running.Wait()
	return nil
}

// change edits the newest registry and commits the result, unless it is the same.
func (s *Service) change(ctx context.Context, edit func(*meta.View, *members.Registry) error) (*members.Registry, error) {
	for conflicts := 0; ; conflicts++ {
		view, err := s.config.Metadata.ConfirmedView(ctx)
		if err != nil {
			return nil, err
		}
		next := s.draft(view)
		if err := edit(view, next); err != nil {
			return nil, err
		}
		if next.Equal(view.Registry()) {
			return view.Registry(), nil
		}
		_, err = s.config.Metadata.Submit(ctx, &meta.ReplaceRegistry{Registry: next})
		if !errors.Is(err, meta.ErrInvalidRequest) || conflicts == maxConflicts {
			return next, err
		}
	}
}

// draft returns the next revision of the registry, with the nodes that only the configuration names,
// and with this node's present address.
func (s *Service) draft(view *meta.View) *members.Registry {
	next := view.Registry().Next()
	group := s.config.Replication.Group(record.Metadata)
	for node, address := range s.config.Replication.Roster().Addresses() {
		switch known := next.Find(node); {
		case known.State == "" && s.config.Replication.Roster().IsConfigured(node):
			state := members.Active
			if !group.HasVote(node) && group.HasVote(group.Leader().Node) { // Without the leader, this node knows no voters.
				state = members.Joining
			}
			next.Put(members.Node{Node: node, Address: address, State: state})
		case node == s.config.Node && known.State != members.Removed:
			next.Put(members.Node{Node: node, Address: address, State: known.State})
		}
	}
	return next
}

func hasVote(members []replication.Member, node int32) bool {
	return slices.ContainsFunc(members, func(m replication.Member) bool { return m.Node == node && m.Voter })
}

func isMember(members []replication.Member, node int32) bool {
	return slices.ContainsFunc(members, func(m replication.Member) bool { return m.Node == node })
}

func (s *Service) admit(ctx context.Context, a members.Applicant) (*members.Registry, error) {
	// A member that restarts needs the addresses most when the metadata has no leader without it.
	if known := s.config.Replication.Roster().Registry(); known.Find(a.Node).Address == a.Address && known.State(a.Node).Votes() {
		return known, nil
	}
	return s.change(ctx, func(view *meta.View, next *members.Registry) error {
		if a.Level < view.Level() {
			return members.Refuse("the cluster is at feature level %d, and this release knows %d; install the cluster's release", view.Level(), a.Level)
		}
		broker := view.Broker(a.Node)
		return next.Admit(a, broker != nil && broker.Incarnation == a.Incarnation)
	})
}

// Remove begins to remove a node, whether it runs or not. It refuses if the other nodes could not
// carry on without it.
func (s *Service) Remove(ctx context.Context, node int32) error {
	return s.changeNode(ctx, node, func(view *meta.View, next *members.Registry) error {
		if next.State(node).IsGoing() {
			return nil
		}
		voted := next.State(node).Votes()
		next.SetState(node, members.Leaving)
		err := s.config.Replication.Membership().CheckRemoval(func(n int32) bool { return next.State(n).IsGoing() })
		if errors.Is(err, replication.ErrNotReady) {
			err = fmt.Errorf("%w: %w", err, apierr.ErrLeaderNotAvailable)
		}
		if err != nil || !voted {
			return err
		}
		for topic := range view.Topics() {
			if needed := view.RequiredReplicas(topic); needed > next.Voters() {
				if slices.ContainsFunc(next.Nodes, func(n members.Node) bool { return n.State == members.Joining }) {
					return members.Refuse("too few nodes would remain while another one is joining; wait until 'stela cluster status' shows it as active")
				}
				return members.Refuse("topic %s has min.insync.replicas=%d, and %d nodes would remain; lower it first", topic.Name, needed, next.Voters())
			}
		}
		return nil
	})
}

// Drain makes a node hand over the leadership of its shards, until Resume.
func (s *Service) Drain(ctx context.Context, node int32) error {
	return s.changeNode(ctx, node, func(_ *meta.View, next *members.Registry) error {
		if state := next.State(node); !state.Votes() {
			return members.Refuse("node %d is %s, and only an active node can be drained", node, state)
		}
		next.SetState(node, members.Draining)
		if !slices.ContainsFunc(next.Nodes, func(n members.Node) bool { return n.State == members.Active }) {
			return members.Refuse("no other node could lead; let one join, or resume one that is draining")
		}
		return nil
	})
}

// Resume lets a drained node lead again.
func (s *Service) Resume(ctx context.Context, node int32) error {
	return s.changeNode(ctx, node, func(_ *meta.View, next *members.Registry) error {
		switch state := next.State(node); {
		case state.IsGoing():
			return members.Refuse("node %d is %s, which cannot be undone; let it join with a new number", node, state)
		case state == members.Draining:
			next.SetState(node, members.Active)
		}
		return nil
	})
}

// changeNode is change for an operator's request about a node that must exist.
func (s *Service) changeNode(ctx context.Context, node int32, edit func(*meta.View, *members.Registry) error) error {
	if s.config.Address == "" && node == s.config.Node {
		return members.Refuse("node %d is the only node; restart it with --raft and let others join first", node)
	}
	_, err := s.change(ctx, func(view *meta.View, next *members.Registry) error {
		// A node that was dropped from the configuration still has its votes.
		if next.Find(node).State == "" && !isMember(s.config.Replication.Group(record.Metadata).Members(), node) {
			return fmt.Errorf("node %d: %w; the nodes are %v", node, ErrUnknownNode, s.config.Replication.Roster().Nodes())
		}
		return edit(view, next)
	})
	return err
}
