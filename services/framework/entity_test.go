package framework

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

type (
	lamp     struct{ Off time.Time }
	switched struct{ Off time.Time }
)

func lamps() *Entity[lamp] {
	c := NewEntity[lamp]("lamps")
	Event(c, "switched", func(s *lamp, e switched) { s.Off = e.Off })
	Command(c, "switch", func(d *Decider, _ lamp, e switched) error { return d.Append(e) })
	Command(c, "dim", func(*Decider, lamp, struct{ Level int }) error { return Refuse("cannot-dim") })
	return c
}

func TestNewCommandRejectsBadInput(t *testing.T) {
	for _, test := range []struct{ name, stream, id, body, want string }{
		{"break", "a", "1", `{}`, `no command "break"; it has: dim, switch`},
		{"dim", "", "1", `{}`, "needs a stream id"},
		{"dim", "a\xff", "1", `{}`, "needs a stream id"},
		{"dim", "a", "1\n", `{}`, "the id of a command"},
		{"dim", "a", strings.Repeat("x", maxCommandID+1), `{}`, "the id of a command"},
		{"dim", "a", "1", `{"Color":1}`, `unknown field "Color"`},
		{"dim", "a", "1", `{"Level":"high"}`, "Level must be of type int, not a JSON string"},
		{"dim", "a", "1", `{"Level":1`, "unexpected EOF"},
		{"dim", "a", "1", `{} {}`, "text follows"},
		{"dim", "a", "1", `{}}`, "text follows"},
		{"dim", "a", "1", "\"\xff\"", "UTF-8"},
	} {
		_, err := lamps().NewCommand(test.name, test.stream, test.id, []byte(test.body))
		if err == nil || !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%+v: got %v", test, err)
		}
	}
}

func TestCommandIDs(t *testing.T) {
	id := func(name, stream, id string) string {
		in, err := lamps().NewCommand(name, stream, id, nil)
		if err != nil {
			t.Fatal(err)
		}
		return in.ID
	}
	ids := map[string]bool{}
	for _, id := range []string{id("dim", "a", "1"), id("dim", "a", "2"), id("dim", "b", "1"), id("switch", "a", "1"), id("dim", "a", ""), id("dim", "a", "")} {
		ids[id] = true
	}
	if len(ids) != 6 || !ids[id("dim", "a", "1")] {
		t.Errorf("want 6 different ids, and the same one for a repeated command: %v", ids)
	}
}

func TestWrongDeclarations(t *testing.T) {
	type private struct{ Rows []struct{ count int } }
	ignore := func(*Decider, lamp, switched) error { return nil }
	for want, declare := range map[string]func(){
		`entity name "a/b" is invalid`:    func() { NewEntity[lamp]("a/b") },
		"field count of":                  func() { NewEntity[private]("a") },
		"needs a name of its own":         func() { Event(lamps(), "switched", func(*lamp, lamp) {}) },
		`command "dim" is declared twice`: func() { Command(lamps(), "dim", ignore) },
		"its own topic":                   func() { On(lamps(), "lamps", "switched", nil, ignore) },
	} {
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("got %s, want %s", got, want)
				}
			}()
			declare()
		}()
	}
}

// A session retries or parks by the kind of an error, so a handler's error must not pass for one.
func TestHandlerErrorsHaveNoKind(t *testing.T) {
	c := lamps()
	Command(c, "fail", func(*Decider, lamp, struct{}) error { return ErrParked })
	in, err := c.NewCommand("fail", "a", "1", nil)
	if err != nil {
		t.Fatal(err)
	}
	_, err = NewCore(c.Definition(), newCore(t).Database()).Decide("a", []Input{{StoredEvent: in}}, time.Time{})
	if !errors.Is(err, errUndecidable) || errors.Is(err, ErrParked) {
		t.Errorf("got %v, want an error that is only undecidable", err)
	}
}

func TestRowsAreErasedWithTheirStream(t *testing.T) {
	c := lamps()
	bulbs := NewRows[int](c, "bulbs")
	tx := newCore(t).Database().Begin()
	defer tx.Discard()
	bulbs.Put(Folder{tx: tx, stream: "a"}, "left", 40)
	bulbs.Put(Folder{tx: tx, stream: "ab"}, "left", 60)
	c.Definition().Erase(tx, "lamps", "a")
	_, kept := bulbs.Read(tx, "a", "left")
	if other, _ := bulbs.Read(tx, "ab", "left"); kept || other != 60 {
		t.Errorf("kept the erased row: %v; the other stream has %d", kept, other)
	}
}

func TestEachRunGetsAnUnchangedInput(t *testing.T) {
	c := lamps()
	Command(c, "count", func(_ *Decider, _ lamp, numbers []int) error {
		numbers[0]++
		return Refuse(fmt.Sprint(numbers))
	})
	in, err := c.NewCommand("count", "a", "1", []byte("[1]"))
	if err != nil {
		t.Fatal(err)
	}
	draft, err := NewCore(c.Definition(), newCore(t).Database()).Decide("a", []Input{{StoredEvent: in}, {StoredEvent: in}}, time.Time{})
	if err != nil || draft.Verdicts[0].Refusal != "[2]" || draft.Verdicts[1].Refusal != "[2]" {
		t.Errorf("got %+v, %v", draft.Verdicts, err)
	}
}
