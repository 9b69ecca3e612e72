package kafka

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/coordination/transaction"
)

// InitProducerID (key 22), versions 0 to 5.
//
// Behaviour: returns a new producer id with epoch 0 for an idempotent producer. A transactional producer gets the id and epoch that its
// transactional id has from now on, and others that use it are fenced. Its ongoing transaction is aborted before.
//
// Versions: 2 is flexible; 3 adds the producer's current id and epoch, with which a producer continues after an error; 4 adds the error code
// PRODUCER_FENCED.

func initProducerID(r *request, in *kmsg.InitProducerIDRequest) kmsg.Response {
	const fencedVersion = 4
	out := in.ResponseKind().(*kmsg.InitProducerIDResponse)
	var producer transaction.Producer
	var err error
	if in.TransactionalID == nil {
		producer, err = idempotentProducer(r)
	} else {
		producer, err = transactionalProducer(r, in)
	}
	out.ProducerID, out.ProducerEpoch, out.ErrorCode = producer.ID, producer.Epoch, r.transactionCode(err, in.Version >= fencedVersion)
	return out
}

// coordinatorOf returns the coordinator of a producer's transactions.
func (r *request) coordinatorOf(id string) (*transaction.Coordinator, error) {
	if id == "" {
		return nil, errEmptyTransaction
	}
	return r.broker().Transactions(id)
}

func idempotentProducer(r *request) (transaction.Producer, error) {
	id, epoch, err := r.broker().Metadata().InitProducerID(r.ctx)
	if errors.Is(err, apierr.ErrNotController) || errors.Is(err, apierr.ErrTimedOut) || errors.Is(err, apierr.ErrShuttingDown) {
		err = apierr.ErrCoordinatorLoading // the node could not get a block of ids; Kafka returns the same code, and clients retry
	}
	if err != nil {
		return transaction.NoProducer, err
	}
	return transaction.Producer{ID: id, Epoch: epoch}, nil
}

func transactionalProducer(r *request, in *kmsg.InitProducerIDRequest) (transaction.Producer, error) {
	if *in.TransactionalID == "" || (in.ProducerID < 0) != (in.ProducerEpoch < 0) || min(in.ProducerID, int64(in.ProducerEpoch)) < -1 {
		return transaction.NoProducer, errEmptyTransaction
	}
	coordinator, err := r.broker().Transactions(*in.TransactionalID)
	if err != nil {
		return transaction.NoProducer, err
	}
	timeout := time.Duration(in.TransactionTimeoutMillis) * time.Millisecond
	return coordinator.InitProducer(r.ctx, *in.TransactionalID, transaction.Producer{ID: in.ProducerID, Epoch: in.ProducerEpoch}, timeout)
}
