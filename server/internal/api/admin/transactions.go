package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/coordination/transaction"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// maxTransactionsBytes is the size after which a response takes no further transaction.
const maxTransactionsBytes = 1 << 20

// A Transaction is a transaction that has not ended in all its partitions.
type Transaction struct {
	ID, State  string
	Producer   int64
	Started    time.Time
	Timeout    time.Duration
	Partitions []TransactionPartition // sorted by topic and number
}

// A TransactionPartition is a partition of a transaction.
type TransactionPartition struct {
	Span
	// Open is the offset of the transaction's first record, beyond which read_committed consumers
	// cannot read. It is -1 if the transaction does not hold the partition back.
	Open record.Offset
}

// Transactions returns the open transactions, oldest first.
//
//	request:  first transactional id
//	response: any number of (true, id, state, producer, start, timeout, list of partitions); false; more
func (a *Admin) Transactions(ctx context.Context) ([]Transaction, error) {
	shards, err := a.broker.CoordinatorShards()
	if err != nil {
		return nil, err
	}
	var all []Transaction
	for _, shard := range shards {
		for from, more := "", true; more; {
			var w rpc.Writer
			writeTexts(&w, from)
			r, err := a.askCoordinator(ctx, shard, kinds.CallOpenTransactions, w)
			if err != nil {
				return nil, err
			}
			for r.Bool() {
				t, err := a.readTransaction(r)
				if err != nil {
					return nil, err
				}
				all, from = append(all, t), t.ID+"\x00"
			}
			if more = r.Bool(); r.Invalid {
				return nil, errMalformed
			}
		}
	}
	slices.SortFunc(all, func(a, b Transaction) int { return cmp.Or(a.Started.Compare(b.Started), cmp.Compare(a.ID, b.ID)) })
	return all, nil
}

func (a *Admin) readTransaction(r *rpc.Reader) (Transaction, error) {
	t := Transaction{ID: readText(r), State: readText(r), Producer: r.Int(), Started: time.UnixMilli(r.Int()), Timeout: r.Timeout()}
	for range r.Count() {
		p, span, err := a.span(record.Partition(r.Int()))
		if err != nil {
			return t, err
		}
		if p != nil {
			open, _ := p.OpenTransaction(t.Producer)
			t.Partitions = append(t.Partitions, TransactionPartition{span, open})
		}
	}
	slices.SortFunc(t.Partitions, func(a, b TransactionPartition) int { return compareSpans(a.Span, b.Span) })
	return t, nil
}

func handleTransactions(_ context.Context, shard broker.CoordinatorShard, r *rpc.Reader, w *rpc.Writer) error {
	from := readText(r)
	listed, err := shard.Transactions()
	if err = cmp.Or(checkMessage(r), err); err != nil {
		return err
	}
	more := false
	for _, t := range listed {
		if t.ID < from || t.Phase == transaction.Empty || t.Phase >= transaction.CompleteCommit {
			continue
		}
		if more = len(*w) >= maxTransactionsBytes; more {
			break
		}
		w.Bool(true)
		writeTexts(w, t.ID, t.Phase.String())
		w.Int(t.Producer.ID)
		w.Int(t.Started)
		w.Int(t.Timeout.Milliseconds())
		w.Int(int64(len(t.Partitions)))
		for _, id := range t.Partitions {
			w.Int(int64(id))
		}
	}
	w.Bool(false)
	w.Bool(more)
	return nil
}
