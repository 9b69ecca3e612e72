package simtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ordinaryValue is the value of the records that are produced to the target.
const ordinaryValue = "ordinary"

func isOrdinary(r *kgo.Record) bool { return string(r.Value) == ordinaryValue }

// A linkedTopic holds what a topic's producers were told in both clusters.
type linkedTopic struct {
	name               string
	compacted, stamped bool                         // The source sets the times of a stamped topic.
	starts             [mostPartitions]atomic.Int64 // in the source
	complete           atomic.Bool                  // A promotion has said that the copy has all records.

	mu        sync.Mutex    // guards the fields below, which only grow
	committed []*kgo.Record // in the source; includes open transactions that will commit
	ordinary  []*kgo.Record // in the target
}

func (t *linkedTopic) addCommitted(r *kgo.Record) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.committed = append(t.committed, r)
}

func (t *linkedTopic) addOrdinary(r *kgo.Record) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ordinary = append(t.ordinary, r)
}

func (t *linkedTopic) acknowledged() (committed, ordinary []*kgo.Record) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.committed, t.ordinary
}

// check compares the copy with the source's records. Both may grow meanwhile.
func (t *linkedTopic) check(ctx context.Context, source, target *Workload) error {
	complete := t.complete.Load()
	_, ordinary := t.acknowledged()
	copies, err := target.readPartitions(ctx, t.name, kgo.ReadUncommitted())
	if err != nil {
		return err
	}
	committed, _ := t.acknowledged()
	if t.stamped {
		originals, err := source.readPartitions(ctx, t.name, kgo.ReadCommitted())
		if err != nil {
			return err
		}
		committed = slices.Concat(originals[0].records, originals[1].records)
	}
	for _, r := range ordinary {
		if !slices.ContainsFunc(copies[r.Partition].records, func(c *kgo.Record) bool { return c.Offset == r.Offset && slices.Equal(c.Key, r.Key) }) {
			return fmt.Errorf("LOST: the ordinary record at offset %d of %s/%d", r.Offset, t.name, r.Partition)
		}
	}
	for number, copied := range copies {
		if start := t.starts[number].Load(); copied.start > start || complete && copied.start < start {
			return fmt.Errorf("the copy of %s/%d starts at offset %d, and its source at %d", t.name, number, copied.start, start)
		}
		originals := slices.DeleteFunc(slices.Clone(committed), func(r *kgo.Record) bool { return int(r.Partition) != number })
		if err := t.compare(copied, originals, complete); err != nil {
			return fmt.Errorf("the copy of %s/%d: %w", t.name, number, err)
		}
	}
	return nil
}

func (t *linkedTopic) compare(copied partitionContent, originals []*kgo.Record, complete bool) error {
	if first := slices.IndexFunc(copied.records, isOrdinary); first >= 0 {
		for _, r := range copied.records[first:] {
			if !isOrdinary(r) {
				return fmt.Errorf("the placed record at offset %d follows an ordinary one", r.Offset)
			}
		}
		copied.records, copied.end = copied.records[:first], copied.records[first].Offset
	}
	missing, newest, hasKey := map[int64]*kgo.Record{}, map[string]int64{}, map[string]bool{}
	for _, r := range originals {
		missing[r.Offset], newest[string(r.Key)] = r, r.Offset
	}
	for _, r := range copied.records {
		if got, want := contentOf(r), contentOf(missing[r.Offset]); got != want {
			return fmt.Errorf("offset %d has %s instead of %s", r.Offset, got, want)
		}
		delete(missing, r.Offset)
		hasKey[string(r.Key)] = true
	}
	for offset, r := range missing {
		isObsolete := t.compacted && (offset < newest[string(r.Key)] || r.Value == nil && !hasKey[string(r.Key)])
		if offset >= copied.start && (offset < copied.end || complete) && !isObsolete {
			return fmt.Errorf("LOST: offset %d, where offsets %d to %d are copied", offset, copied.start, copied.end-1)
		}
	}
	return nil
}

