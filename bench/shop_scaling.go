package bench

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/stela-db/stela/internal/process"
)

// The parts of KindScaling, besides partKill.
const (
	partOneInstance    = "1 instance"
	partThreeInstances = "3 instances"
	partJoin           = "join"
)

// paymentCalls bounds the calls of one payment instance.
const paymentCalls = 64

// scaling measures one payment instance, two that join it, all three, and the death of the first.
func (s *shop) scaling(ctx context.Context) error {
	provider := s.add("psp", s.port, "psp")
	provider.Command.Args = append(provider.Command.Args, "--psp-delay", s.config.Delay.String())
	s.add("shop", s.port, "gateway", "order", "inventory", "shipping", "query")
	first := s.addPayment(s.port)
	return s.withLoad(ctx, paymentCaptured, func(l *orderLoad) error {
		one, err := l.payments(ctx, partOneInstance, 1, provider)
		if err != nil {
			return err
		}
		if err := s.report(one); err != nil {
			return err
		}
		for range 2 {
			if err := l.takeover(ctx, partJoin, func() error { return s.join(ctx) }); err != nil {
				return err
			}
		}
		three, err := l.payments(ctx, partThreeInstances, 3, provider)
		if err != nil {
			return err
		}
		three.figures[FigureSpeedup] = three.figures[FigurePaymentRate] / one.figures[FigurePaymentRate]
		if err := s.report(three); err != nil {
			return err
		}
		return l.takeover(ctx, partKill, func() error { s.kill(first); return nil })
	})
}

func (s *shop) addPayment(port int) *Node {
	n := s.add("payment-"+strconv.Itoa(port), port, "payment")
	n.Command.Args = append(n.Command.Args, "--payment-calls", strconv.Itoa(paymentCalls))
	return n
}

// join starts a payment instance without a database and waits until it has completed a call.
func (s *shop) join(ctx context.Context) error {
	port, err := process.FreePorts(host, s.port, len(shopRoles))
	if err != nil {
		return err
	}
	n := s.addPayment(port)
	if err := n.Start(s.cluster.log); err != nil {
		return err
	}
	return s.await(ctx, func() error {
		metrics, err := scrape(ctx, []*Node{n})
		if err == nil && metrics[seriesShopCalls] == 0 {
			return fmt.Errorf("%s has not called the provider", n.label())
		}
		return err
	})
}

// payments measures how fast the instances work off Config.Records orders each.
func (l *orderLoad) payments(ctx context.Context, part string, instances int, provider *Node) (measurement, error) {
	f := measurement{part: part, started: time.Now(), config: l.config}
	before, err := scrape(ctx, []*Node{provider})
	if err != nil {
		return f, err
	}
	if err := l.saturate(ctx, part, instances*int(l.config.Records)); err != nil {
		return f, err
	}
	after, err := scrape(ctx, []*Node{provider})
	if err != nil {
		return f, err
	}
	calls := after[seriesShopResponses] - before[seriesShopResponses] - 1 // One was the first scrape.
	f.figures = Figures{FigurePaymentRate: l.sustainedRate(), FigureCalls: calls / float64(len(l.due))}
	return f, l.drain(ctx)
}

// sustainedRate returns the completions per second without the first 25 % and the last 15 % of the
// phase's orders, during which not every instance has a queue.
func (l *orderLoad) sustainedRate() float64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	times := slices.SortedFunc(maps.Values(l.completed), time.Time.Compare)
	from, to := len(times)*25/100, len(times)*85/100
	return float64(to-from) / max(times[to].Sub(times[from]), shopPollInterval).Seconds()
}

// takeover changes the set of instances under a steady load. It reports how long the change took,
// or the longest that a payment waited after the change began, without the provider's own delay.
func (l *orderLoad) takeover(ctx context.Context, part string, change func() error) error {
	var start time.Time
	var took time.Duration
	err := l.steady(ctx, func() error {
		if err := l.hold(ctx, part, l.config.Delay); err != nil { // Calls are then in flight.
			return err
		}
		start = time.Now()
		if err := change(); err != nil {
			return err
		}
		took = time.Since(start)
		return l.hold(ctx, part, l.config.Limit)
	})
	if err := cmp.Or(err, l.rejection); err != nil {
		return err
	}
	took = max(took, l.longestWait(start), l.config.Delay) - l.config.Delay
	return l.report(measurement{part: part, started: start, config: l.config, figures: Figures{FigureTakeover: took.Seconds()}})
}

// longestWait returns the longest time for which an order of the phase was incomplete after start.
func (l *orderLoad) longestWait(start time.Time) (longest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, due := range l.due {
		longest = max(longest, min(l.completed[id].Sub(due), l.completed[id].Sub(start)))
	}
	return longest
}
