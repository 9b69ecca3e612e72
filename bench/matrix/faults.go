package matrix

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/stela-db/stela/bench"
	"github.com/stela-db/stela/bench/matrix/internal/baseline"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/web"
)

// leaderLease is how long a leader takes to notice that it has lost its followers.
const leaderLease = 400 * time.Millisecond

// A fault breaks a system, and returns the function that repairs it.
type fault func(context.Context, *system) (repair func() error, err error)

func faults() []experiment {
	return []experiment{
		{"provider", "The provider hangs", `The provider gets SIGSTOP and later SIGCONT. It then executes the charges that reached its sockets,
even if their callers have given up. The event-driven gateway rejects orders once a payment has waited
a minute for its first attempt, which a shorter fault does not show. The baselines' queues have no limit.`, fault(hangProvider).run},
		{"payment", "Payment is killed", `The process that contains payment gets SIGKILL, and is started again at the end of the fault. In the
monolith, that is the only process.`, fault(killPayment).run},
		{"leader", "A broker leader is killed", `The node that leads the first partition of the submitted orders gets SIGKILL and stays down for the
fault. The baselines have no broker. Their closest counterpart to a failover is that the process that
stores the orders gets SIGKILL and is restarted at once, which assumes that its machine survives.`, fault(killLeader).run},
		{"quorum", "The quorum is lost", `Two of the three nodes get SIGKILL and stay down for the fault. The baselines have no quorum. Their
closest counterpart is that the process with the only copy of the orders stays down as long. That
process also serves their public API; behind a separate gateway, the HTTP services could still answer
stock reads. A leader keeps taking writes for 400 ms after it has lost its followers, and may commit
them when the followers return. The gateway cannot take those orders back, and
reports their outcome as unknown to a customer who waits long enough.`, runWithoutQuorum},
		{"disk", "A disk is lost", `The processes that store orders get SIGKILL, lose their directories and start again at once. In a
baseline, that is the monolith or the order service. In the event-driven design, it is the node that
leads the first partition of the submitted orders, the order service and the read model. The baselines
have neither a replica nor a backup, so they lose every earlier order, however many there are. Their
wrong charges are payments for those orders, whose parcels may have left. A replicated database would
protect them too, at a cost that this page does not measure.`, fault(loseDisk).run},
	}
}

func hangProvider(_ context.Context, s *system) (func() error, error) {
	provider := s.processes[baseline.Provider]
	provider.Pause()
	return func() error { provider.Resume(); return nil }, nil
}

func killPayment(_ context.Context, s *system) (func() error, error) {
	return s.kill(s.processes[s.design.paymentRole]), nil
}

func killLeader(ctx context.Context, s *system) (func() error, error) {
	if !s.design.onLog {
		restart := s.kill(s.processes[baseline.Front])
		return func() error { return nil }, restart()
	}
	leader, err := s.leader(ctx)
	if err != nil {
		return nil, err
	}
	return s.kill(leader), nil
}

func loseQuorum(_ context.Context, s *system) (func() error, error) {
	if !s.design.onLog {
		return s.kill(s.processes[baseline.Front]), nil
	}
	return s.kill(s.cluster.Nodes[:nodes/2+1]...), nil
}

// runWithoutQuorum also shows when the orders that shipped after an error were sent, and checks the
// promise of the errors.
func runWithoutQuorum(ctx context.Context, r *runner, s *system) (result, error) {
	measured, err := fault(loseQuorum).run(ctx, r, s)
	if err != nil {
		return result{}, err
	}
	orders, noticed := measured.timeline.orders, measured.timeline.from.Add(leaderLease)
	measured.figures = append(measured.figures,
		detail(fmt.Sprintf("orders shipped after an error, sent over %d ms into the fault", leaderLease.Milliseconds()), counted,
			count(orders, func(o *order) bool { return o.shippedAfterError() && o.due.After(noticed) })),
		detail("orders stored although their error denied it", counted,
			count(orders, func(o *order) bool { return o.notStored && o.view.Status != "" })))
	return measured, nil
}

func loseDisk(ctx context.Context, s *system) (func() error, error) {
	victims, repair := []*bench.Node{s.processes[baseline.Front]}, func() error { return nil }
	if s.design.onLog {
		leader, err := s.leader(ctx)
		if err != nil {
			return nil, err
		}
		victims = []*bench.Node{leader, s.processes[baseline.Order], s.processes[baseline.Query]}
		repair = func() error { // The node is ready once it has copied the data from its peers.
			node := web.NewClient(s.cluster.HTTP[slices.Index(s.cluster.Nodes, leader)], nil)
			defer node.Close()
			return s.await(ctx, func() error { return call(ctx, node, web.Call{Path: "/health/ready"}) })
		}
	}
	restart := s.kill(victims...)
	for _, victim := range victims {
		if err := os.RemoveAll(victim.Data); err != nil {
			return nil, err
		}
	}
	return repair, restart()
}

// leader returns the node that leads the first partition of the submitted orders.
func (s *system) leader(ctx context.Context) (*bench.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return s.cluster.Leader(ctx, event.OrderCommands)
}

func (s *system) kill(processes ...*bench.Node) (restart func() error) {
	group(processes...).Kill()
	return func() error { return group(processes...).Start(s.log) }
}

func (f fault) run(ctx context.Context, r *runner, s *system) (result, error) {
	var from, to time.Time
	t, err := s.load(ctx, "customer", r.Rate, wait(r.Phase/6), func(ctx context.Context) error {
		repair, err := f(ctx, s)
		if err != nil {
			return err
		}
		from = time.Now()
		if err := sleep.For(ctx, r.Phase); err != nil {
			return err
		}
		to = time.Now()
		return repair()
	}, wait(r.Phase/2))
	if err == nil {
		err = s.settle(ctx, t.orders)
	}
	if err != nil {
		return result{}, err
	}
	last := to.Add(-customerTimeout) // A later request can succeed by waiting for the repair.
	return result{timeline: &timeline{t, from, to}, figures: []figure{
		headline("orders accepted", percent, availability(t.submissions(), from, last)),
		headline("stock reads answered", percent, availability(t.reads, from, last)),
		headline("orders lost", counted, count(t.orders, (*order).lost)),
		headline("orders wrongly charged", counted, count(t.orders, (*order).wronglyCharged)),
		headline("orders shipped after an error", counted, count(t.orders, (*order).shippedAfterError)),
		detail("requests failed, including the recovery", counted, t.failed()),
		detail("p99 from submission to the last step, ms", amount, quantile(t.completions(), bench.FigureP99)),
	}}, nil
}