func contentOf(r *kgo.Record) string {
	if r == nil {
		return "a gap"
	}
	return fmt.Sprintf("(time %d of type %d, %s=%q, null %t, %s)", r.Timestamp.UnixMilli(), r.Attrs.TimestampType(), r.Key, r.Value, r.Value == nil, r.Headers)
}

// awaitCold waits until the first partition's placed records are only in the tier.
func (t *linkedTopic) awaitCold(ctx context.Context, w *Workload) error {
	return w.withKafka(func(c *kgo.Client) error {
		return retry(ctx, func() error {
			starts, err := kadm.NewClient(c).ListLocalLogStartOffsets(ctx, t.name)
			if starts[t.name][0].Offset < t.ordinary[len(t.ordinary)-1].Offset {
				return errors.Join(fmt.Errorf("due records stay local: %+v", starts), err)
			}
			return nil
		})
	})
}

// partitionContent has the records of a partition without its markers.
type partitionContent struct {
	start, end int64
	records    []*kgo.Record
}

// readPartitions reads a topic up to its last stable offsets, and starts over after each error.
func (w *Workload) readPartitions(ctx context.Context, topic string, isolation kgo.IsolationLevel) (all [mostPartitions]partitionContent, err error) {
	err = w.withKafka(func(c *kgo.Client) error {
		admin := kadm.NewClient(c)
		return retry(ctx, func() error {
			topics, err := admin.ListTopics(ctx, topic)
			starts, startsErr := admin.ListStartOffsets(ctx, topic)
			ends, endsErr := admin.ListCommittedOffsets(ctx, topic)
			if err = errors.Join(err, topics.Error(), startsErr, starts.Error(), endsErr, ends.Error()); err != nil {
				return fmt.Errorf("describe topic %s: %w", topic, err)
			}
			for number, p := range topics[topic].Partitions {
				all[number] = partitionContent{start: starts[topic][number].Offset, end: ends[topic][number].Offset}
				if err := all[number].read(ctx, c, topics[topic].ID, p, isolation); err != nil {
					return fmt.Errorf("a reader does not reach the end %d of %s/%d: %w", all[number].end, topic, number, err)
				}
			}
			return nil
		})
	}, slowRetries())
	return all, err
}

// read is as strict as the simplest client, which reaches the end only by getting a record or a marker
// with the last offset. Its fetches are small, so that many begin in a gap.
func (p *partitionContent) read(ctx context.Context, c *kgo.Client, id [16]byte, at kadm.PartitionDetail, isolation kgo.IsolationLevel) error {
	options, last := kgo.ProcessFetchPartitionOpts{Offset: p.start, Partition: at.Partition, IsolationLevel: isolation, KeepControlRecords: true}, p.start-1
	for decompressor := kgo.DefaultDecompressor(); last < p.end-1; {
		request, wanted := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
		wanted.Partition, wanted.FetchOffset, wanted.PartitionMaxBytes = at.Partition, options.Offset, 2048
		request.MaxWaitMillis, request.MinBytes, request.IsolationLevel = 5000, 1, 1
		request.Topics = []kmsg.FetchRequestTopic{{Topic: at.Topic, TopicID: id, Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}
		response, err := request.RequestWith(ctx, c.Broker(int(at.Leader)))
		if err != nil || len(response.Topics) == 0 {
			return errors.Join(fmt.Errorf("no response for offset %d", options.Offset), err)
		}
		fetched, next := kgo.ProcessFetchPartition(options, &response.Topics[0].Partitions[0], decompressor, nil)
		if next == options.Offset {
			return errors.Join(fmt.Errorf("nothing follows offset %d", last), fetched.Err)
		}
		for _, r := range fetched.Records {
			if last = r.Offset; !r.Attrs.IsControl() {
				p.records = append(p.records, r)
			}
		}
		options.Offset = next
	}
	return nil
}
