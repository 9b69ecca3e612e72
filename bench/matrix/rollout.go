package matrix

import (
	"bytes"
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/stela-db/stela/bench"
	"github.com/stela-db/stela/bench/matrix/internal/baseline"
	"github.com/stela-db/stela/services/web"
)

func deployment() experiment {
	return experiment{"deployment", "Payment is changed and redeployed", `The payment package gets a file that prints a line at startup. All programs are compiled again, and
those whose binaries differ are replaced under load, with SIGTERM and a new start. Every program has one
instance, so no design gets a rolling update. The baselines import the services' packages for their
rules and types, so their binaries are larger than they need to be.`, redeployPayment}
}

func integration() experiment {
	return experiment{"integration", "A loyalty consumer is added", `A consumer that awards points for shipped orders is added under load, after some orders have ended.
The baselines' order module is patched to call it and to send it the earlier orders from its table.
The event-driven consumer reads the log from the start. Lines exclude comments and blank lines. A
baseline that already published a feed of its orders would need no patch either.`, addLoyalty}
}

// A rollout is the record of a change that was deployed under load.
type rollout struct {
	timeline
	binaries, megabytes float64 // of the existing programs that changed
	restarted           float64
}

func (r *runner) rollOut(ctx context.Context, s *system, c change) (*rollout, error) {
	bin, err := r.build(ctx, s.design.architecture, c)
	if err != nil {
		return nil, err
	}
	changed, size, err := differing(s.design.programs, s.bin, bin)
	if err != nil {
		return nil, err
	}
	out, before := &rollout{binaries: float64(len(changed)), megabytes: float64(size) / 1e6}, s.pids()
	out.traffic, err = s.load(ctx, "customer", r.Rate, wait(r.Phase/6), func(ctx context.Context) error {
		out.from = time.Now()
		defer func() { out.to = time.Now() }()
		return s.deploy(ctx, slices.Concat(c.programs, changed), bin)
	}, wait(r.Phase/4))
	if err != nil {
		return nil, err
	}
	out.restarted = count(before, func(pid int) bool { return !slices.Contains(s.pids(), pid) })
	return out, s.settle(ctx, out.orders)
}

func redeployPayment(ctx context.Context, r *runner, s *system) (result, error) {
	out, err := r.rollOut(ctx, s, s.design.paymentChange)
	if err != nil {
		return result{}, err
	}
	if log, err := os.ReadFile(s.log.Name()); !bytes.Contains(log, []byte(revisionNotice)) {
		return result{}, errors.Join(errors.New("no process runs the changed payment package"), err)
	}
	return result{timeline: &out.timeline, figures: []figure{
		headline("binaries rebuilt", counted, out.binaries),
		headline("processes restarted", counted, out.restarted),
		headline("requests failed", counted, out.failed()),
		detail("size of the rebuilt binaries, MB", amount, out.megabytes),
		detail("orders lost", counted, count(out.orders, (*order).lost)),
		detail("orders wrongly charged", counted, count(out.orders, (*order).wronglyCharged)),
		detail("p99 from submission to the last step, ms", amount, quantile(out.completions(), bench.FigureP99)),
	}}, nil
}

func addLoyalty(ctx context.Context, r *runner, s *system) (result, error) {
	inserted, added, err := s.design.loyaltyChange.size(r.Source)
	if err != nil {
		return result{}, err
	}
	earlier, err := s.load(ctx, "earlier", r.Rate, wait(r.Phase/6))
	if err == nil {
		err = s.settle(ctx, earlier.orders)
	}
	if err != nil {
		return result{}, err
	}
	out, err := r.rollOut(ctx, s, s.design.loyaltyChange)
	if err != nil {
		return result{}, err
	}
	history, err := s.awarded(ctx, "earlier", earlier.orders)
	if err != nil {
		return result{}, err
	}
	current, err := s.awarded(ctx, "customer", out.orders)
	return result{figures: []figure{
		headline("lines changed in existing code", counted, float64(inserted)),
		headline("earlier orders visible", percent, history),
		detail("orders around the deployment visible", percent, current),
		detail("lines of new code", counted, float64(added)),
		detail("existing binaries rebuilt", counted, out.binaries),
		detail("processes restarted", counted, out.restarted),
		detail("requests failed", counted, out.failed()),
	}}, err
}

// awarded returns the percentage of a customer's shipped orders that the loyalty consumer knows.
func (s *system) awarded(ctx context.Context, customer string, orders []*order) (float64, error) {
	client := s.front
	if s.processes[baseline.Loyalty] != nil {
		client = s.client(baseline.Loyalty)
		defer client.Close()
	}
	var account struct{ Orders float64 }
	shipped := count(orders, (*order).shipped)
	err := s.observe(ctx, func() bool {
		return call(ctx, client, web.Call{Path: "/loyalty/" + customer, Into: &account}) == nil && account.Orders >= shipped
	})
	return 100 * account.Orders / shipped, err
}
