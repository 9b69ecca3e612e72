package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

const (
	cleanerRateConfig = "log.cleaner.io.max.bytes.per.second"
	// pausedCleanerRate is the lowest rate that a node accepts.
	pausedCleanerRate = "65536"
	// rateDelay is how long a cleaner may need to notice another rate (its maxPause). Latencies of that time count for neither side.
	rateDelay = 1200 * time.Millisecond
	// cleanerTurn is for how long one side is measured at a time.
	cleanerTurn = 3 * time.Second
	// minCleanerWork is more than paused cleaners read and write in a turn, in bytes.
	minCleanerWork = 2 << 20
	// maxCalmStolen is the share of the CPU time that the hypervisor may take during a calm turn. Beyond it the host raises a p99 more
	// than the cleaner does, and a few such turns decide the p99 of their side.
	maxCalmStolen = 0.02
	// minCalmShare is how much of each side has to be calm for a comparison.
	minCalmShare = 0.25
)

// compactInTurns measures what compaction costs a producer.
func (r *run) compactInTurns(ctx context.Context) error {
	instance, err := r.cluster(ctx)
	if err != nil {
		return err
	}
	var compacted shrinking
	err = r.inTurns(ctx, instance.Cluster, func() (_ shrinking, err error) {
		compacted, err = r.fillCompactedTopic(ctx, instance)
		return compacted, err
	})
	if err != nil {
		return err
	}
	return deleteTopic(ctx, instance.Cluster, compacted.topic)
}

// inTurns measures a producer while the cleaner does the work that fill has left it. The cleaner works and pauses in turns, so that both
// latencies come from the same minutes: on a shared host, a p99 changes more from one minute to the next than the cleaner changes it.
func (r *run) inTurns(ctx context.Context, c *Cluster, fill func() (shrinking, error)) error {
	cl, err := connect(c)
	if err != nil {
		return err
	}
	defer cl.Close()
	admin := kadm.NewClient(cl)
	if err := setCleanerPaused(ctx, admin, true); err != nil { // all of its work is to be measured
		return err
	}
	data, err := fill()
	if err != nil {
		return err
	}
	if err := r.waitForIdleDisk(ctx); err != nil {
		return err
	}
	before, err := scrape(ctx, c.Nodes)
	if err != nil {
		return err
	}
	turns := newCleanerTurns()
	f, err := r.produceUntilShrunk(ctx, c, data, func(producing context.Context, m *meter) error {
		for paused := true; producing.Err() == nil; paused = !paused {
			// Not with producing: a change that was given up could take effect after the last one.
			if err := setCleanerPaused(ctx, admin, paused); err != nil {
				return err
			}
			_ = pause(producing, rateDelay)
			if err := turns.measure(ctx, m, func() { _ = pause(producing, cleanerTurn) }); err != nil {
				return err
			}
		}
		return nil
	})
	if err := errors.Join(err, setCleanerPaused(ctx, admin, false)); err != nil {
		return err
	}
	after, err := scrape(ctx, c.Nodes)
	if err != nil {
		return err
	}
	if after[seriesCleanerWritten]-before[seriesCleanerWritten] < minCleanerWork {
		return errors.New("the cleaner wrote next to nothing, so there is nothing to compare; see the nodes' logs")
	}
	turns.describe(&f)
	return r.report(f)
}

// cleanerTurns has the latencies of all turns, and again those of the turns in which the host was calm.
type cleanerTurns struct{ all, calm turnLatencies }

// turnLatencies has the latencies of the turns in which the cleaner worked, and those of the others.
type turnLatencies struct{ working, quiet *histogram }

func newCleanerTurns() cleanerTurns {
	return cleanerTurns{all: turnLatencies{newHistogram(), newHistogram()}, calm: turnLatencies{newHistogram(), newHistogram()}}
}

// measure adds the latencies of one turn, which lasts as long as wait.
func (t cleanerTurns) measure(ctx context.Context, m *meter, wait func()) error {
	before, err := scrape(ctx, m.subject.nodes)
	if err != nil {
		return err
	}
	latencies, start := newHistogram(), m.kernel.CPU()
	m.alsoRecordIn(latencies)
	wait()
	m.alsoRecordIn(nil)
	end := m.kernel.CPU()
	after, err := scrape(ctx, m.subject.nodes)
	if err != nil {
		return err
	}
	t.all.side(before, after).Merge(latencies)
	if end.stolen-start.stolen < maxCalmStolen*(end.total-start.total) {
		t.calm.side(before, after).Merge(latencies)
	}
	return nil
}

// side returns where a turn counts, by the nodes' metrics before and after it. The rate does not tell: a cleaner rests between its
// rounds, and removes segments also while it is paused.
func (t turnLatencies) side(before, after map[string]float64) *histogram {
	grown := func(series string) float64 { return after[series] - before[series] }
	if grown(seriesCleanerRead)+grown(seriesCleanerWritten) >= minCleanerWork || grown(seriesSegmentsRemoved) > 0 {
		return t.working
	}
	return t.quiet
}

// p99Ratio divides the p99 beside the working cleaner by the other one. Both sides must have latencies.
func (t turnLatencies) p99Ratio() float64 {
	working, quiet := Figures{}, Figures{}
	latencyFigures(working, t.working.Distribution())
	latencyFigures(quiet, t.quiet.Distribution())
	return working[FigureP99] / quiet[FigureP99]
}

// describe gives a measurement the latencies beside the working cleaner, and their ratios to the others.
func (t cleanerTurns) describe(f *measurement) {
	delete(f.figures, FigureShrinkTime) // half of it is pauses
	working, quiet := float64(t.all.working.Count()), float64(t.all.quiet.Count())
	if working == 0 || quiet == 0 {
		return
	}
	f.latency = t.all.working.Distribution()
	latencyFigures(f.figures, f.latency)
	f.figures[FigureDisturbed] = t.all.p99Ratio()
	f.figures[FigureCalmShare] = min(float64(t.calm.working.Count())/working, float64(t.calm.quiet.Count())/quiet)
	if f.figures[FigureCalmShare] >= minCalmShare {
		f.figures[FigureCalmRatio] = t.calm.p99Ratio()
	}
}

// setCleanerPaused slows the cleaners of all nodes down to almost nothing, or gives them their default rate back.
func setCleanerPaused(ctx context.Context, admin *kadm.Client, paused bool) error {
	change := kadm.AlterConfig{Op: kadm.DeleteConfig, Name: cleanerRateConfig}
	if paused {
		change.Op, change.Value = kadm.SetConfig, new(pausedCleanerRate)
	}
	responses, err := admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{change})
	for _, response := range responses {
		err = errors.Join(err, response.Err)
	}
	if err != nil {
		return fmt.Errorf("change %s: %w", cleanerRateConfig, err)
	}
	return nil
}
