package framework

import (
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/goleak"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
)

// httpJanitors are goroutines of fasthttp. Its clock never ends, and a closed client's cleaners sleep for up to a minute.
var httpJanitors = []goleak.Option{
	goleak.IgnoreAnyFunction("github.com/valyala/fasthttp.updateServerDate.func1"),
	goleak.IgnoreAnyFunction("github.com/valyala/fasthttp.(*Client).mCleaner"),
	goleak.IgnoreAnyFunction("github.com/valyala/fasthttp.(*HostClient).connsCleaner"),
	goleak.IgnoreAnyFunction("github.com/valyala/fasthttp.(*TCPDialer).tcpAddrsClean"),
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(leakCheckGrace{m}, httpJanitors...) }

// leakCheckGrace gives goroutines time to end. goleak alone waits for half a second, which is too short on a busy
// machine.
type leakCheckGrace struct{ *testing.M }

func (m leakCheckGrace) Run() int {
	code := m.M.Run()
	for start := time.Now(); time.Since(start) < time.Minute && goleak.Find(httpJanitors...) != nil; {
		continue
	}
	return code
}

func TestClosedQueuesFailATask(t *testing.T) {
	queues, refused := newStreamQueues(t.Context(), nil), make(chan error, 1)
	queues.Close()
	queues.enqueue("s", task{callback: func(_ Result, err error) { refused <- err }})
	if err := <-refused; !errors.Is(err, ErrNotReady) {
		t.Errorf("a task after the end: %v", err)
	}
}

// toy counts its own events and responds to each order.placed once.
func toy() Definition {
	count := state.NewTable[int]("count")
	return Definition{
		Name: event.Payment, Topic: event.PaymentEvents, Inputs: []string{event.OrderEvents},
		Fold: func(tx *state.Tx, e event.StoredEvent) error {
			if p, ok := e.Data.(event.PaymentDeclined); ok && p.Code == "poison" {
				count.Put(tx, 99, e.Stream) // must be rolled back
				return errors.New("cannot be")
			}
			if p, ok := e.Data.(event.PaymentDeclined); ok && p.Code == "panic" {
				panic("cannot be")
			}
			n, _ := count.Get(tx, e.Stream)
			count.Put(tx, n+1, e.Stream)
			return nil
		},
		streamOf: func(in event.StoredEvent) string { return "s" },
		decideAt: func(tx *state.Tx, in event.StoredEvent, _ time.Time) (Decision, error) {
			if n, _ := count.Get(tx, "s"); n >= 3 {
				return Reject("enough"), nil
			}
			return Append(event.PaymentRefundRequested{OrderID: "s", Reason: in.ID}, event.PaymentRefunded{OrderID: "s"}), nil
		},
	}
}

func newCore(t *testing.T) *Core {
	database, err := state.Open(state.Config{FS: vfs.NewMem(), Dir: "toy"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := database.Close(); err != nil {
			t.Error(err)
		}
	})
	return NewCore(toy(), database)
}

func wire(offset int64, key, kind, source, value string) client.Record {
	r := client.Record{Topic: event.PaymentEvents, Offset: offset, Value: []byte(value), Headers: []client.Header{
		{Name: "ce_id", Value: []byte("id")},
		{Name: "ce_type", Value: []byte(kind)},
		{Name: "ce_source", Value: []byte(source)},
		{Name: "ce_time", Value: []byte("2026-11-22T10:00:00Z")},
	}}
	if key != "" {
		r.Key = []byte(key)
	}
	return r
}

const testPrefix = "/services/payment"

// Every record with a key counts as a version of its stream, whatever its writer, as on the server.
func TestVersionsCountAllRecordsWithAKey(t *testing.T) {
	c := newCore(t)
	err := c.Fold([]client.Record{
		wire(0, "s", "payment.declined", testPrefix, `{}`),
		wire(1, "s", "", "", `from outside`),
		wire(2, "", "", "", `without a key`),
		wire(3, "s", "payment.declined", "/services/other", `{}`),
		wire(4, "other", "payment.declined", testPrefix, `{}`),
	})
	if err != nil {
		t.Fatal(err)
	}
	if v, err := c.Version("s"); v != 2 || err != nil {
		t.Errorf("version %d, %v", v, err)
	}
	if v, _ := c.Version("none"); v != -1 {
		t.Errorf("version of nothing %d", v)
	}
	// A record that was folded is skipped when it is read again.
	if err := c.Fold([]client.Record{wire(3, "s", "payment.declined", testPrefix, `{}`), wire(5, "s", "payment.declined", testPrefix, `{}`)}); err != nil {
		t.Fatal(err)
	}
	if v, _ := c.Version("s"); v != 3 {
		t.Errorf("version %d after a repetition", v)
	}
}

func TestDecide(t *testing.T) {
	c := newCore(t)
	if err := c.Fold([]client.Record{wire(0, "s", "payment.declined", testPrefix, `{}`)}); err != nil {
		t.Fatal(err)
	}
	inputs := []Input{
		{Topic: event.OrderEvents, ID: "first", Correlation: "order", TraceParent: "trace"},
		{Topic: event.OrderEvents, Offset: 9, ID: "second"},
	}
	now := time.Date(2026, 11, 22, 10, 0, 0, 0, time.FixedZone("x", 3600))
	draft, err := c.Decide("s", inputs, now)
	if err != nil {
		t.Fatal(err)
	}
	if draft.Expected != 0 || len(draft.Events) != 2 || len(draft.Rejected) != 1 || draft.Rejected[0].Offset != 9 {
		t.Fatalf("draft %+v", draft)
	}
	for i, e := range draft.Events {
		if e.ID != event.ID(event.Payment, "first", i) || e.Extension("causationid") != "first" || e.Extension("correlationid") != "order" ||
			e.Extension("traceparent") != "trace" || e.Subject != "s" || e.Source != testPrefix || !e.Time.Equal(now) || e.Time.Location() != time.UTC {
			t.Errorf("event %d: %+v", i, e)
		}
	}
	retry, err := c.Decide("s", inputs, now.Add(time.Hour))
	if err != nil || retry.Events[0].ID != draft.Events[0].ID || retry.Events[1].ID != draft.Events[1].ID {
		t.Errorf("the same decision has other ids: %v", err)
	}
	if v, _ := c.Version("s"); v != 0 {
		t.Errorf("a draft changed the state: version %d", v)
	}
}
