package endurance

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/tests/testcluster"
)

const partitions = 3

func (s *site) kafka(more ...kgo.Opt) (*kgo.Client, error) {
	options, err := s.config.KafkaOptions()
	if err != nil {
		return nil, err
	}
	// A relay that is cut closes new connections, which franz-go would take for a wrong TLS setting.
	options = append(options, kgo.AlwaysRetryEOF())
	c, err := kgo.NewClient(append(append(options, more...), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	if err == nil {
		context.AfterFunc(s.t.Context(), c.Close) // Nothing else interrupts an idempotent producer.
	}
	return c, err
}

// valueAt does not compress, so that an hour's records are many times what the disks keep.
func valueAt(partition int32, offset int64) []byte {
	var position [32]byte
	binary.PutVarint(position[:], offset*partitions+int64(partition))
	value := make([]byte, 32<<10)
	_, _ = rand.NewChaCha8(position).Read(value) // It never fails.
	return value
}

// startRecords runs an idempotent producer and a consumer group, both of which outlive the restore.
func (s *site) startRecords() workload {
	s.stela("topic", "create", "records", "-p", fmt.Sprint(partitions))
	c, err := s.kafka(kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("records"))
	s.check(err)
	var rounds int
	var next [partitions]int64
	consume := func(ctx context.Context) error {
		for _, r := range c.PollFetches(ctx).Records() {
			if r.Offset > next[r.Partition] || !bytes.Equal(r.Value, valueAt(r.Partition, r.Offset)) {
				return fmt.Errorf("the group at %v got a wrong record at offset %d of partition %d", next, r.Offset, r.Partition)
			}
			next[r.Partition] = max(next[r.Partition], r.Offset+1)
		}
		return nil
	}
	load := s.every(time.Second/4, &rounds, func(ctx context.Context) error {
		var records []*kgo.Record
		for p := range int32(partitions) {
			records = append(records, &kgo.Record{Topic: "records", Partition: p, Value: valueAt(p, int64(rounds))})
		}
		err := c.ProduceSync(ctx, records...).FirstErr()
		ctx, cancel := context.WithTimeout(ctx, time.Second/10)
		defer cancel()
		return errors.Join(err, consume(ctx))
	})
	return workload{load: load, audit: func() {
		s.eventually("the group", func(ctx context.Context) error {
			if min(next[0], next[1], next[2]) == int64(rounds) {
				return nil
			}
			s.check(consume(ctx))
			return fmt.Errorf("it is at %v, want %d", next, rounds)
		})
		intact, found := 0, 0
		s.replay("records", func(r client.Record) error {
			if found++; bytes.Equal(r.Value, valueAt(r.Partition, r.Offset)) {
				intact++
			}
			return nil
		})
		if s.logf("records: %d acknowledged, %d found, %d intact", rounds*partitions, found, intact); intact != found || found != rounds*partitions {
			s.t.Fail()
		}
	}}
}

// transactions write their number to two partitions. Every third one aborts.
type transactions struct {
	*site

	producer  *kgo.Client
	count     int
	uncertain map[int]bool // the commits that have failed
}

func (s *site) startTransactions() workload {
	s.stela("topic", "create", "pairs", "-p", "2")
	x := &transactions{site: s, uncertain: map[int]bool{}}
	return workload{audit: x.audit, load: s.every(time.Second, &x.count, func(ctx context.Context) error {
		commit := x.count%3 != 0
		if err := x.write(ctx, x.count, commit); err != nil && commit {
			x.uncertain[x.count] = true
		}
		return ctx.Err()
	})}
}

func (x *transactions) write(ctx context.Context, n int, commit bool) (err error) {
	if x.producer == nil {
		if x.producer, err = x.kafka(kgo.TransactionalID("pairs"), kgo.DefaultProduceTopic("pairs")); err != nil {
			return err
		}
	}
	if err = x.producer.BeginTransaction(); err == nil {
		value := fmt.Append(nil, n)
		err = x.producer.ProduceSync(ctx, &kgo.Record{Value: value}, &kgo.Record{Partition: 1, Value: value}).FirstErr()
	}
	if err == nil {
		err = x.producer.EndTransaction(ctx, kgo.TransactionEndTry(commit))
	}
	if err != nil {
		x.producer.Close()
		x.producer = nil
	}
	return err
}

func (x *transactions) audit() {
	ctx, cancel := context.WithTimeout(x.t.Context(), patience)
	defer cancel()
	last := -x.count // tells the reader where to stop
	x.check(testcluster.Poll(ctx, func(ctx context.Context) error { return x.write(ctx, last, true) }))
	c, err := x.kafka(kgo.ConsumeTopics("pairs"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	x.check(err)
	defer c.Close()
	found := [2]map[int]int{{}, {}}
	for found[0][last] == 0 || found[1][last] == 0 {
		for _, r := range c.PollFetches(ctx).Records() {
			n, err := strconv.Atoi(string(r.Value))
			x.check(err)
			found[r.Partition][n]++
		}
		x.check(ctx.Err())
	}
	for n := range x.count {
		if got, want := found[0][n], min(n%3, 1); got != found[1][n] || got > want || got < want && !x.uncertain[n] {
			x.t.Fatalf("transaction %d has %d and %d records, want %d of each", n, got, found[1][n], want)
		}
	}
	if x.logf("transactions: %d, of which %d failed", x.count, len(x.uncertain)); len(x.uncertain) > x.count/10 {
		x.t.Fail()
	}
}
