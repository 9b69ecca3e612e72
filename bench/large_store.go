package bench

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
)

// The parts of KindLargeStore. Those of appends start with sizeEmpty or sizeFull.
const (
	partFewStreams  = "page of few streams"
	partManyStreams = "page of many streams"
	partFill        = "fill"

	sizeEmpty = "empty: "
	sizeFull  = "full: "
)

// largeStore measures pages of streams and appends with tag conditions, before and after it fills a
// topic with one tagged event per stream. It needs new nodes, because all topics share an index.
func (r *run) largeStore(ctx context.Context) error {
	space := r.config
	space.Records += 2 * int64(space.Streams) // Headers and index rows are as large as the data.
	if err := r.checkSpace(space); err != nil {
		return err
	}
	instance, err := r.startOwnCluster(ctx)
	if err != nil {
		return err
	}
	defer instance.close()
	return r.withEventStore(ctx, instance.Cluster, configTags, func(s *eventStore) error {
		if _, err := r.fillStreams(ctx, s, 0, r.config.Keys); err != nil {
			return err
		}
		few, err := r.listPages(ctx, s, partFewStreams, r.config.Keys, nil)
		if err != nil {
			return err
		}
		err = r.withEventStore(ctx, s.cluster, configTags, func(empty *eventStore) error { return r.compareAppends(ctx, empty, sizeEmpty) })
		if err != nil {
			return err
		}
		filled, err := r.fillStreams(ctx, s, r.config.Keys, r.config.Streams)
		if err != nil {
			return err
		}
		filled.part = partFill
		if err := r.report(filled); err != nil {
			return err
		}
		if _, err := r.listPages(ctx, s, partManyStreams, r.config.Streams, few); err != nil {
			return err
		}
		return r.compareAppends(ctx, s, sizeFull)
	})
}

// fillStreams gives each stream in [from, to) an event, in Kafka batches.
func (r *run) fillStreams(ctx context.Context, s *eventStore, from, to int) (measurement, error) {
	p, err := newProducer(s.cluster, s.topic, Config{Linger: r.config.Linger})
	if err != nil {
		return measurement{}, err
	}
	defer p.Close()
	data, next := eventData(r.config.RecordBytes), from
	return r.measure(ctx, s.cluster, func(m *meter) error {
		return p.send(ctx, int64(to-from), func() *kgo.Record {
			if next%1024 == 0 {
				r.reportProgress(partFill, float64(next)/float64(to))
			}
			id, record := strconv.Itoa(next), p.record(time.Now())
			record.Key, record.Value = []byte(streamKey(next)), data
			record.Headers = []kgo.RecordHeader{
				{Key: "ce_id", Value: []byte(id)},
				{Key: "ce_source", Value: []byte(eventSource)},
				{Key: "ce_type", Value: []byte(eventType)},
				{Key: "ce_tags", Value: []byte(sharedTag(next%r.config.Keys) + "," + uniqueTag(id))},
			}
			next++
			m.records.Add(1)
			m.bytes.Add(int64(len(data)))
			return record
		})
	})
}

// waitForIdleNodes waits until the nodes have compacted their indexes after a fill, which shows in
// their CPU time. Quick runs do not wait.
func (r *run) waitForIdleNodes(ctx context.Context, c *Cluster) error {
	const idleCores, maxWait = 0.1, 5 * time.Minute
	for start := time.Now(); !r.Quick && time.Since(start) < maxWait; {
		r.reportProgress("settle", 0)
		before := r.kernel.ProcessCPU(c.processes())
		if err := sleep.For(ctx, time.Second); err != nil || r.kernel.ProcessCPU(c.processes())-before < idleCores {
			return err
		}
	}
	return nil
}

// listPages measures pages at random places among the streams, and compares them with base.
func (r *run) listPages(ctx context.Context, s *eventStore, part string, streams int, base Figures) (Figures, error) {
	if err := cmp.Or(r.waitForIdleNodes(ctx, s.cluster), s.findLeader(ctx)); err != nil {
		return nil, err
	}
	const pageStreams, pageDigits = 100, 2
	random := rand.New(rand.NewPCG(1, 2))
	f, err := r.measure(ctx, s.cluster, func(m *meter) error {
		for i := range r.config.Records {
			r.reportProgress(part, float64(i)/float64(r.config.Records))
			key, sent := streamKey(random.IntN(streams)), time.Now()
			page, _, err := s.leader.ListStreams(ctx, s.topic, client.ListRequest{Prefix: key[:len(key)-pageDigits], Limit: pageStreams})
			if err != nil {
				return err
			}
			if len(page) != pageStreams {
				return fmt.Errorf("the page with stream %s has %d streams instead of %d", key, len(page), pageStreams)
			}
			m.acknowledged(sent, 0, nil)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	f.part, f.timeline = part, nil
	delete(f.figures, FigureThroughput)
	if base != nil {
		f.figures[FigurePageRatio] = f.figures[FigureP50] / base[FigureP50]
	}
	return f.figures, r.report(f)
}
