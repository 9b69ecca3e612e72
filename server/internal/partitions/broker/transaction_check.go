package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/coordination/transaction"
	"github.com/stela-db/stela/server/internal/partitions/producers"
)

// A transaction begins in a partition with its first batch there. A batch that arrives late, when the coordinator has ended the transaction
// already, would begin one that nobody ends, and consumers of committed records would wait for ever. So the leader asks the coordinator
// before it accepts a first batch (KIP-890). The coordinator may end the transaction after it has answered, but then its marker comes to
// the same sequencer, and whatever arrives after that has to be verified again.

// A verifiedProducer may begin a transaction in a partition.
type verifiedProducer struct {
	epoch       int16
	generation  uint64 // of the sequencer: another leader may have written the marker
	transaction uint64 // 0 until the coordinator has answered
	ended       uint64 // the newest transaction whose marker came since the question
	// firstSequence is the highest sequence number that the transaction's first batch may have if
	// the partition does not know the producer: the lowest one that has arrived. A later batch that
	// overtook it would make its retry fail (KAFKA-14920).
	firstSequence int32
}

// begins returns the number of the transaction that the producer may begin, 0 for none.
func (v *verifiedProducer) begins(epoch int16, generation uint64) uint64 {
	if v == nil || v.epoch != epoch || v.generation != generation || v.transaction <= v.ended {
		return 0
	}
	return v.transaction
}

// verifyTimeout bounds how long a producer waits for the coordinator.
const verifyTimeout = 5 * time.Second

// verifyTransactions asks the coordinator about the batches that are the first of their transaction in their partition. It returns those
// that may be written, and refuses the others.
func (b *Broker) verifyTransactions(batches []ProduceBatch) []ProduceBatch {
	type pending struct {
		state    *partitionState
		producer *verifiedProducer
	}
	var asked []pending
	var members transaction.Members
	first := &batches[0]
	if first.Batch.ProducerID() < 0 {
		return batches // which are refused for that
	}
	producer := transaction.Producer{ID: first.Batch.ProducerID(), Epoch: first.Batch.ProducerEpoch()}
	for i := range batches {
		batch := &batches[i]
		if batch.Partition.topic.Options.EventStore { // it is refused
			continue
		}
		if same := (transaction.Producer{ID: batch.Batch.ProducerID(), Epoch: batch.Batch.ProducerEpoch()}); same != producer {
			continue // of another producer than the request's: the sequencer refuses it
		}
		sequence := batch.Batch.BaseSequence()
		if batch.JoinsTransaction {
			sequence = 0 // Such a producer has a new epoch for each transaction.
		}
		if v := batch.Partition.state.needsVerification(producer, sequence); v != nil {
			asked = append(asked, pending{batch.Partition.state, v})
			members.Partitions = append(members.Partitions, batch.Partition.ID())
		}
	}
	if len(asked) == 0 {
		return batches
	}
	ctx, cancel := context.WithTimeout(context.Background(), b.Stretch(verifyTimeout))
	defer cancel()
	number, err := b.joinTransaction(ctx, first.TransactionalID, producer, members, first.JoinsTransaction)
	if err == nil {
		for _, p := range asked {
			p.state.mu.Lock()
			p.producer.transaction = number // which matters as long as the partition still has it
			p.state.mu.Unlock()
		}
		return batches
	}
	for _, p := range asked {
		p.state.verificationFailed(producer.ID, p.producer, err)
	}
	err = fmt.Errorf("transactional id %s: %w", first.TransactionalID, err)
	accepted := batches[:0]
	for i := range batches {
		refused := false
		for _, p := range asked {
			refused = refused || p.state == batches[i].Partition.state
		}
		if !refused {
			accepted = append(accepted, batches[i])
			continue
		}
		batches[i].Frame.Release()
		batches[i].Receiver.Done(ProduceResult{Err: err, BaseOffset: -1, LogStartOffset: -1, LogAppendTime: -1})
	}
	return accepted
}

