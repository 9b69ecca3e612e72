package bench

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/sleep"
)

const (
	// shrunkRatio is how large stored data may be, relative to its live records, for the workload to end.
	shrunkRatio = 1.5
	// sizeInterval is how often that size is read.
	sizeInterval = 250 * time.Millisecond
)

// A shrinking is stored data that the cleaner makes smaller while a producer adds to it.
type shrinking struct {
	topic     string                                 // of the producer
	sizeRatio func(context.Context) (float64, error) // returns its size divided by that of the live records
}

// produceUntilShrunk measures a producer that goes on until the data is small, or for the workload's Limit.
func (r *run) produceUntilShrunk(ctx context.Context, c *Cluster, data shrinking) (measurement, error) {
	config := r.config
	config.Records = int64(config.Limit.Seconds()) * int64(config.Rate)
	p, err := newProducer(c, data.topic, config)
	if err != nil {
		return measurement{}, err
	}
	defer p.Close()
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	var ratio float64
	var failure error
	var watch sync.WaitGroup
	watch.Go(func() { // ends with watching, or when the data is small
		defer p.Stop()
		for watching.Err() == nil && (ratio == 0 || ratio > shrunkRatio) {
			_ = sleep.For(watching, sizeInterval)
			current, err := data.sizeRatio(watching)
			if watching.Err() != nil {
				return
			}
			if failure = err; err != nil {
				return
			}
			ratio = current
		}
	})
	f, err := r.measure(ctx, c, func(m *meter) error {
		err := p.Run(ctx, m, func(sent int64) { r.reportProgress("shrink", float64(sent)/float64(config.Records)) })
		cancel()
		watch.Wait()
		return errors.Join(err, failure)
	})
	if err != nil {
		return f, err
	}
	// These figures would divide the cleaner's work by the producer's records.
	f.figures.dropCPU()
	for _, name := range []string{FigureSyncs, FigureFlushes, FigureLogBytes, FigureDiskBytes, FigureAllocations} {
		delete(f.figures, name)
	}
	// A run that reaches its limit counts with that time, or the median would ignore the worst runs.
	f.figures[FigureSizeRatio], f.figures[FigureShrinkTime] = ratio, f.figures[FigureSeconds]
	return f, nil
}
