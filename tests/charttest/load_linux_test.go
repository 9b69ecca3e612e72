package charttest

import (
	"context"
	"crypto/tls"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/tests/testcluster"
)

const partitions = 6

// A load is an outside client. It writes records whose values are the offsets that they must get.
type load struct {
	options      []kgo.Opt
	acknowledged [partitions]atomic.Int64
	stop         func()
}

func startLoad(t *testing.T, login *tls.Config) *load {
	t.Helper()
	l := &load{options: []kgo.Opt{
		kgo.SeedBrokers("stela-0.outside.test:9094", "stela-1.outside.test:9094", "stela-2.outside.test:9094"), kgo.DialTLSConfig(login),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(time.Second), kgo.UnknownTopicRetries(-1),
		kgo.ProduceRequestTimeout(3 * time.Second), kgo.RequestTimeoutOverhead(3 * time.Second),
	}}
	producer, err := kgo.NewClient(l.options...)
	check(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	writing.Go(func() {
		for i := 0; sleep.For(ctx, 2*time.Millisecond) == nil; i++ {
			record := &kgo.Record{Topic: "load", Partition: int32(i % partitions), Value: []byte(strconv.Itoa(i / partitions))}
			producer.Produce(ctx, record, func(r *kgo.Record, err error) {
				if err == nil {
					l.acknowledged[r.Partition].Add(1)
				} else if ctx.Err() == nil {
					t.Errorf("produce: %v", err)
					cancel()
				}
			})
		}
	})
	l.stop = sync.OnceFunc(func() {
		cancel()
		writing.Wait()
		producer.Close()
	})
	t.Cleanup(l.stop)
	return l
}

// advances waits until every partition has acknowledged more records.
func (l *load) advances(t *testing.T) {
	t.Helper()
	for i := range l.acknowledged {
		before := l.acknowledged[i].Load()
		testcluster.Eventually(t, "write", func(context.Context) error {
			return equal(fmt.Sprint("progress of partition ", i), l.acknowledged[i].Load() > before, true)
		})
	}
}

// verify reads every acknowledged record, once and in order, and returns their number.
func (l *load) verify(t *testing.T) (total int64) {
	t.Helper()
	consumer, err := kgo.NewClient(append([]kgo.Opt{kgo.ConsumeTopics("load")}, l.options...)...)
	check(t, err)
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(t.Context(), testcluster.Timeout)
	defer cancel()
	var read [partitions]int64
	for i := range read {
		want := l.acknowledged[i].Load()
		for total += want; read[i] < want; {
			if ctx.Err() != nil {
				t.Fatalf("partition %d has %d of %d records", i, read[i], want)
			}
			consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				check(t, equal("record", string(r.Value), strconv.FormatInt(read[r.Partition], 10)))
				read[r.Partition]++
			})
		}
	}
	return total
}

func equal[T comparable](what string, got, want T) error {
	if got != want {
		return fmt.Errorf("%s is %v, want %v", what, got, want)
	}
	return nil
}