// needsVerification returns what to complete when the coordinator has answered, or nil if the producer's transaction is known here.
func (p *partitionState) needsVerification(producer transaction.Producer, sequence int32) *verifiedProducer {
	_, generation, err := p.leadership()
	if err != nil {
		return nil // the sequencer says so
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.load() != nil {
		return nil // likewise
	}
	v := p.verified[producer.ID]
	if v != nil && v.epoch == producer.Epoch {
		sequence = min(sequence, v.firstSequence)
		v.firstSequence = sequence
	}
	switch {
	case v.begins(producer.Epoch, generation) != 0:
		return nil
	case v != nil && v.transaction == 0 && v.epoch == producer.Epoch && v.generation == generation:
		return v // another request is asking
	}
	if p.verified == nil || p.verifiedGeneration != generation { // those of an older one count for nothing
		p.verified, p.verifiedGeneration = map[int64]*verifiedProducer{}, generation
	}
	v = &verifiedProducer{epoch: producer.Epoch, generation: generation, firstSequence: sequence}
	p.verified[producer.ID] = v
	return v
}

// checkTransaction decides whether a batch of an idempotent producer fits its transaction. It returns the number of the one that begins with
// it, 0 if none does. The sequencer calls it.
func (p *partitionState) checkTransaction(batch record.Batch, producer *producers.State, generation uint64) (uint64, error) {
	open := producer.Transaction.Number != 0
	switch {
	case !batch.IsTransactional():
		return 0, fmt.Errorf("producer %d has an open transaction, and this batch does not belong to it: %w", batch.ProducerID(), apierr.ErrInvalidTransaction)
	case open && producer.Epoch() == batch.ProducerEpoch():
		return 0, nil
	case open:
		return 0, fmt.Errorf("the transaction of epoch %d is still open: %w", producer.Epoch(), apierr.ErrConcurrentTransactions)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	v := p.verified[batch.ProducerID()]
	number := v.begins(batch.ProducerEpoch(), generation)
	if number == 0 {
		return 0, fmt.Errorf("not verified: %w", apierr.ErrConcurrentTransactions) // when it comes again, the coordinator is asked
	}
	first := v.firstSequence
	if number == 1 { // The producer id is new, so the partition cannot have forgotten it.
		first = 0
	}
	if producer.Empty() && batch.BaseSequence() > first {
		return 0, fmt.Errorf("sequence %d arrived before %d: %w", batch.BaseSequence(), first, apierr.ErrOutOfOrderSequence)
	}
	return number, nil
}

// verificationFailed forgets v unless it was replaced. If the producer will retry, v stays for its
// firstSequence; it permits nothing until the coordinator has answered.
func (p *partitionState) verificationFailed(producer int64, v *verifiedProducer, cause error) {
	if isRetriableJoin(cause) || errors.Is(cause, apierr.ErrTimedOut) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.verified[producer] == v {
		delete(p.verified, producer)
	}
}

// endVerified notes that a transaction has ended: nothing can begin it any more. Number 0 stands for whichever the producer has.
func (p *partitionState) endVerified(producer int64, number uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	v := p.verified[producer]
	if v == nil {
		return
	}
	if v.ended = max(v.ended, number); number == 0 || v.transaction != 0 && v.transaction <= v.ended {
		delete(p.verified, producer)
	}
}

// checkMarker decides about a marker: it is written if the transaction is open here.
func (sq *sequencer) checkMarker(it *sequencerItem) (bool, error) {
	p, marker := it.state, it.marker
	p.endVerified(marker.ID, marker.Number)
	producer, err := sq.producers.Get(marker.Key)
	if err != nil {
		return false, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
	}
	open := producer.Transaction.Number
	switch {
	case open == 0:
		return false, nil // nothing was written here, or the marker was
	case marker.Number == 0 && producer.Epoch() > marker.Epoch: // from an administrator
		return false, fmt.Errorf("epoch %d, the transaction has %d: %w", marker.Epoch, producer.Epoch(), apierr.ErrInvalidProducerEpoch)
	case marker.Number != 0 && marker.Number != open:
		return false, nil // of an earlier one: it was sent twice
	}
	marker.Number, marker.Offset = open, p.sequencing.endOffset
	p.sequencing.endOffset++
	it.result.BaseOffset = marker.Offset
	producer.Transaction = producers.Transaction{}
	producer.Fence(marker.Epoch)
	producer.ChangedBy = sq.number + 1
	sq.commands = producers.AppendEnd(sq.commands, marker)
	return true, nil
}

func isRetriableJoin(err error) bool {
	return errors.Is(err, apierr.ErrNotCoordinator) || errors.Is(err, apierr.ErrCoordinatorNotAvailable) || errors.Is(err, apierr.ErrConcurrentTransactions) ||
		errors.Is(err, rpc.ErrConnectionLost)
}

// joinTransaction asks the coordinator of a transactional id whether partitions and groups belong to the producer's transaction, or adds them.
// It returns the transaction's number.
func (b *Broker) joinTransaction(ctx context.Context, id string, producer transaction.Producer, members transaction.Members, joins bool) (uint64, error) {
	if id == "" {
		return 0, fmt.Errorf("batch without a transactional id: %w", apierr.ErrInvalidTransaction)
	}
	for backoff := rpc.RetryBackoff; ; backoff *= 2 {
		number, err := b.askCoordinator(ctx, id, producer, members, joins)
		if !isRetriableJoin(err) {
			return number, err
		}
		if sleep.For(ctx, backoff) != nil {
			return 0, err
		}
	}
}
