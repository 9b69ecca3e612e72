package matrix

import (
	"context"
	"math"
	"time"

	"github.com/stela-db/stela/bench"
)

func cost() experiment {
	return experiment{"cost", "Cost", `The load runs without faults. CPU and disk writes are the kernel's counters for all processes of a
design, including the three nodes and excluding the provider. At a low rate, few orders share a sync,
and each sync writes whole blocks. These figures therefore do not give a design's capacity or the size
of its data. The run is too short for compactions. A design with a queue or a log responds before the
order has ended, so only the time to the last step compares the same work. That time comes from each
design's own timestamps, and excludes the last sync and the delay of the event-driven read model.`, measureCost}
}

func measureCost(ctx context.Context, r *runner, s *system) (result, error) {
	// The first orders open connections and files, which is not part of the steady cost.
	warmUp, err := s.load(ctx, "earlier", r.Rate, wait(r.Phase/6))
	if err == nil {
		err = s.settle(ctx, warmUp.orders)
	}
	if err != nil {
		return result{}, err
	}
	cpuBefore, writtenBefore := bench.ProcessUsage(s.pids())
	t, err := s.load(ctx, "customer", r.Rate, wait(r.Phase))
	if err == nil {
		err = s.probe(ctx) // It queues behind the backlog, without the cost of reading every order.
	}
	if err != nil {
		return result{}, err
	}
	cpu, written := bench.ProcessUsage(s.pids())
	if err := s.settle(ctx, t.orders); err != nil {
		return result{}, err
	}
	perThousand := func(used float64) float64 {
		if used == 0 { // The kernel or the file system has no such counter.
			return math.NaN()
		}
		return 1000 * used / count(t.orders, (*order).ended)
	}
	var responses []time.Duration
	for _, o := range t.orders {
		responses = append(responses, o.latency)
	}
	return result{figures: []figure{
		headline("p50 of the response, ms", amount, quantile(responses, bench.FigureP50)),
		detail("p99 of the response, ms", amount, quantile(responses, bench.FigureP99)),
		headline("p50 from submission to the last step, ms", amount, quantile(t.completions(), bench.FigureP50)),
		detail("p99 from submission to the last step, ms", amount, quantile(t.completions(), bench.FigureP99)),
		headline("CPU-seconds per 1,000 orders", amount, perThousand(cpu-cpuBefore)),
		headline("MB written to disk per 1,000 orders", amount, perThousand(float64(written-writtenBefore)/1e6)),
		detail("processes", counted, float64(len(s.pids()))),
		detail("requests failed", counted, t.failed()),
	}}, nil
}

// completions returns how long each accepted order took to end, by the system's own timestamps.
func (t *traffic) completions() (latencies []time.Duration) {
	for _, o := range t.orders {
		if o.ok && o.ended() {
			latencies = append(latencies, o.view.Updated.Sub(o.due))
		}
	}
	return latencies
}

func quantile(latencies []time.Duration, name string) float64 {
	if len(latencies) == 0 {
		return math.NaN()
	}
	return bench.LatencyFigures(latencies)[name]
}
