package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/coordination/transaction"
)

// AddOffsetsToTxn (key 25), versions 0 to 4.
//
// Behaviour: adds a group to the producer's transaction, which can then commit offsets for it.
//
// Versions: 3 is flexible; 4 only adds an error code.

func addOffsetsToTxn(r *request, in *kmsg.AddOffsetsToTxnRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.AddOffsetsToTxnResponse)
	coordinator, err := r.coordinatorOf(in.TransactionalID)
	if err == nil {
		_, err = coordinator.Add(r.ctx, in.TransactionalID, transaction.Producer{ID: in.ProducerID, Epoch: in.ProducerEpoch},
			transaction.Members{Groups: []string{in.Group}})
	}
	out.ErrorCode = r.transactionCode(err, in.Version >= producerFencedVersion)
	return out
}
