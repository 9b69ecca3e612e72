package framework

import (
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/state"
)

// noteRecord returns an event of the stream "s" in the topic "notes". Without data it is erased.
func noteRecord(kind, data string) client.Record {
	r := client.Record{Topic: "notes", Key: []byte("s")}
	attributes := map[string]string{"id": "i", "type": kind, "source": "/services/notes"}
	if kind == client.TruncatedType {
		attributes["source"] = client.TruncatedSource
	}
	if data == "" {
		attributes["erased"] = "true"
	} else {
		attributes["time"], r.Value = "2030-01-01T00:00:00Z", []byte(data)
	}
	for name, value := range attributes {
		r.Headers = append(r.Headers, client.Header{Name: "ce_" + name, Value: []byte(value)})
	}
	return r
}

func foldNotes(t *testing.T, definition Definition, records ...client.Record) (*Core, *state.Tx) {
	t.Helper()
	database, err := state.Open(state.Config{FS: vfs.NewMem(), Dir: "state"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = database.Close() })
	for i := range records {
		records[i].Offset = int64(i)
	}
	core := NewCore(definition, database)
	if err := core.Fold(records); err != nil {
		t.Fatal(err)
	}
	if err := core.Recover(); err != nil {
		t.Fatal(err)
	}
	tx := database.Begin()
	t.Cleanup(tx.Discard)
	return core, tx
}

func TestErasedStream(t *testing.T) {
	c := NewEntity[int]("notes")
	add := func(s *int, n int) { *s += n }
	appendIt := func(d *Decider, _, n int) error { return d.Append(n) }
	Event(c, "added", add)
	Command(c, "add", appendIt)
	m := NewReadModel[int]("sums")
	Project(m, "notes", "added", nil, add)
	Project(m, "notes", client.TruncatedType, nil, func(s *int, _ client.Truncation) { *s = 0 })
	command, _ := c.NewCommand("add", "s", "", []byte("1"))
	inputs := []Input{{StoredEvent: command}}
	one, erased, unknown := noteRecord("added", "1"), noteRecord("added", ""), noteRecord("unknown", "1")

	core, tx := foldNotes(t, c.Definition(), one, noteRecord(client.TruncatedType, `{"before":1}`), one)
	draft, err := core.Decide("s", inputs, time.Now())
	if sum, _ := c.Get(tx, "s"); sum != 2 || err != nil || draft.Expected != 2 || len(draft.Events) != 1 || len(tx.Foreign()) > 0 {
		t.Errorf("after a truncation: state %d, %+v, %v", sum, draft, err)
	}

	marker := noteRecord(client.TruncatedType, `{"before":2,"erase":true}`)
	for _, definition := range []Definition{c.Definition(), m.Definition()} {
		core, live := foldNotes(t, definition, one, one, unknown, marker, one)
		for _, first := range []client.Record{one, erased} { // The erasure may be under way.
			_, rebuilt := foldNotes(t, definition, first, erased, unknown, marker, one)
			if difference, err := state.Compare(live, rebuilt); difference != nil || err != nil || core.lot.Count() != 0 {
				t.Errorf("%s: %+v, %v, %d parked", definition.Name, difference, err, core.lot.Count())
			}
		}
	}

	withoutErase := c.Definition()
	withoutErase.Erase = nil
	for _, definition := range []Definition{c.Definition(), withoutErase} {
		core, _ := foldNotes(t, definition, one, one, marker)
		core = NewCore(definition, core.database) // A restart must not open the stream again.
		if draft, err := core.Decide("s", inputs, time.Now()); err != nil || draft.Verdicts[0].Refusal != RefusalErased || core.mayCall("s") {
			t.Errorf("after an erasure: %+v, %v", draft, err)
		}
	}

	follower := NewEntity[int]("follower")
	On(follower, "notes", "added", nil, appendIt)
	core, _ = foldNotes(t, follower.Definition())
	for _, r := range []client.Record{erased, marker} {
		if in, err := core.Input(&r); err != nil || core.definition.streamOf(in.StoredEvent) != "" {
			t.Errorf("the input is not skipped: %+v, %v", in, err)
		}
	}
}

func TestPlaintextEventIsParkedWithoutItsValue(t *testing.T) {
	type note struct{ Text personal.Value[string] }
	m := NewReadModel[note]("copies")
	Project(m, "notes", "written", nil, func(s *note, e note) { *s = e })
	core, tx := foldNotes(t, m.Definition(), noteRecord("written", `{"Text":"secret"}`), noteRecord("written", `{"Text":"secret"`),
		noteRecord("undeclared", `{"Text":"secret"}`))
	if core.lot.Count() != 3 {
		t.Errorf("%d parked", core.lot.Count())
	}
	for p := range tx.Parked(state.ParkedEvents, state.Stream{Topic: "notes", Key: "s"}) {
		if p.Value != nil || strings.Contains(p.Reason, "secret") {
			t.Errorf("parked as %+v", p)
		}
	}
	if _, err := core.Drop(func(p *state.Parked) bool { return recordOf(p).Type == "written" }); err != nil || core.lot.Count() != 0 {
		t.Errorf("the undeclared event is not skipped: %v", err)
	}
	defer func() {
		if message, _ := recover().(string); !strings.Contains(message, "field Text") {
			t.Errorf("an event without a person: %q", message)
		}
	}()
	Event(NewEntity[note]("notes"), "written", func(*note, note) {})
}
