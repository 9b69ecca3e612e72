package kafka

import (
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/coordination/transaction"
)

// ListTransactions (key 66), versions 0 to 2.
//
// Behaviour: returns the transactional ids that this node coordinates, as far as they pass all filters.
//
// Versions: 1 can filter by how long a transaction has been running, 2 by a regular expression for the id.

func listTransactions(r *request, in *kmsg.ListTransactionsRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.ListTransactionsResponse)
	out.UnknownStateFilters, out.TransactionStates = []string{}, []kmsg.ListTransactionsResponseTransactionState{}
	for _, name := range in.StateFilters {
		if !transaction.IsPhase(name) {
			out.UnknownStateFilters = append(out.UnknownStateFilters, name)
		}
	}
	var pattern *regexp.Regexp
	if text := stringOrEmpty(in.TransactionalIDPattern); text != "" {
		var err error
		if pattern, err = group.CompileExpression(text); err != nil {
			out.ErrorCode = r.code(err)
			return out
		}
	}
	listed, err := r.broker().ListTransactions()
	if err != nil {
		out.ErrorCode = r.code(err)
		return out
	}
	now := r.broker().Now().UnixMilli()
	for _, t := range listed {
		if r.ctx.Err() != nil {
			return nil
		}
		running := t.Phase != transaction.Empty && t.Phase < transaction.CompleteCommit
		switch {
		case len(in.StateFilters) > 0 && !slices.Contains(in.StateFilters, t.Phase.String()):
		case len(in.ProducerIDFilters) > 0 && !slices.Contains(in.ProducerIDFilters, t.Producer.ID):
		case in.DurationFilterMillis >= 0 && (!running || now-t.Started <= in.DurationFilterMillis):
		case pattern != nil && !pattern.MatchString(t.ID):
		default:
			if !r.reserveResponse(structBytes + len(t.ID)) {
				return nil
			}
			listed := kmsg.NewListTransactionsResponseTransactionState()
			listed.TransactionalID, listed.ProducerID, listed.TransactionState = t.ID, t.Producer.ID, t.Phase.String()
			out.TransactionStates = append(out.TransactionStates, listed)
		}
	}
	return out
}
