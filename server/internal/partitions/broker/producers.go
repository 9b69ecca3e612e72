package broker

import (
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/producers"
)

// errLostSequence tells a producer that all its batches in a partition were in a lost history. Any other
// unknown producer may start at any sequence number, because its state has merely expired.
var errLostSequence = fmt.Errorf("%w: %w", history.ErrLost, apierr.ErrOutOfOrderSequence)

// hasLostProducer reports whether a lost history is why a partition does not know a producer. Once
// everything from before the fork has had time to expire, a missing state is no sign of a loss.
func (b *Broker) hasLostProducer(id int64) bool {
	view := b.View()
	return view.Lineage().IsEarlierProducer(id) &&
		(view.IsRetentionPaused() || view.Lineage().ForkedAfter(time.Now().Add(-b.producerExpiry())))
}

// An ActiveProducer is an idempotent producer that a partition knows.
type ActiveProducer struct {
	ID               int64
	Epoch            int16
	LastSequence     int32         // -1 when it has written nothing in its epoch
	LastTimestamp    int64         // of its newest entry, ms since 1970
	TransactionStart record.Offset // of its open transaction, -1 without one
}

// Producers returns the producers that a partition knows here. As in Kafka, any replica answers: the search for hanging transactions on a
// broker asks it about every partition that it has.
func (b *Broker) Producers(partition *Partition) ([]ActiveProducer, error) {
	p := partition.state
	if _, _, err := p.offsets(); err != nil {
		return nil, err
	}
	var all []ActiveProducer
	rows, scanError := b.config.Index.Scan(p.shard.id, producers.AppendPartition(nil, p.id))
	for key, value := range rows {
		k, ok := producers.ParseKey(key)
		state, err := producers.ParseState(value)
		if err != nil || !ok {
			return nil, fmt.Errorf("producer of partition %d: %w: %w", p.id, apierr.ErrStorage, err)
		}
		producer := ActiveProducer{ID: k.ID, Epoch: state.Epoch(), LastSequence: state.LastSequence(), LastTimestamp: state.Time, TransactionStart: -1}
		if state.Transaction.Number != 0 {
			producer.TransactionStart = state.Transaction.First
		}
		all = append(all, producer)
	}
	if err := scanError(); err != nil {
		return nil, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
	}
	return all, nil
}
