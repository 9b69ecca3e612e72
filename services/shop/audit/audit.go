// Package audit checks the shop's invariants against the log and the payment provider's ledger.
//
// It reads no service database and shares only the event contracts with the services, so a bug in
// one of their folds or decisions cannot hide itself here.
//
// A running shop has no instant at which all partitions and the ledger can be read together. Run
// therefore takes the log's end offsets, reads the ledger, and takes the end offsets again. An
// event before the first offsets has its cause before the second ones and its payment in the
// ledger, and a ledger entry has its request before the second ones. Events between the two are
// late: they count as evidence, but their own causes and payments may be out of sight.
//
// This package is part of Stela's implementation, and its API may change in any release.
package audit

import (
	"context"
	"fmt"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
)

// A Log is a cluster, such as a *client.Client, or the files of a stopped node.
type Log interface {
	EndOffsets(ctx context.Context, topics ...string) (client.Offsets, error)
	Replay(ctx context.Context, request client.ReplayRequest) error
}

// A Ledger has the provider's entries by order id.
type Ledger map[string]Entry

// An Entry says what the provider did for an order, in the minor units of ISO 4217.
type Entry struct {
	Currency      string `json:"currency"`
	ChargedMinor  int64  `json:"chargedMinor"`
	RefundedMinor int64  `json:"refundedMinor"`
	// The times are zero if the provider has not moved that money, or has not noted when.
	ChargedAt  time.Time `json:"chargedAt,omitzero"`
	RefundedAt time.Time `json:"refundedAt,omitzero"`
}

// A Request says what to audit.
type Request struct {
	Log Log
	// Ledger reads the provider's current ledger. Run calls it once.
	Ledger func(context.Context) (Ledger, error)
	// Restores are the times that the log has lost. The ledger has not lost them, so its charges and
	// refunds of those times need no request in the log.
	Restores []client.Restore
	// StuckAfter is how long an order may wait for a step. With 0, every order must have ended.
	StuckAfter time.Duration
	// Now is the time up to which orders have waited. It defaults to the time of the newest event,
	// which suits a log that has stopped.
	Now time.Time
	// Progress, if set, is called while the log is read.
	Progress func(client.Progress)
}

// An auditor is the state of one Run.
type auditor struct {
	Request
	report Report
	ledger Ledger
	newest time.Time

	orders     map[string]order
	warehouses map[string]*warehouse
	facts      []*fact
	byID       map[topicKey]*fact
	starts     map[topicKey]*fact // by the key of a call or a timer
	partitions map[topicKey]int32 // by stream
	erased     map[topicKey]bool  // by stream
}

// A topicKey is a stream's name or an event's id, which are unique only within a topic.
type topicKey struct{ topic, key string }

// Run audits the shop. Violations are part of the report; an error means that the log or the
// ledger could not be read.
func Run(ctx context.Context, request Request) (*Report, error) {
	a := &auditor{
		Request: request, report: newReport(), orders: map[string]order{}, warehouses: map[string]*warehouse{},
		byID: map[topicKey]*fact{}, starts: map[topicKey]*fact{}, partitions: map[topicKey]int32{}, erased: map[topicKey]bool{},
	}
	a.report.Restores = request.Restores
	if err := a.read(ctx); err != nil {
		return nil, err
	}
	if a.Now.IsZero() {
		a.Now = a.newest
	}
	for _, f := range a.facts {
		a.checkCause(f)
	}
	a.dropRefused()
	for id, o := range a.orders {
		outcome := a.checkEnd(o)
		a.report.Orders[id] = outcome
		a.report.Outcomes[outcome]++
		if o.has(idTaken) { // The submission that lost this id is an order too.
			a.report.Outcomes[Rejected]++
		}
		a.checkAmounts(o)
		a.checkPayment(id, o, outcome)
		a.checkItems(o)
	}
	a.checkLedger()
	a.listLostPayments()
	a.reportStock()
	a.report.finish()
	return &a.report, nil
}

func (a *auditor) read(ctx context.Context) error {
	var topics []string
	for _, topic := range event.Topics() {
		topics = append(topics, topic.Name)
	}
	first, err := a.Log.EndOffsets(ctx, topics...)
	if err != nil {
		return err
	}
	if a.ledger, err = a.Ledger(ctx); err != nil {
		return fmt.Errorf("read the ledger: %w", err)
	}
	second, err := a.Log.EndOffsets(ctx, topics...)
	if err != nil {
		return err
	}
	a.report.Offsets = first.String()
	return a.Log.Replay(ctx, client.ReplayRequest{To: second, Progress: a.Progress, Visit: func(r client.Record) error {
		a.visit(&r, r.Offset >= first.Offset(r.Topic, r.Partition))
		return nil
	}})
}
