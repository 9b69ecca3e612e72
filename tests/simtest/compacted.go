package simtest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	compactedTopic = "compacted"
	compactedKeys  = 12
	// sequenceHeader holds the number of an update, also when it deletes the key.
	sequenceHeader = "n"
)

// compactedConfigs has the topic compacted within seconds, and tombstones removed within minutes.
func compactedConfigs() map[string]*string {
	configs := map[string]*string{}
	for name, value := range map[string]string{"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0.1", "delete.retention.ms": "120000"} {
		configs[name] = &value
	}
	return configs
}

// A KeyUpdate is a record of the compacted topic.
type KeyUpdate struct {
	Sequence int
	Deleted  bool // it is a tombstone
}

// update changes and deletes random keys.
func (w *Workload) update(ctx context.Context) {
	client, err := kgo.NewClient(w.options(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.DefaultProduceTopic(compactedTopic))...)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	defer client.Close()
	random := w.random()
	for sequence := 0; ctx.Err() == nil; sequence++ {
		number := random.IntN(compactedKeys)
		key, update := fmt.Sprint("k", number), KeyUpdate{Sequence: sequence, Deleted: random.IntN(5) == 0}
		r := &kgo.Record{
			Partition: int32(number % workPartitions), Key: []byte(key), Value: make([]byte, 1+random.IntN(300)),
			Headers: []kgo.RecordHeader{{Key: sequenceHeader, Value: fmt.Append(nil, sequence)}},
		}
		if update.Deleted {
			r.Value = nil
		}
		w.history.Updating(key, update)
		client.Produce(ctx, r, func(_ *kgo.Record, err error) {
			if err == nil {
				w.history.Updated(key, update)
			}
		})
		if w.idle(ctx, random, 200*time.Millisecond) != nil {
			break
		}
	}
}

// readCompacted reads what is left of the compacted topic.
func (w *Workload) readCompacted(ctx context.Context, final *Final) error {
	offsets := map[int32]kgo.Offset{}
	for i := range int32(workPartitions) {
		offsets[i] = kgo.NewOffset().At(0)
	}
	client, err := kgo.NewClient(w.options(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{compactedTopic: offsets}))...)
	if err != nil {
		return err
	}
	defer client.Close()
	ends, err := w.listEnds(ctx, kadm.NewClient(client), compactedTopic)
	if err != nil {
		return err
	}
	left := map[int32]int64{} // the last record of a partition is always there
	ends.Each(func(o kadm.ListedOffset) {
		if o.Offset > 0 {
			left[o.Partition] = o.Offset - 1
		}
	})
	for len(left) > 0 {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return fmt.Errorf("read the compacted topic: not at the end of %d partitions: %w", len(left), ctx.Err())
		}
		fetches.EachRecord(func(r *kgo.Record) {
			update := KeyUpdate{Sequence: -1, Deleted: r.Value == nil}
			for _, h := range r.Headers {
				_, _ = fmt.Sscan(string(h.Value), &update.Sequence)
			}
			final.Keys[string(r.Key)] = append(final.Keys[string(r.Key)], update)
			if last, ok := left[r.Partition]; ok && r.Offset >= last {
				delete(left, r.Partition)
			}
		})
	}
	return nil
}

// listEnds returns where the partitions of a topic end. A leader may be elected at any time.
func (w *Workload) listEnds(ctx context.Context, admin *kadm.Client, topic string) (kadm.ListedOffsets, error) {
	for {
		ends, err := admin.ListEndOffsets(ctx, topic)
		if err == nil {
			err = ends.Error()
		}
		if err == nil {
			return ends, nil
		}
		select {
		case <-ctx.Done():
			return nil, errors.Join(fmt.Errorf("list end offsets: %w", err), ctx.Err())
		case <-time.After(listRetryInterval):
		}
	}
}

// keyHistory is what a client knows of a key in the compacted topic.
type keyHistory struct {
	acked   *KeyUpdate // the newest one
	updates map[int]KeyUpdate
}

// Updating records that an update of a key is about to be sent.
func (h *History) Updating(key string, update KeyUpdate) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.keys[key] == nil {
		h.keys[key] = &keyHistory{updates: map[int]KeyUpdate{}}
	}
	h.keys[key].updates[update.Sequence] = update
}

// Updated records that an update of a key was acknowledged.
func (h *History) Updated(key string, update KeyUpdate) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.acks++
	if k := h.keys[key]; k.acked == nil || k.acked.Sequence < update.Sequence {
		k.acked = &update
	}
}

// checkKeys checks that the newest acknowledged value of each key is there, unless a newer one is, and that no deleted value
// has returned. The caller holds h.mu.
func (h *History) checkKeys(final map[string][]KeyUpdate) {
	for key, k := range h.keys {
		last := -1
		for _, update := range final[key] {
			if sent, ok := k.updates[update.Sequence]; !ok || sent != update {
				h.violate("key %s has an update %+v that was not sent", key, update)
			}
			if update.Sequence <= last {
				h.violate("key %s: update %d after %d", key, update.Sequence, last)
			}
			last = update.Sequence
		}
		switch {
		case k.acked == nil || last >= k.acked.Sequence:
		case last >= 0:
			h.violate("LOST: key %s has update %d, and %d was acknowledged", key, last, k.acked.Sequence)
		case !k.acked.Deleted && !k.deletedAfter(k.acked.Sequence):
			h.violate("LOST: key %s is gone, and update %d was acknowledged", key, k.acked.Sequence)
		}
	}
}

// deletedAfter reports whether a newer update, of which the outcome is unknown, deleted the key.
func (k *keyHistory) deletedAfter(sequence int) bool {
	for _, update := range k.updates {
		if update.Deleted && update.Sequence > sequence {
			return true
		}
	}
	return false
}
