package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/coordination/transaction"
)

// EndTxn (key 26), versions 0 to 5.
//
// Behaviour: commits or aborts the producer's transaction. The response is sent when that is decided for good; the markers are written
// afterwards.
//
// Versions: 3 is flexible; 4 only adds an error code; 5 gives the producer another epoch for its next transaction (KIP-890).

func endTxn(r *request, in *kmsg.EndTxnRequest) kmsg.Response {
	const renewsEpoch = 5
	out := in.ResponseKind().(*kmsg.EndTxnResponse)
	out.ProducerID, out.ProducerEpoch = -1, -1
	coordinator, err := r.coordinatorOf(in.TransactionalID)
	if err == nil {
		var next transaction.Producer
		next, err = coordinator.End(r.ctx, in.TransactionalID, transaction.Producer{ID: in.ProducerID, Epoch: in.ProducerEpoch}, in.Commit, in.Version >= renewsEpoch)
		out.ProducerID, out.ProducerEpoch = next.ID, next.Epoch
	}
	out.ErrorCode = r.transactionCode(err, in.Version >= producerFencedVersion)
	return out
}
