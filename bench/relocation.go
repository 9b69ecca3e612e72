package bench

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// Each of the two live topics gets 1/livePart of the fill. Together they stay below the quarter of a segment up to which a node
	// moves its records.
	livePart = 10
	// fillStep is how many bytes of all topics are written at a time: much less than a segment, so that all segments are alike.
	fillStep = 2 << 20
	// agingBytes follow the fill, since a node leaves its newest eight segments of 64 MiB alone.
	agingBytes = 9 * 64 << 20
)

// relocate measures a producer while live records and events are moved out of segments whose other topic was deleted.
func (r *run) relocate(ctx context.Context) error {
	return r.withTopic(ctx, map[string]string{"eventstore.enable": "true"}, func(_ *Cluster, events string) error {
		return r.withTopic(ctx, nil, func(c *Cluster, records string) error {
			err := r.withTopic(ctx, nil, func(_ *Cluster, dead string) error { return r.fillSegments(ctx, c, dead, records, events) })
			if err != nil {
				return err
			}
			f, err := r.produceUntilShrunk(ctx, c, shrinking{topic: records, sizeRatio: r.filesRatio(c)})
			if err != nil {
				return err
			}
			return r.report(f)
		})
	})
}

// fillSegments writes the workload's DataBytes, most of them to dead, and then agingBytes to dead alone. The live topics get one record a
// batch, as from slow producers: small batches take the most work to move.
func (r *run) fillSegments(ctx context.Context, c *Cluster, dead, records, events string) error {
	if err := r.checkSpace(r.config); err != nil {
		return err
	}
	config := r.config
	config.Linger = 0
	perStep := int64(fillStep / config.RecordBytes)
	counts := map[string]int64{dead: perStep - 2*(perStep/livePart), records: perStep / livePart, events: perStep / livePart}
	producers := map[string]*producer{}
	for topic := range counts {
		batchBytes := 2 * config.RecordBytes
		if topic == dead {
			batchBytes = clientBatchBytes
		}
		p, err := newProducer(c, topic, config, kgo.ProducerBatchMaxBytes(int32(batchBytes)))
		if err != nil {
			return err
		}
		defer p.Close()
		producers[topic] = p
	}
	steps := config.DataBytes / fillStep
	for step := range steps {
		r.reportProgress("fill", float64(step)/float64(steps))
		failures := make(chan error, len(producers))
		for topic, p := range producers {
			go func() { failures <- p.Warm(ctx, counts[topic]) }() // ends before the step does
		}
		var err error
		for range producers {
			err = errors.Join(err, <-failures)
		}
		if err != nil {
			return err
		}
	}
	return producers[dead].Warm(ctx, int64(agingBytes/config.RecordBytes))
}

// filesRatio returns a function that divides the size of the largest data folder by that of the live records: those of the fill, and
// those that the producer adds from now on.
func (r *run) filesRatio(c *Cluster) func(context.Context) (float64, error) {
	start := time.Now()
	return func(context.Context) (float64, error) {
		var largest int64
		for _, n := range c.Nodes {
			size, err := folderBytes(n.Data)
			if err != nil {
				return 0, err
			}
			largest = max(largest, size)
		}
		added := time.Since(start).Seconds() * float64(r.config.Rate*r.config.RecordBytes)
		return float64(largest) / (float64(2*r.config.DataBytes/livePart) + added), nil
	}
}

// folderBytes returns the size of all files below the folder of a running node, which may remove some meanwhile.
func folderBytes(folder string) (bytes int64, err error) {
	err = filepath.WalkDir(folder, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var info fs.FileInfo
			if info, err = entry.Info(); err == nil {
				bytes += info.Size()
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	return bytes, err
}
