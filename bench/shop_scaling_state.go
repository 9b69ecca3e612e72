package bench

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
)

// The parts of KindDivided and KindEmptyDisk. The first three are for partOn.
const (
	partCommands     = "commands"
	partInputs       = "inputs"
	partState        = "state"
	partShortHistory = "short history"
	partLongHistory  = "long history"
)

var instanceCounts = []int{1, 3, 6}

func partOn(part string, instances int) string { return fmt.Sprint(part, " on ", instances) }

// dividedWork gives the same commands and inputs to more and more instances of a new entity.
func (s *shop) dividedWork(ctx context.Context) error {
	alone := map[string]Figures{}
	for _, instances := range instanceCounts {
		err := s.withCounters(ctx, fmt.Sprint("counter", instances), func(c *counters) error {
			if err := c.grow(instances); err != nil {
				return err
			}
			if err := c.settle(ctx); err != nil {
				return err
			}
			if err := c.measureWork(ctx, partCommands, alone, c.sendCommands); err != nil {
				return err
			}
			return c.measureWork(ctx, partInputs, alone, c.sendInputs)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// streamOf scatters the work, so that a stream's commands reach all instances.
func (c *counters) streamOf(n int64) string {
	return fmt.Sprint("s", crc32.ChecksumIEEE(strconv.AppendInt(nil, n, 10))%uint32(c.config.Keys))
}

func (c *counters) sendCommands(ctx context.Context) error {
	var sent atomic.Int64
	var senders errgroup.Group
	for range c.config.Outstanding {
		senders.Go(func() (err error) {
			for n := sent.Add(1); n <= c.config.Records && err == nil; n = sent.Add(1) {
				err = c.send(ctx, int(n)%len(c.services.Nodes), c.streamOf(n))
			}
			return err
		})
	}
	if err := senders.Wait(); err != nil {
		return err
	}
	return c.awaitEvents(ctx, c.config.Records)
}

func (c *counters) sendInputs(ctx context.Context) error {
	err := c.write(ctx, 0, c.config.Records, func(n int64) *client.Record {
		return &client.Record{Topic: c.name + "-inputs", Key: []byte(c.streamOf(n)), Value: []byte(`{"n":1}`)}
	})
	if err != nil {
		return err
	}
	return c.awaitEvents(ctx, 2*c.config.Records)
}

// measureWork reports the CPU time of some work. alone has the figures of one instance, by part.
func (c *counters) measureWork(ctx context.Context, part string, alone map[string]Figures, work func(context.Context) error) error {
	m := measurement{part: partOn(part, len(c.services.Nodes)), started: time.Now(), config: c.config, figures: Figures{}}
	c.reportProgress(m.part, 0)
	nodes, instances := c.kernel.ProcessCPU(c.cluster.processes()), map[int]float64{}
	for _, pid := range c.services.processes() {
		instances[pid] = c.kernel.ProcessCPU([]int{pid})
	}
	if err := work(ctx); err != nil {
		return err
	}
	f := m.figures
	f[FigureSeconds], f[FigureNodesCPU] = time.Since(m.started).Seconds(), c.kernel.ProcessCPU(c.cluster.processes())-nodes
	for pid, before := range instances {
		f[FigureInstanceCPU] = max(f[FigureInstanceCPU], c.kernel.ProcessCPU([]int{pid})-before)
	}
	if one := alone[part]; one == nil {
		alone[part] = f
	} else if one[FigureInstanceCPU] > 0 && one[FigureNodesCPU] > 0 { // Only Linux has the CPU time of other processes.
		f[FigureInstanceRatio], f[FigureNodesRatio] = f[FigureInstanceCPU]/one[FigureInstanceCPU], f[FigureNodesCPU]/one[FigureNodesCPU]
	}
	return c.report(m)
}

// dividedHistory starts instances with empty disks on a short and a long history, and then divides the long one.
func (s *shop) dividedHistory(ctx context.Context) error {
	return s.withCounters(ctx, "counter", func(c *counters) error {
		if err := c.grow(1); err != nil {
			return err
		}
		if err := c.settle(ctx); err != nil {
			return err
		}
		short, err := c.measureStart(ctx, partShortHistory, 0, c.config.Records/10)
		if err != nil {
			return err
		}
		long, err := c.measureStart(ctx, partLongHistory, c.config.Records/10, c.config.Records)
		if err != nil {
			return err
		}
		long.figures[FigureFirstRatio] = long.figures[FigureFirstCommand] / short.figures[FigureFirstCommand]
		for _, m := range []measurement{short, long} {
			if err := c.report(m); err != nil {
				return err
			}
		}
		return c.measureDisks(ctx)
	})
}

// measureStart extends the history, and returns the median time from the start of the only instance to its first response.
func (c *counters) measureStart(ctx context.Context, part string, first, end int64) (measurement, error) {
	m := measurement{part: part, started: time.Now(), config: c.config}
	c.reportProgress(part, 0)
	c.stop()
	if err := c.write(ctx, first, end, c.pastEvent); err != nil {
		return m, err
	}
	seconds := make([]float64, c.config.Trials)
	for trial := range seconds {
		start := time.Now()
		err := c.grow(1)
		for err == nil && c.send(ctx, 0, fmt.Sprint("s", trial)) != nil {
			if err = c.check(); err == nil {
				err = sleep.For(ctx, time.Millisecond)
			}
		}
		if err != nil {
			return m, err
		}
		seconds[trial] = time.Since(start).Seconds()
		c.stop()
	}
	slices.Sort(seconds)
	m.figures = Figures{FigureFirstCommand: seconds[len(seconds)/2]}
	return m, nil
}

// pastEvent returns an event as a command would have appended it. Each stream gets ten.
func (c *counters) pastEvent(n int64) *client.Record {
	id := rand.Text()
	r := &client.Record{Topic: c.name, Key: fmt.Append(nil, "s", n/10), Value: []byte(`{"n":1}`)}
	for _, attribute := range [...][2]string{
		{"id", id},
		{"type", "added"},
		{"source", "/services/" + c.name},
		{"time", time.Now().UTC().Format(time.RFC3339Nano)},
		{"causationid", id},
		{"causationorigin", "command"},
	} {
		r.Headers = append(r.Headers, client.Header{Name: "ce_" + attribute[0], Value: []byte(attribute[1])})
	}
	return r
}

// measureDisks reports the largest directory while instances join, so it includes what a handover leaves behind.
func (c *counters) measureDisks(ctx context.Context) error {
	var alone float64
	for _, instances := range instanceCounts {
		m := measurement{part: partOn(partState, instances), started: time.Now(), config: c.config, figures: Figures{}}
		c.reportProgress(m.part, 0)
		if err := c.grow(instances); err != nil {
			return err
		}
		if err := c.settle(ctx); err != nil {
			return err
		}
		m.figures[FigureSeconds] = time.Since(m.started).Seconds()
		bytes, err := c.largestState(ctx)
		if err != nil {
			return err
		}
		if m.figures[FigureStateSize] = float64(bytes) / 1e6; instances == 1 {
			alone = m.figures[FigureStateSize]
		} else {
			m.figures[FigureStateRatio] = m.figures[FigureStateSize] / alone
		}
		if err := c.report(m); err != nil {
			return err
		}
	}
	return nil
}

// largestState returns the size of the largest directory once it is steady, since a compaction has its tables twice.
func (c *counters) largestState(ctx context.Context) (largest int64, err error) {
	for before := int64(-1); before != largest && err == nil; {
		before, largest, err = largest, 0, sleep.For(ctx, 3*time.Second)
		for _, n := range c.services.Nodes {
			bytes, failed := folderBytes(n.Data)
			largest, err = max(largest, bytes), cmp.Or(err, failed)
		}
	}
	return largest, err
}
