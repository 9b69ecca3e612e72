package outbox

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
)

func describe(entries []Entry) (texts []string) {
	for _, e := range entries {
		texts = append(texts, fmt.Sprint(e.Key, e.Due.Unix(), string(e.Data)))
	}
	return texts
}

func TestFirstDueInLongQueues(t *testing.T) {
	const effect = "timer:t"
	random, tx, record := rand.New(rand.NewPCG(1, 2)), state.NewScratch().Begin(), &event.StoredEvent{Stream: "s"}
	for round := range 300 {
		c, queued := Change{Op: Start, Effect: effect, Key: fmt.Sprint(round), Due: new(time.Unix(random.Int64N(100), 0))}, slices.Collect(Queued(tx, effect, "s"))
		if round > 30 && random.IntN(3) > 0 {
			c.Op, c.Key = []Op{Move, Cancel}[random.IntN(2)], queued[random.IntN(len(queued))].Key
		}
		if Apply(tx, record, []Change{c}); round == 30 { // An earlier release has folded the queue so far.
			dueKeys.DeleteAll(tx, "s")
		}
		at, accept := time.Unix(random.Int64N(30), 0), func(e *Entry) bool { return e.Number%3 > 0 }
		due := slices.DeleteFunc(slices.Collect(Queued(tx, effect, "s")), func(e Entry) bool { return e.Due.After(at) || !accept(&e) })
		slices.SortStableFunc(due, func(a, b Entry) int { return a.Due.Compare(*b.Due) })
		if got, found := FirstDue(tx, effect, "s", at, accept); found != (len(due) > 0) || found && got.Key != due[0].Key {
			t.Fatalf("round %d: got %q, want the first of %v", round, got.Key, describe(due))
		}
	}
}

// A slice is the model of a queue, both in a draft and in the rows.
func TestRandomChanges(t *testing.T) {
	const effect = "timer:t"
	random, database := rand.New(rand.NewPCG(1, 2)), state.NewScratch()
	var model []Entry
	for round := range 500 {
		tx, draft := database.Begin(), Draft(nil)
		for step := range random.IntN(4) {
			c := Change{Op: []Op{Start, Start, Move, Cancel, End}[random.IntN(5)], Effect: effect, Due: new(time.Unix(random.Int64N(5), 0))}
			if c.Op == Start || len(model) == 0 {
				c.Op, c.Key, c.Data = Start, fmt.Sprint(round, "-", step), fmt.Append(nil, round)
				model = append(model, Entry{Key: c.Key, Due: c.Due, Data: c.Data})
			} else if i := random.IntN(len(model)); c.Op == Move {
				c.Key, model[i].Due = model[i].Key, c.Due
			} else {
				c.Key = model[i].Key
				model = slices.Delete(model, i, i+1)
			}
			if draft = append(draft, c); draft.IsPending(tx, effect, "s", c.Key) != (c.Op == Start || c.Op == Move) {
				t.Fatalf("round %d: IsPending is wrong after %+v", round, c)
			}
		}
		drafted := draft.Pending(tx, effect, "s")
		value, _ := Encode(draft)
		if err := Fold(tx, &event.StoredEvent{Stream: "s", Value: value}); err != nil {
			t.Fatal(err)
		}
		var alarmed []Entry
		for stream, a := range Alarms(tx, effect) {
			e, _ := Get(tx, stream, a.Key)
			alarmed = append(alarmed, Entry{Key: a.Key, Due: &a.Due, Data: e.Data})
		}
		byDue := slices.SortedStableFunc(slices.Values(model), func(a, b Entry) int { return a.Due.Compare(*b.Due) })
		queue, found := QueueOf(tx, effect, "s")
		got := []any{describe(drafted), describe(slices.Collect(Queued(tx, effect, "s"))), describe(alarmed), queue.Length, found}
		if want := []any{describe(model), describe(model), describe(byDue), len(model), len(model) > 0}; !reflect.DeepEqual(got, want) {
			t.Fatalf("round %d: got %v, want %v", round, got, want)
		}
		if round%100 == 99 {
			Erase(tx, "s")
			model = nil
		}
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
	}
	if database.ScratchBytes() != 0 {
		t.Errorf("the erasure has left %d bytes", database.ScratchBytes())
	}
}

func TestReleasedRecord(t *testing.T) {
	const value = `{"changes":[{"op":"end","effect":"call:charge","key":"a"},{"op":"start","effect":"timer:renew","key":"b","due":"2030-01-01T00:00:00Z","data":{"Month":2}}]}`
	changes, err := Decode([]byte(value))
	if again, _ := Encode(changes); err != nil || string(again) != value {
		t.Errorf("the record is written as %s: %v", again, err)
	}
	for _, wrong := range []string{`{"op":"pause","effect":"call:c","key":"a"}`, `{"op":"move","effect":"timer:t","key":"a"}`, `{"op":"start"}`, `7`} {
		if _, err := Decode([]byte(`{"changes":[` + wrong + `]}`)); err == nil {
			t.Errorf("%s is accepted", wrong)
		}
	}
}

func TestReadLosesNoValue(t *testing.T) {
	type request struct {
		Cents int
		Note  string `json:",omitempty"`
		Lines []struct{ SKU string }
	}
	for data, lost := range map[string]string{
		`{"Cents":1,"Lines":null}`: "",
		`{"cents":1,"Note":""}`:    "",
		`{"Coupon":"","Tags":[],"To":{"Zip":0},"At":"0001-01-01T00:00:00Z"}`: "",
		`{"Amount":1}`:     "value of Amount",
		`{"To":{"Zip":1}}`: "value of To",
		`{"Lines":[{"SKU":"a"},{"SKU":"b","Count":2}]}`: "value of Lines.Count",
		`{"Cents":"1"}`: "cannot unmarshal",
	} {
		if _, err := Read[request]([]byte(data)); (err != nil) != (lost != "") || !strings.Contains(fmt.Sprint(err), lost) {
			t.Errorf("%s: got %v, want %q", data, err, lost)
		}
	}
}
