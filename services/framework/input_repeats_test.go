package framework

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/web"
)

type tillItem struct{ Cents int }

// itemTill adds up the items of an order, and starts a call for each.
func itemTill() *Entity[int] {
	c := NewEntity[int]("till")
	Event(c, "billed", func(total *int, e tillItem) { *total += e.Cents })
	charge := NewCall(c, "charge", func(context.Context, string, int) (int, error) { return 0, nil }, func(*Decider, int, int, int) error { return nil })
	bill := func(d *Decider, _ int, e tillItem) error {
		charge.Start(d, 1)
		return d.Append(e)
	}
	On(c, "items", "ordered", nil, bill)
	c.StartAt("items", "ordered", time.Time{})
	On(c, "items", "added", nil, bill)
	c.StartAt("items", "added", time.Time{})
	return c
}

func itemRecord(eventType, data string) *client.Record {
	return &client.Record{Topic: "items", Key: []byte("o"), Value: []byte(data), Headers: []client.Header{
		{Name: event.HeaderID, Value: []byte("inherited")}, {Name: event.HeaderType, Value: []byte(eventType)},
	}}
}

// recordsOfDraft returns the events of a draft as the log would, without the attributes for which omits is true.
func recordsOfDraft(draft *Draft, omits func(client.Attribute) bool) (records []client.Record) {
	for i, e := range draft.Events {
		r := client.Record{Topic: "till", Key: []byte(draft.Stream), Offset: int64(draft.Expected) + 1 + int64(i), Value: e.Data}
		for _, a := range append(slices.DeleteFunc(e.Extensions, omits), client.Attribute{Name: "id", Value: e.ID}, client.Attribute{Name: "type", Value: e.Type},
			client.Attribute{Name: "source", Value: e.Source}, client.Attribute{Name: "time", Value: e.Time.Format(time.RFC3339Nano)}) {
			r.Headers = append(r.Headers, client.Header{Name: "ce_" + a.Name, Value: []byte(a.Value)})
		}
		records = append(records, r)
	}
	return records
}

func TestInputsWithOneID(t *testing.T) {
	records := []*client.Record{
		itemRecord("ordered", `{"Cents":100,"Card":{"$personal":{"data":"a"}}}`),
		itemRecord("ordered", `{"Cents":20}`),
		itemRecord("ordered", `{ "Card": {"$personal":{"data":"b"}}, "Cents": 100 }`),
		itemRecord("ordered", `{"Cents":3}`),
		itemRecord("added", `{"Cents":3}`),
		itemRecord("ordered", `{"Cents":20}`),
	}
	for _, c := range []struct {
		name           string
		batch, want    int
		omitsDigestsOf int // so many records, as if version 0.7 had written or folded them
	}{
		{"one by one", 1, 126, 0},
		{"in one batch", 6, 126, 0},
		{"after a cause without a digest", 1, 100, 1},
		{"folded without digests", 6, 126, 6},
	} {
		entity := itemTill()
		core, _ := foldNotes(t, entity.Definition())
		ids, decided := map[string]bool{}, 0
		for batch := range slices.Chunk(slices.Concat(records, records), c.batch) {
			var inputs []Input
			for _, r := range batch {
				in, err := core.Input(r)
				succeed(t, err)
				inputs = append(inputs, in)
			}
			draft, err := core.Decide("o", inputs, time.Unix(1, 0))
			succeed(t, err)
			for _, e := range draft.Events {
				id := e.ID
				if e.Type == outbox.Type {
					id = string(e.Data) // It has the call's key.
				}
				if ids[id] {
					t.Errorf("%s: two inputs have led to %s", c.name, id)
				}
				ids[id] = true
			}
			succeed(t, core.Fold(recordsOfDraft(&draft, func(a client.Attribute) bool { return a.Name == "causationdigest" && decided < c.omitsDigestsOf })))
			decided += len(batch)
		}
		tx := core.Database().Begin()
		if total, _ := entity.Get(tx, "o"); total != c.want {
			t.Errorf("%s: the total is %d, want %d", c.name, total, c.want)
		}
		for cause := range tx.Causes() {
			if _, found := tx.Cause(cause); !found {
				t.Errorf("%s: %+v is no cause", c.name, cause)
			}
		}
		tx.Discard()
	}
}

