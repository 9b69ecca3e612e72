package framework

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
)

// records is a log of one partition, as a Source.
type records []client.Record

func (r records) EndOffsets(context.Context, ...string) (client.Offsets, error) {
	return client.Offsets{event.PaymentEvents: {int64(len(r))}}, nil
}

func (r records) Replay(_ context.Context, request client.ReplayRequest) error {
	for i := range r {
		if err := request.Visit(r[i]); err != nil {
			return err
		}
	}
	return nil
}

type future struct{}

func (future) EventType() string { return "payment.from_the_future" }

// later is toy in a release that knows one more type and whose Fold never fails.
func later() Definition {
	definition := toy()
	decoder, _ := event.DecoderOf(event.PaymentEvents)
	decoder.Types = maps.Clone(decoder.Types)
	decoder.Types["payment.from_the_future"] = event.JSON[future]
	definition.Decoders = map[string]event.Decoder{event.PaymentEvents: decoder}
	return definition
}

func open(t *testing.T, fs state.FS, definition Definition) *Core {
	t.Helper()
	database, err := state.Open(state.Config{FS: fs, Dir: "toy"})
	if err != nil {
		t.Fatal(err)
	}
	core := NewCore(definition, database)
	if err := core.Recover(); err != nil {
		t.Fatal(err)
	}
	return core
}

// verify compares the digest with that of a rebuild by the same release.
func verify(t *testing.T, core *Core, log records, definition Definition) {
	t.Helper()
	live := core.Database().Begin()
	defer live.Discard()
	rebuilt, err := Rebuild(t.Context(), RebuildRequest{
		Definition: definition, State: state.Config{FS: vfs.NewMem(), Dir: "toy"}, Source: log, To: live.Folded(), Dropped: live.Dropped(),
	})
	if err != nil {
		t.Fatal(err)
	}
	var report RebuildReport
	if err := errors.Join(report.Verify(live, rebuilt), rebuilt.Close()); err != nil || report.State != RebuildVerified {
		t.Errorf("rebuilt: %s, first difference %+v, %v", report.State, report.FirstDifference, err)
	}
}

func count(core *Core, stream string) int {
	tx := core.Database().Begin()
	defer tx.Discard()
	n, _ := state.NewTable[int]("count").Get(tx, stream)
	return n
}

