package shop_test

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/shop"
	"github.com/stela-db/stela/services/shop/api"
	"github.com/stela-db/stela/services/shop/audit"
	"github.com/stela-db/stela/services/shop/inventory"
	"github.com/stela-db/stela/services/shop/payment"
	"github.com/stela-db/stela/services/shop/query"
	"github.com/stela-db/stela/services/state"
)

var (
	firstSeed = flag.Uint64("rules.seed", 1, "first seed of TestRules")
	seedCount = flag.Uint64("rules.seeds", 2, "how many seeds TestRules runs")
)

const ordersPerSeed = 20

// TestRules runs the real decisions and folds of all services on a model of the log: two live instances of each, with
// long delays between deciding and appending, repeated inputs, crashes that lose unsynced writes, deleted databases, a
// provider whose responses get lost, shortages, declined payments, cancellations, and orders from outside. Then it
// audits the log and rebuilds every state.
func TestRules(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+*seedCount; seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			t.Parallel()
			newWorld(t, seed).run()
		})
	}
}

// An instance is one running instance of a service.
type instance struct {
	name       string
	definition framework.Definition
	fs         *vfs.MemFS
	core       *framework.Core
	inputs     client.Offsets // in memory; saved now and then
	draft      *framework.Draft
	done       func() // ends the inputs of the draft
	paused     int
}

type world struct {
	t         *testing.T
	random    *rand.Rand
	log       *memoryLog
	instances []*instance
	provider  map[string]*account
	clock     time.Time
	totals    map[string]int64
	conflicts int
}

// An account is the provider's state of one idempotency key.
type account struct {
	charged, refunded int64
	void              bool
}

func newWorld(t *testing.T, seed uint64) *world {
	random := rand.New(rand.NewPCG(seed, 7))
	w := &world{
		t: t, random: random, log: newMemoryLog(random), provider: map[string]*account{},
		clock: time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC), totals: map[string]int64{},
	}
	for _, name := range shop.Stateful() {
		definition, err := shop.Config{}.Definition(name)
		if err != nil {
			t.Fatal(err)
		}
		if name == event.Payment {
			definition = payment.New(payment.Provider{
				Charge: func(_ context.Context, key string, r payment.Request) (payment.Outcome, error) {
					return provide(w.random, w.provider[key], r), nil
				},
				Void: func(_ context.Context, key string) (payment.Outcome, error) {
					return provide(w.random, w.provider[key], payment.Request{Void: true}), nil
				},
			}, 1).Definition()
		}
		for range 2 {
			i := &instance{name: name, definition: definition, fs: vfs.NewCrashableMem()}
			w.open(i)
			w.instances = append(w.instances, i)
		}
	}
	return w
}

func (w *world) open(i *instance) {
	database, err := state.Open(state.Config{FS: i.fs, Dir: i.name})
	if err != nil {
		w.t.Fatal(err)
	}
	i.core, i.draft, i.done = framework.NewCore(i.definition, database), nil, nil
	tx := database.Begin()
	i.inputs = tx.Inputs()
	tx.Discard()
}

// crash loses unsynced writes, or the whole database.
func (w *world) crash(i *instance) {
	if err := i.core.Database().Close(); err != nil { // of the crashed process
		w.t.Fatal(err)
	}
	if w.random.IntN(8) == 0 {
		i.fs = vfs.NewCrashableMem()
	}
	w.open(i)
}

func (w *world) now() time.Time {
	w.clock = w.clock.Add(time.Millisecond)
	return w.clock
}

