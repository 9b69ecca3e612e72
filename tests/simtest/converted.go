package simtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/sleep"
)

const (
	// convertWithin limits a conversion, including the faults that delay it.
	convertWithin = time.Hour
	// The records are large enough for a partition to be indexed in several entries.
	convertedRecords     = 100
	convertedRecordBytes = 12 << 10
)

// A convertedTopic is an ordinary topic that becomes an event store while a producer writes to it.
type convertedTopic struct {
	name string

	mu     sync.Mutex          // guards the fields below while the producer runs
	acked  map[string][]string // the event ids of the acknowledged records, by stream
	unsure int                 // records that failed, and may be stored all the same
}

// writeAndConvert creates the topic, writes to it for about half a minute, and converts it meanwhile.
func (t *convertedTopic) writeAndConvert(ctx context.Context, w *Workload, random *rand.Rand) error {
	client, err := kgo.NewClient(w.options(kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, convertWithin)
	defer cancel()
	admin := kadm.NewClient(client)
	err = retry(ctx, func() error {
		_, err := admin.CreateTopic(ctx, 2, -1, nil, t.name)
		if errors.Is(err, kerr.TopicAlreadyExists) {
			return nil
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("create topic %s: %w", t.name, err)
	}
	t.acked = map[string][]string{}
	converted, convertAt := make(chan error, 1), random.IntN(convertedRecords)
	for i := range convertedRecords {
		if i == convertAt {
			go func() { // ends with ctx
				converted <- retry(ctx, func() error { return setConfig(ctx, admin, t.name, "eventstore.enable", "true") })
			}()
		}
		key := fmt.Append(nil, "s", random.IntN(streamCount))
		client.Produce(ctx, &kgo.Record{Topic: t.name, Key: key, Value: make([]byte, convertedRecordBytes)}, t.noteOutcome)
		sleepRandom(random, 600*time.Millisecond)
	}
	if err := errors.Join(client.Flush(ctx), <-converted); err != nil {
		return fmt.Errorf("write to topic %s and convert it: %w", t.name, err)
	}
	if w.tierConfigs == nil {
		return nil
	}
	return retry(ctx, func() error { // A topic that is tiered already cannot be converted.
		return errors.Join(setConfig(ctx, admin, t.name, "remote.storage.enable", "true"), setConfig(ctx, admin, t.name, "local.retention.bytes", "100000"))
	})
}

func setConfig(ctx context.Context, admin *kadm.Client, topic, name, value string) error {
	responses, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: name, Value: &value}}, topic)
	if err != nil {
		return err
	}
	response, err := responses.On(topic, nil)
	return cmp.Or(err, response.Err)
}

// noteOutcome relies on the id that a record gets if it is not a CloudEvent.
func (t *convertedTopic) noteOutcome(r *kgo.Record, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err != nil {
		t.unsure++
		return
	}
	t.acked[string(r.Key)] = append(t.acked[string(r.Key)], fmt.Sprintf("%s/%d/%d", r.Topic, r.Partition, r.Offset))
}

// check returns an error unless every acknowledged record is in its stream, once and in order. A gap
// in the versions makes readStreams return an event twice.
func (t *convertedTopic) check(ctx context.Context, w *Workload) error {
	streams := map[string][]string{}
	if err := w.readStreams(ctx, t.name, streams); err != nil {
		return fmt.Errorf("topic %s: %w", t.name, err)
	}
	others := 0
	for stream, want := range t.acked {
		got := slices.DeleteFunc(slices.Clone(streams[stream]), func(id string) bool { return !slices.Contains(want, id) })
		if !slices.Equal(got, want) {
			return fmt.Errorf("LOST: stream %s has the events %v, and %v were acknowledged", stream, streams[stream], want)
		}
		others += len(streams[stream]) - len(got)
	}
	if others > t.unsure {
		return fmt.Errorf("topic %s has %d events that were not acknowledged, and %d records failed", t.name, others, t.unsure)
	}
	return nil
}

// retry calls do until it succeeds or ctx ends, and returns its last error.
func retry(ctx context.Context, do func() error) error {
	for {
		if err := do(); err == nil || sleep.For(ctx, time.Second) != nil {
			return err
		}
	}
}
