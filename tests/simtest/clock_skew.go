package simtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/sleep"
)

const (
	// smallSkew bounds how far a clock is off. Two clocks differ by less than a second, which nodes
	// take for a measurement error and do not correct.
	smallSkew = 490 * time.Millisecond
	// clockSteps is how often all clocks are set, and stepPause the time in between.
	clockSteps = 4
	stepPause  = 11 * time.Second
)

// skewClocks sets all clocks back and forth by small amounts and restarts a node, while a client
// commits offsets in transactions. The group must have the offset of each committed transaction.
func skewClocks(c *Cluster, random *rand.Rand) (string, error) {
	ctx, stop := context.WithCancel(context.Background())
	var client sync.WaitGroup
	var commits int
	var lost, failed error
	name := fmt.Sprint("copier-", random.Uint32())
	client.Go(func() { commits, lost = c.NewWorkload(nil, 0).commitOffsets(ctx, name) }) // ends with ctx
	restartAt := random.IntN(clockSteps)
	for step := range clockSteps {
		for _, m := range c.machines {
			m.clockSkew.Store(random.Int64N(2*int64(smallSkew)) - int64(smallSkew))
		}
		time.Sleep(stepPause)
		if step == restartAt {
			_, failed = restartOne(c, random)
		}
	}
	stop()
	client.Wait()
	if commits == 0 && lost == nil {
		lost = errors.New("no transaction was committed")
	}
	return fmt.Sprintf("all clocks were set %d times during %d transactions", clockSteps, commits), errors.Join(lost, failed)
}

// commitOffsets commits ascending offsets, each in a transaction of its own, until ctx ends or one
// is lost. The name is that of the group and the transactional id.
func (w *Workload) commitOffsets(ctx context.Context, name string) (commits int, lost error) {
	client, err := kgo.NewClient(w.options()...)
	if err != nil {
		return 0, err
	}
	defer client.Close()
	t := &transactor{w: w, client: client, id: name, producer: -1}
	for offset := int64(1); sleep.For(ctx, 100*time.Millisecond) == nil; offset++ {
		if t.producer < 0 && t.start(ctx) != nil {
			continue
		}
		if t.addOffset(ctx, offset) != nil || t.end(ctx, true) != nil {
			t.producer = -1
			continue
		}
		commits++
		if got, err := t.stableOffset(ctx); err == nil && got != offset {
			return commits, fmt.Errorf("LOST: a transaction committed offset %d, and the group has %d", offset, got)
		}
	}
	return commits, nil
}

// addOffset commits an offset in the transaction, for the group that has the name of its id.
func (t *transactor) addOffset(ctx context.Context, offset int64) error {
	add := kmsg.NewPtrAddOffsetsToTxnRequest()
	add.TransactionalID, add.Group, add.ProducerID, add.ProducerEpoch = t.id, t.id, t.producer, t.epoch
	if _, err := t.request(ctx, add, func(out kmsg.Response) int16 { return out.(*kmsg.AddOffsetsToTxnResponse).ErrorCode }); err != nil {
		return err
	}
	in := kmsg.NewPtrTxnOffsetCommitRequest()
	in.TransactionalID, in.Group, in.ProducerID, in.ProducerEpoch = t.id, t.id, t.producer, t.epoch
	in.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: workTopic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset}}}}
	_, err := t.request(ctx, in, func(out kmsg.Response) int16 {
		return out.(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
	})
	return err
}

// stableOffset returns the group's offset once no transaction has a pending one.
func (t *transactor) stableOffset(ctx context.Context) (offset int64, err error) {
	in := kmsg.NewPtrOffsetFetchRequest()
	in.Group, in.RequireStable = t.id, true
	in.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: workTopic, Partitions: []int32{0}}}
	_, err = t.request(ctx, in, func(response kmsg.Response) int16 {
		out := response.(*kmsg.OffsetFetchResponse)
		if out.ErrorCode != 0 || len(out.Topics) == 0 {
			return kerr.CoordinatorNotAvailable.Code
		}
		offset = out.Topics[0].Partitions[0].Offset
		return out.Topics[0].Partitions[0].ErrorCode
	})
	return offset, err
}