func (w *world) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) run() {
	defer func() {
		for _, i := range w.instances {
			w.check(i.core.Database().Close())
		}
	}()
	w.receive("A", ordersPerSeed)
	w.receive("B", ordersPerSeed/2)
	submitted := 0
	for range ordersPerSeed * 400 {
		if submitted < ordersPerSeed && w.random.IntN(60) == 0 {
			w.submit(submitted)
			submitted++
		}
		if submitted > 0 && w.random.IntN(500) == 0 {
			w.cancel(w.random.IntN(submitted))
		}
		i := w.instances[w.random.IntN(len(w.instances))]
		switch x := w.random.IntN(400); {
		case x == 0:
			// The instance continues with the disk as it would be after a crash.
			i.fs = i.fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: w.random.IntN(101), RNG: w.random})
			w.crash(i)
		case x < 8:
			w.check(i.core.SaveCheckpoint(i.inputs, nil))
			w.check(i.core.Database().Sync())
		case x == 8 && i.draft == nil:
			w.rewind(i)
		case x == 9:
			i.paused = w.random.IntN(300)
		case i.paused > 0:
			i.paused--
		default:
			w.step(i)
		}
	}
	for ; submitted < ordersPerSeed; submitted++ {
		w.submit(submitted)
	}
	w.quiesce()
	w.audit()
	w.rebuild()
}

// receive is an operator's command to the warehouse.
func (w *world) receive(sku string, quantity int64) {
	in, err := inventory.New(inventory.DefaultRules()).Opening(map[string]int64{sku: quantity})
	w.check(err)
	for _, i := range w.instances {
		if i.name != event.Inventory {
			continue
		}
		w.catchUp(i)
		draft, err := i.core.Decide(event.DefaultWarehouse, []framework.Input{{StoredEvent: in[0]}}, w.now())
		w.check(err)
		if len(draft.Events) > 0 {
			_, err = w.log.append(event.InventoryEvents, draft.Stream, draft.Expected, draft.Events...)
			w.check(err)
		}
	}
}

func orderID(n int) string { return fmt.Sprintf("o-%03d", n) }

// submit appends a customer's order, through the gateway or from outside.
func (w *world) submit(n int) {
	id := orderID(n)
	if w.random.IntN(6) == 0 {
		cents := int64(1 + w.random.IntN(20000))
		w.totals[id] = cents
		r := client.Record{Topic: event.OrderEvents, Value: fmt.Appendf(nil, `{"orderId":%q,"total":%d.%02d,"status":"CREATED"}`, id, cents/100, cents%100)}
		if w.random.IntN(2) == 0 {
			r.Key = []byte(id)
			r.Partition = w.log.partition(r.Topic, id)
			w.log.streams[r.Topic+"/"+id] = append(w.log.streams[r.Topic+"/"+id], client.Event{ID: "foreign", Type: "record", Data: r.Value})
		}
		w.log.produce(r)
		return
	}
	e := event.OrderSubmitted{OrderID: id, CustomerID: "c", Currency: "EUR", Lines: []event.RequestedLine{{SKU: "A", Quantity: 1 + w.random.Int64N(2)}}}
	w.totals[id] = 1000 * e.Lines[0].Quantity
	if w.random.IntN(2) == 0 {
		e.Lines = append(e.Lines, event.RequestedLine{SKU: "B", Quantity: 1})
		w.totals[id] += 2500
	}
	if w.random.IntN(10) == 0 {
		e.PaymentMethod = "declined"
	}
	if w.random.IntN(15) == 0 {
		e.Lines[0].SKU = "no such thing"
		w.totals[id] = 0
	}
	w.command(id, client.ExpectNone, e)
}

func (w *world) cancel(n int) {
	id := orderID(n)
	if len(w.log.streams[event.OrderCommands+"/"+id]) == 1 {
		w.command(id, 0, event.OrderCancel{OrderID: id})
	}
}

func (w *world) command(id string, expected client.Expected, e event.Event) {
	wire, err := framework.Encode(&event.StoredEvent{
		ID: event.ID(event.Gateway, id, int(expected)), Type: e.EventType(), Source: event.Source(event.Gateway), Stream: id, Time: w.now(), Data: e,
	})
	w.check(err)
	_, err = w.log.append(event.OrderCommands, id, expected, wire)
	w.check(err)
}

// rewind makes an instance read one input partition again from a little earlier.
func (w *world) rewind(i *instance) {
	for topic, offsets := range i.inputs {
		p := w.random.IntN(len(offsets))
		i.inputs.Set(topic, int32(p), max(0, offsets[p]-int64(w.random.IntN(5))))
	}
}