// An event that cannot be processed is parked, as are later ones of its key, but nothing else.
func TestUnprocessableEventsAreParked(t *testing.T) {
	for name, bad := range map[string]client.Record{
		"no json":      wire(1, "s", "payment.declined", testPrefix, `{`),
		"unknown type": wire(1, "s", "payment.from_the_future", testPrefix, `{}`),
		"fold refuses": wire(1, "s", "payment.declined", testPrefix, `{"code":"poison"}`),
		"fold panics":  wire(1, "s", "payment.declined", testPrefix, `{"code":"panic"}`),
		"no type":      wire(1, "s", "", testPrefix, `{}`),
	} {
		t.Run(name, func(t *testing.T) {
			good := func(offset int64, key string) client.Record {
				return wire(offset, key, "payment.declined", testPrefix, `{}`)
			}
			log := records{good(0, "s"), bad, good(2, "other"), good(3, "s"), good(4, "other"), good(5, "")}
			fs := vfs.NewMem()
			core := open(t, fs, toy())
			for _, chunk := range []records{log[:3], log[3:]} {
				if err := core.Fold(chunk); err != nil {
					t.Fatal(err)
				}
			}
			if a, b := count(core, "s"), count(core, "other"); a != 1 || b != 2 {
				t.Errorf("folded %d of the key, %d of the other", a, b)
			}
			if _, err := core.Decide("s", []Input{{}}, log[0].Time); !errors.Is(err, ErrParked) {
				t.Errorf("decided on a parked stream: %v", err)
			}
			if _, err := core.Decide("other", []Input{{}}, log[0].Time); err != nil {
				t.Error(err)
			}
			tx := core.Database().Begin()
			report, err := ParkedOf(tx, 10)
			tx.Discard()
			if err != nil || report.Count != 2 || len(report.Records) != 2 || report.Records[0].Offset != 1 || report.Records[1].Offset != 3 || report.Records[0].Reason == "" {
				t.Errorf("parked %+v, %v", report, err)
			}
			verify(t, core, log, toy())
			if err := core.Database().Close(); err != nil {
				t.Fatal(err)
			}

			core = open(t, fs, toy()) // parked events are durable
			if core.lot.Count() != 2 {
				t.Errorf("%d are parked after a restart", core.lot.Count())
			}
			offset := int64(1)
			if n, err := core.Drop(ParkedChoice{Offset: &offset}.Matches); n != 1 || err != nil {
				t.Errorf("dropped %d, %v", n, err)
			}
			if n := count(core, "s"); n != 2 || core.lot.Count() != 0 {
				t.Errorf("after the drop %d of the key are folded and %d parked", n, core.lot.Count())
			}
			verify(t, core, log, toy())
			if err := core.Database().Close(); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// A record of the own topic that is also an input is parked in both queues but counts once.
func TestParkedRecordsAreCountedOnce(t *testing.T) {
	for name, unordered := range map[string][]string{"ordered": nil, "unordered": {event.PaymentEvents}} {
		t.Run(name, func(t *testing.T) {
			definition := toy()
			definition.Inputs, definition.Unordered = []string{event.OrderEvents, event.PaymentEvents}, unordered
			fs := vfs.NewMem()
			core := open(t, fs, definition)
			defer func() { _ = core.Database().Close() }()
			own := records{
				wire(0, "s", "payment.from_the_future", testPrefix, `{}`), wire(1, "s", "payment.declined", testPrefix, `{}`),
				wire(2, "", "payment.from_the_future", testPrefix, `{}`), wire(3, "undecidable", "payment.declined", testPrefix, `{}`),
			}
			other := wire(0, "s", "order.from_the_future", "/services/order", `{}`)
			other.Topic = event.OrderEvents
			want := func(n int64) {
				t.Helper()
				tx := core.Database().Begin()
				defer tx.Discard()
				report, err := ParkedOf(tx, 10)
				if err != nil || report.Count != n || len(report.Records) != int(n) || core.lot.Count() != n {
					t.Errorf("%d are parked, %d listed, %d counted, want %d, %v", report.Count, len(report.Records), core.lot.Count(), n, err)
				}
				if announced := core.lot.Events() + core.lot.OnlyInputs(); announced != n {
					t.Errorf("the console would show %d, want %d", announced, n)
				}
			}
			keep := func(r client.Record, reason string) {
				t.Helper()
				if _, err := core.parkInput(definition.inputQueue(&r), &r, reason); err != nil {
					t.Fatal(err)
				}
			}
			keep(own[0], "unknown") // before it was folded
			want(1)
			if err := core.Fold(own); err != nil {
				t.Fatal(err)
			}
			want(3)
			keep(own[1], "waits")
			keep(own[2], "unknown")
			want(3)
			keep(own[3], "panics") // its fold succeeds
			keep(other, "unknown")
			want(5)
			if err := core.Database().Close(); err != nil {
				t.Fatal(err)
			}
			core = open(t, fs, definition)
			want(5)
			if n, err := core.Drop(ParkedChoice{All: true}.Matches); n == 0 || err != nil {
				t.Errorf("dropped %d, %v", n, err)
			}
			want(0)
		})
	}
}

// A release that knows the type folds the parked events in order, and has the same state as a rebuild.
func TestParkedEventsAreFoldedAfterAnUpgrade(t *testing.T) {
	var log records
	for i := range int64(1000) {
		kind := "payment.declined"
		if i%3 == 0 {
			kind = "payment.from_the_future"
		}
		log = append(log, wire(i, fmt.Sprint("s", i%7), kind, testPrefix, `{}`))
	}
	fs := vfs.NewMem()
	core := open(t, fs, toy())
	if err := core.Fold(log); err != nil {
		t.Fatal(err)
	}
	verify(t, core, log, toy())
	if core.lot.Count() < 900 {
		t.Errorf("only %d are parked", core.lot.Count())
	}
	if err := core.Database().Close(); err != nil {
		t.Fatal(err)
	}
	core = open(t, fs, later())
	defer core.Database().Close()
	if core.lot.Count() != 0 || count(core, "s0") != 143 {
		t.Errorf("%d are still parked, %d of s0 are folded", core.lot.Count(), count(core, "s0"))
	}
	verify(t, core, log, later())
}

// A release without parking continues after the checkpoint; its changes to the state are discarded.
func TestRollbackToAReleaseThatDoesNotPark(t *testing.T) {
	log := records{wire(0, "s", "payment.from_the_future", testPrefix, `{}`), wire(1, "s", "payment.declined", testPrefix, `{}`)}
	fs := vfs.NewMem()
	core := open(t, fs, toy())
	if err := core.Fold(log[:1]); err != nil {
		t.Fatal(err)
	}
	tx := core.Database().Begin() // the other release
	state.NewTable[int]("count").Put(tx, 1, "s")
	tx.SetFolded(event.PaymentEvents, 0, 2)
	if err := errors.Join(tx.Commit(), core.Database().Close()); err != nil {
		t.Fatal(err)
	}
	core = open(t, fs, toy())
	defer core.Database().Close()
	if err := core.Fold(log); err != nil {
		t.Fatal(err)
	}
	if core.lot.Count() != 2 || count(core, "s") != 0 {
		t.Errorf("%d parked, %d folded", core.lot.Count(), count(core, "s"))
	}
	verify(t, core, log, toy())
}