func TestCommandsWithOneKey(t *testing.T) {
	type (
		gift struct {
			Cents int
			For   string
			Mail  personal.Value[string] `personal:"stream"`
		}
		plainGift struct {
			Cents int
			Mail  string
		}
	)
	declare := func(c *Entity[invoice]) {
		Event(c, "given", func(*invoice, gift) {})
		Command(c, "give", func(d *Decider, _ invoice, g gift) error { return d.Append(g) })
		Command(c, "sign", func(d *Decider, _ invoice, g plainGift) error {
			return d.Append(gift{Cents: g.Cents, Mail: personal.Of(g.Mail)})
		})
	}
	withHouse(t, func(h *house) {
		h.roll(auction{after: declare}, false)
		for i, c := range []struct {
			path string
			body any
			want string
		}{
			{"/lots/1/sell", soldLot{1}, "new"},
			{"/lots/1/sell", soldLot{2}, "422"},
			{"/lots/1/sell", nil, "422"},
			{"/lots/1/sell", soldLot{1}, "duplicate"},
			{"/lots/2/sell", nil, "new"},
			{"/lots/2/sell", soldLot{1}, "422"},
			{"/lots/2/sell", struct{}{}, "duplicate"},
			{"/invoices/a/give", map[string]any{"Cents": 1, "For": "x", "Mail": "ada@"}, "new"},
			{"/invoices/a/give", map[string]any{"Cents": 1, "For": "y", "Mail": "ada@"}, "422"},
			// No hash may tell one personal value from another, even if only the handler marks it.
			{"/invoices/a/give", map[string]any{"Cents": 1, "For": "x", "Mail": "bob@"}, "duplicate"},
			{"/invoices/a/sign", plainGift{1, "ada@"}, "new"},
			{"/invoices/a/sign", plainGift{1, "bob@"}, "duplicate"},
			{"/invoices/a/sign", plainGift{2, "ada@"}, "422"},
		} {
			time.Sleep(time.Millisecond) // Only the time tells apart two decisions with equal events.
			var response CommandResponse
			_, err := h.instances[i%2].Load().ops.web.Do(t.Context(), web.Call{
				Method: http.MethodPost, Path: c.path, Headers: map[string]string{"Idempotency-Key": "k"}, Body: c.body, Into: &response,
			})
			got := map[bool]string{false: "new", true: "duplicate"}[response.Duplicate]
			if problem, ok := errors.AsType[*web.Problem](err); ok {
				got = fmt.Sprint(problem.Status)
			} else {
				h.must(err)
			}
			if got != c.want {
				h.t.Errorf("%s with %v: %s, want %s", c.path, c.body, got, c.want)
			}
		}
	})
}

func TestInputsThatDifferInZerosAreNoRepeats(t *testing.T) {
	core, _ := foldNotes(t, itemTill().Definition())
	var inputs []Input
	for _, member := range []string{`"emailOptIn":false`, `"smsOptIn":false`, `"stock":{"a":0}`, `"stock":{"b":0}`, `"stock":{"b":0}`} {
		in, err := core.Input(itemRecord("ordered", `{"Cents":1,`+member+`}`))
		succeed(t, err)
		inputs = append(inputs, in)
	}
	draft, err := core.Decide("o", inputs, time.Unix(1, 0))
	succeed(t, err)
	if billed := slices.DeleteFunc(draft.Events, func(e client.Event) bool { return e.Type != "billed" }); len(billed) != 4 {
		t.Errorf("%d of 4 different inputs have taken effect", len(billed))
	}
}

type (
	refund         struct{ Cents int }
	extendedRefund struct {
		refund
		Currency string
		Stock    map[string]int
	}
)

func (refund) EventType() string { return "refund" }

func TestCommandWithoutJSONOutlastsNewFields(t *testing.T) {
	digest := func(data event.Event) string {
		in := Input{ID: "k", Type: data.EventType(), Data: data}
		return in.fingerprint().digest
	}
	if first := digest(refund{7}); !shareDigest(first, digest(extendedRefund{refund: refund{7}})) || shareDigest(first, digest(refund{8})) {
		t.Error("a zero field counts, or an amount does not")
	}
	if shareDigest(digest(extendedRefund{Stock: map[string]int{"a": 0}}), digest(extendedRefund{Stock: map[string]int{"b": 0}})) {
		t.Error("the entries of a map do not count")
	}
}

// A countedList counts how often it is decoded.
type countedList []string

var listDecodings atomic.Int64

func (l *countedList) UnmarshalText(text []byte) error {
	listDecodings.Add(1)
	*l = strings.Fields(string(text))
	return nil
}

func TestFanOutDecodesALargeEventRarely(t *testing.T) {
	const streams = 600
	for _, changes := range []bool{false, true} {
		c := NewEntity[int]("till")
		OnEach(c, "items", "listed", func(_ string, list countedList) []string { return list }, func(d *Decider, _ int, list countedList) error {
			if list[0] == "" {
				t.Errorf("stream %s sees the change of another", d.Stream())
			}
			if changes {
				list[0] = ""
			}
			return nil
		})
		var list []string
		for i := range streams {
			list = append(list, fmt.Sprint("stream-", i))
		}
		core, _ := foldNotes(t, c.Definition())
		listDecodings.Store(0)
		in, err := core.Input(itemRecord("listed", `"`+strings.Join(list, " ")+`"`))
		succeed(t, err)
		for _, stream := range core.Streams(&in) {
			_, err := core.Decide(stream, []Input{in}, time.Time{})
			succeed(t, err)
		}
		if n := listDecodings.Load(); !changes && n > streams/10 {
			t.Errorf("the event was decoded %d times", n)
		}
	}
}