// step does one random action of an instance and reports whether there was one.
func (w *world) step(i *instance) bool {
	if i.draft != nil {
		if w.random.IntN(3) == 0 {
			w.flush(i)
			return true
		}
		w.foldSome(i)
		return true
	}
	switch w.random.IntN(10) {
	case 0, 1, 2:
		return w.foldSome(i)
	case 3:
		return w.call(i)
	default:
		return w.decide(i)
	}
}

func folds(d framework.Definition) []string {
	if len(d.Folds) > 0 {
		return d.Folds
	}
	return []string{d.Topic}
}

// foldSome folds some records of one partition.
func (w *world) foldSome(i *instance) bool {
	topics := folds(i.definition)
	topic := topics[w.random.IntN(len(topics))]
	p := w.random.IntN(len(w.log.topics[topic]))
	tx := i.core.Database().Begin()
	at := tx.Folded().Offset(topic, int32(p))
	tx.Discard()
	remaining := w.log.topics[topic][p][at:]
	if len(remaining) == 0 {
		return false
	}
	w.check(i.core.Fold(remaining[:1+w.random.IntN(min(len(remaining), 4))]))
	return true
}

func (w *world) catchUp(i *instance) {
	tx := i.core.Database().Begin()
	folded := tx.Folded()
	tx.Discard()
	for _, topic := range folds(i.definition) {
		for p, records := range w.log.topics[topic] {
			if remaining := records[folded.Offset(topic, int32(p)):]; len(remaining) > 0 {
				w.check(i.core.Fold(remaining))
			}
		}
	}
}

// decide reads the next inputs of one partition and drafts the decisions on those of one stream. The draft is appended
// in a later step: anything may happen in between.
func (w *world) decide(i *instance) bool {
	if len(i.definition.Inputs) == 0 {
		return false
	}
	topic := i.definition.Inputs[w.random.IntN(len(i.definition.Inputs))]
	p := int32(w.random.IntN(len(w.log.topics[topic])))
	at := i.inputs.Offset(topic, p)
	remaining := w.log.topics[topic][p][at:]
	if len(remaining) == 0 {
		return false
	}
	if w.random.IntN(2) == 0 {
		w.catchUp(i)
	}
	var inputs []framework.Input
	stream, next := "", at
	for n := range min(len(remaining), 1+w.random.IntN(8)) {
		in, err := i.core.Input(&remaining[n])
		w.check(err)
		s := cmp.Or(i.core.Streams(&in)...)
		if s != "" && stream != "" && s != stream {
			break
		}
		next = remaining[n].Offset + 1
		if s != "" {
			stream = s
			inputs = append(inputs, in)
		}
	}
	done := func() { i.inputs.Set(topic, p, next) }
	w.draft(i, stream, inputs, done)
	return true
}

func (w *world) draft(i *instance, stream string, inputs []framework.Input, done func()) {
	if len(inputs) == 0 {
		done()
		return
	}
	draft, err := i.core.Decide(stream, inputs, w.now())
	w.check(err)
	if len(draft.Rejected) > 0 {
		w.t.Fatalf("rejected: %+v", draft.Rejected)
	}
	if len(draft.Events) == 0 {
		done()
		return
	}
	i.draft, i.done = &draft, done
}

// flush appends a draft. After a conflict the inputs are decided on again later.
func (w *world) flush(i *instance) {
	draft, done := i.draft, i.done
	i.draft, i.done = nil, nil
	_, err := w.log.append(i.definition.Topic, draft.Stream, draft.Expected, draft.Events...)
	if _, ok := errors.AsType[*client.ConflictError](err); ok {
		w.conflicts++
		w.foldSome(i)
		return
	}
	w.check(err)
	done()
}

// call makes one pending call, whose response may get lost.
func (w *world) call(i *instance) bool {
	if i.name != event.Payment {
		return false
	}
	if w.random.IntN(2) == 0 {
		w.catchUp(i)
	}
	tx := i.core.Database().Begin()
	intents := i.definition.Calls()[0].Pending(tx, "", 100)
	tx.Discard()
	if len(intents) == 0 {
		return false
	}
	intent := intents[w.random.IntN(len(intents))]
	if w.random.IntN(7) == 0 {
		return true // timed out before it had an effect
	}
	if w.provider[intent.Stream] == nil {
		w.provider[intent.Stream] = &account{}
	}
	effect := i.definition.Calls()[0]
	outcome, err := effect.Call(w.t.Context(), intent)
	w.check(err)
	if w.random.IntN(7) == 0 {
		return true // it had an effect, but the response got lost
	}
	w.draft(i, intent.Stream, []framework.Input{effect.Input(intent, outcome)}, func() {})
	return true
}

