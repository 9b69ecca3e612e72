package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/coordination/transaction"
)

// DescribeTransactions (key 65), version 0.
//
// Behaviour: returns the state of transactional ids that this node coordinates, with the partitions of an ongoing transaction.

func describeTransactions(r *request, in *kmsg.DescribeTransactionsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.DescribeTransactionsResponse)
	first := firstTime[string]()
	for _, id := range in.TransactionalIDs {
		if !first(id) {
			continue
		}
		t := kmsg.NewDescribeTransactionsResponseTransactionState()
		t.TransactionalID, t.StartTimestamp, t.Topics = id, -1, []kmsg.DescribeTransactionsResponseTransactionStateTopic{}
		state, err := transactionState(r, id)
		if t.ErrorCode = r.transactionCode(err, true); err == nil {
			t.State, t.TimeoutMillis, t.ProducerID, t.ProducerEpoch = state.Phase.String(), int32(state.Timeout.Milliseconds()), state.Producer.ID, state.Producer.Epoch
			if state.Started > 0 && state.Phase != transaction.Empty { // an empty state keeps the start of the transaction before it
				t.StartTimestamp = state.Started
			}
			for _, p := range partitionsByTopic(r.broker().View(), state.Partitions) {
				topic := kmsg.NewDescribeTransactionsResponseTransactionStateTopic()
				topic.Topic, topic.Partitions = p.topic.Name, p.partitions
				t.Topics = append(t.Topics, topic)
			}
		}
		out.TransactionStates = append(out.TransactionStates, t)
	}
	return out
}

func transactionState(r *request, id string) (*transaction.State, error) {
	if id == "" {
		return nil, errEmptyTransaction
	}
	coordinator, err := r.broker().Transactions(id)
	if err != nil {
		return nil, err
	}
	return coordinator.Describe(r.ctx, id)
}
