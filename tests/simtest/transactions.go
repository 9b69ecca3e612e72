package simtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log/record"
)

const (
	transferTopic = "transfers"
	// transactionTimeout is how long a transaction may stay open after its producer has stopped.
	transactionTimeout = time.Minute
	// endedWithin is how soon all transactions have ended after that.
	endedWithin = 5 * time.Minute
)

// A transactor writes the same value to several partitions in each transaction. It sends the requests itself: kgo's transactional producer
// holds mutexes while it waits, and virtual time would stand still.
type transactor struct {
	w        *Workload
	client   *kgo.Client
	id       string
	producer int64
	epoch    int16
	sequence map[int32]int32
	random   *rand.Rand
}

// errStart says that the producer has to be initialized again.
var errStart = errors.New("the producer has to start again")

func (w *Workload) transact(ctx context.Context, id string) {
	client, err := kgo.NewClient(w.options()...)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	defer client.Close()
	t := &transactor{w: w, client: client, id: id, producer: -1, random: w.random()}
	for number := 0; ctx.Err() == nil; number++ {
		if t.producer < 0 && t.start(ctx) != nil {
			return
		}
		value := fmt.Sprint(id, " ", number)
		partitions := t.random.Perm(workPartitions)[:1+t.random.IntN(3)]
		committed, err := t.transfer(ctx, value, partitions)
		if err != nil {
			t.producer = -1
		}
		w.history.Transferred(value, partitions, committed, err != nil)
		if w.idle(ctx, t.random, 600*time.Millisecond) != nil {
			return
		}
	}
}

// request sends a request until it has a final answer. code returns the error code of an answer.
func (t *transactor) request(ctx context.Context, in kmsg.Request, code func(kmsg.Response) int16) (kmsg.Response, error) {
	for {
		limited, cancel := context.WithTimeout(ctx, 10*time.Second)
		out, err := t.client.Request(limited, in)
		cancel()
		if err == nil {
			if err = kerr.ErrorForCode(code(out)); err == nil {
				return out, nil
			}
			again := kerr.IsRetriable(err) || errors.Is(err, kerr.ConcurrentTransactions) || errors.Is(err, kerr.OutOfOrderSequenceNumber)
			if !again {
				return nil, err
			}
		}
		if sleep.For(ctx, 50*time.Millisecond) != nil {
			return nil, err
		}
	}
}

func (t *transactor) start(ctx context.Context) error {
	in := kmsg.NewPtrInitProducerIDRequest()
	in.TransactionalID, in.TransactionTimeoutMillis = &t.id, int32(transactionTimeout.Milliseconds())
	out, err := t.request(ctx, in, func(out kmsg.Response) int16 { return out.(*kmsg.InitProducerIDResponse).ErrorCode })
	if err != nil {
		return err
	}
	started := out.(*kmsg.InitProducerIDResponse)
	t.producer, t.epoch, t.sequence = started.ProducerID, started.ProducerEpoch, map[int32]int32{}
	return nil
}

// transfer writes a value to partitions and ends the transaction. With an error, nobody knows how it will end.
func (t *transactor) transfer(ctx context.Context, value string, partitions []int) (committed bool, err error) {
	commit := t.random.IntN(4) > 0
	for _, p := range partitions {
		if err := t.write(ctx, int32(p), value); err != nil {
			commit = false
			if !errors.Is(err, kerr.TransactionAbortable) {
				return false, errStart
			}
			break
		}
	}
	if t.random.IntN(20) == 0 {
		return false, errStart // and leave the transaction open
	}
	err = t.end(ctx, commit)
	return commit && err == nil, err
}

func (t *transactor) end(ctx context.Context, commit bool) error {
	in := kmsg.NewPtrEndTxnRequest()
	in.TransactionalID, in.ProducerID, in.ProducerEpoch, in.Commit = t.id, t.producer, t.epoch, commit
	out, err := t.request(ctx, in, func(out kmsg.Response) int16 { return out.(*kmsg.EndTxnResponse).ErrorCode })
	if err != nil {
		return err
	}
	ended := out.(*kmsg.EndTxnResponse)
	t.producer, t.epoch, t.sequence = ended.ProducerID, ended.ProducerEpoch, map[int32]int32{}
	return nil
}

func (t *transactor) write(ctx context.Context, partition int32, value string) error {
	b := record.NewBuilder()
	b.ProducerID, b.ProducerEpoch, b.BaseSequence = t.producer, t.epoch, t.sequence[partition]
	b.Add(time.Now().UnixMilli(), nil, []byte(value), nil)
	batch, err := b.AppendBatch(nil, nil)
	if err != nil {
		return err
	}
	batch[22] |= 0x10 // transactional
	record.Batch(batch).SetCRC()
	in := kmsg.NewPtrProduceRequest()
	in.TransactionID, in.Acks, in.TimeoutMillis = &t.id, -1, 5000
	in.Topics = []kmsg.ProduceRequestTopic{{Topic: transferTopic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch}}}}
	_, err = t.request(ctx, in, func(out kmsg.Response) int16 { return out.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode })
	t.sequence[partition]++
	return err
}