func provide(random *rand.Rand, a *account, row payment.Request) payment.Outcome {
	switch {
	case row.Void:
		a.void, a.refunded = true, a.charged
		return payment.Outcome{Kind: payment.Voided, AmountMinor: a.refunded, Reference: "r"}
	case a.void:
		return payment.Outcome{Kind: payment.Refused, Code: "voided"}
	case row.Method == "declined":
		if random.IntN(2) == 0 {
			a.charged = row.AmountMinor // it responds with a refusal, but charges
		}
		return payment.Outcome{Kind: payment.GivenUp, Code: "card_declined"}
	case a.charged == 0 && random.IntN(10) == 0:
		a.charged = 1 + random.Int64N(2*row.AmountMinor)
	case a.charged == 0:
		a.charged = row.AmountMinor
	}
	return payment.Outcome{Kind: payment.Charged, AmountMinor: a.charged, Reference: "r"}
}

// quiesce kills one instance of each service and lets the others finish.
func (w *world) quiesce() {
	var left []*instance
	for n := 0; n < len(w.instances); n += 2 {
		keep := w.random.IntN(2)
		left = append(left, w.instances[n+keep])
		w.check(w.instances[n+1-keep].core.Database().Close())
	}
	w.instances = left
	for idle := 0; idle < 400; {
		moved := false
		for _, i := range left {
			i.paused = 0
			for range 10 {
				moved = w.step(i) || moved
			}
		}
		if moved {
			idle = 0
		} else {
			idle++
		}
	}
}

func ledgerOf(accounts map[string]*account) audit.Ledger {
	ledger := audit.Ledger{}
	for id, a := range accounts {
		ledger[id] = audit.Entry{Currency: event.DefaultCurrency, ChargedMinor: a.charged, RefundedMinor: a.refunded}
	}
	return ledger
}

// audit checks the invariants, and that each shipped order cost what its customer expected.
func (w *world) audit() {
	ledger := ledgerOf(w.provider)
	report, err := audit.Run(w.t.Context(), audit.Request{Log: w.log, Ledger: func(context.Context) (audit.Ledger, error) { return ledger, nil }})
	w.check(err)
	for _, violation := range report.Violations {
		w.t.Error(violation)
	}
	for id, total := range w.totals {
		if outcome := report.Orders[id]; outcome == "" || outcome == audit.Shipped && ledger[id].ChargedMinor != total {
			w.t.Errorf("%s costs %d and has the outcome %q; %v", id, total, outcome, ledger[id])
		}
	}
	w.t.Logf("outcomes %v, conflicts %d", report.Outcomes, w.conflicts)
}

// rebuild folds all topics twice, with different interleavings of the partitions, and compares the digests with the
// live states.
func (w *world) rebuild() {
	for _, i := range w.instances {
		w.catchUp(i)
		live := i.core.Database().Begin()
		for range 2 {
			rebuilt, err := framework.Rebuild(w.t.Context(), framework.RebuildRequest{
				Definition: i.definition, State: state.Config{FS: vfs.NewMem(), Dir: i.name}, Source: w.log,
			})
			w.check(err)
			var report framework.RebuildReport
			w.check(report.Verify(live, rebuilt))
			if report.State != "verified" {
				w.t.Errorf("%s: live %s, rebuilt %s, first difference %+v", i.name, report.DigestLive, report.DigestRebuilt, report.FirstDifference)
			}
			w.check(rebuilt.Close())
		}
		if i.name == event.Query {
			w.compareViews(live)
		}
		live.Discard()
	}
}

// compareViews checks that every order is finished in the read model.
func (w *world) compareViews(tx *state.Tx) {
	for id := range w.totals {
		d, found := query.Get(tx, id)
		if !found || !api.IsFinal(d.Status()) {
			w.t.Errorf("%s: the read model says %s", id, d.Status())
		}
	}
}