// followTransfers reads committed transfers while they are written.
func (w *Workload) followTransfers(ctx context.Context) {
	client, err := kgo.NewClient(w.options(kgo.ConsumePartitions(allPartitions(transferTopic)), kgo.FetchMaxWait(5*time.Second), kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
	if err != nil {
		panic("BUG: " + err.Error())
	}
	defer client.Close()
	for ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { w.history.SawTransfer(int(r.Partition), string(r.Value)) })
	}
}

func allPartitions(topic string) map[string]map[int32]kgo.Offset {
	partitions := map[int32]kgo.Offset{}
	for i := range int32(workPartitions) {
		partitions[i] = kgo.NewOffset().At(0)
	}
	return map[string]map[int32]kgo.Offset{topic: partitions}
}

// readTransfers waits until all transactions have ended, and reads the committed ones.
func (w *Workload) readTransfers(ctx context.Context, final *Final) error {
	client, err := kgo.NewClient(w.options(kgo.ConsumePartitions(allPartitions(transferTopic)), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())...)
	if err != nil {
		return err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	var ends kadm.ListedOffsets
	for deadline := time.Now().Add(endedWithin); ; {
		if ends, err = w.listEnds(ctx, admin, transferTopic); err != nil {
			return err
		}
		stable, err := admin.ListCommittedOffsets(ctx, transferTopic)
		if err == nil && stable.Error() == nil {
			open := false
			stable.Each(func(o kadm.ListedOffset) {
				end, _ := ends.Lookup(transferTopic, o.Partition)
				open = open || o.Offset < end.Offset
			})
			if !open {
				break
			}
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("a transaction is still open %s after its producer has stopped", endedWithin)
		}
		if err := sleep.For(ctx, time.Second); err != nil {
			return err
		}
	}
	final.Transfers, final.transferOffsets = map[string][]int{}, map[transferCopy]record.Offset{}
	left := map[int32]int64{}
	ends.Each(func(o kadm.ListedOffset) {
		if o.Offset > 0 {
			left[o.Partition] = o.Offset - 1
		}
	})
	for len(left) > 0 {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return fmt.Errorf("read the transfers: not at the end of %d partitions: %w", len(left), ctx.Err())
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if last, ok := left[r.Partition]; ok && r.Offset >= last {
				delete(left, r.Partition)
			}
			if !r.Attrs.IsControl() {
				final.Transfers[string(r.Value)] = append(final.Transfers[string(r.Value)], int(r.Partition))
				final.transferOffsets[transferCopy{int(r.Partition), string(r.Value)}] = record.Offset(r.Offset)
			}
		})
	}
	return nil
}

// A transfer is what a client knows of a transaction.
type transfer struct {
	partitions         []int
	committed, unknown bool
}

type transferCopy struct {
	partition int
	value     string
}

// Transferred records how a transaction has ended, or that nobody knows.
func (h *History) Transferred(value string, partitions []int, committed, unknown bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.transfers[value] = transfer{partitions, committed, unknown}
	if committed {
		h.acks++
	}
}

// SawTransfer records a committed value that was read.
func (h *History) SawTransfer(partition int, value string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if at := (transferCopy{partition, value}); h.seenTransfers[at] {
		h.violate("transfer %s was read twice from partition %d", value, partition)
	} else {
		h.seenTransfers[at] = true
	}
}

// checkTransfers checks that each transaction is there completely or not at all. The caller holds h.mu.
func (h *History) checkTransfers(final map[string][]int) {
	for value, t := range h.transfers {
		got := slices.Sorted(slices.Values(final[value]))
		whole := slices.Equal(got, slices.Sorted(slices.Values(t.partitions)))
		switch {
		case t.committed && !whole:
			h.violate("LOST: transaction %s was committed in partitions %v and is in %v", value, t.partitions, got)
		case !t.committed && !t.unknown && len(got) > 0:
			h.violate("transaction %s was aborted and is in partitions %v", value, got)
		case t.unknown && len(got) > 0 && !whole:
			h.violate("transaction %s is in partitions %v of %v", value, got, t.partitions)
		}
	}
	for at := range h.seenTransfers {
		if !slices.Contains(final[at.value], at.partition) {
			h.violate("transfer %s was read from partition %d and is not committed there", at.value, at.partition)
		}
	}
}
