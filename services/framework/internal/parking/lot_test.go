package parking

import (
	"errors"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/state"
)

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openDatabase(t *testing.T) *state.Database {
	database, err := state.Open(state.Config{FS: vfs.NewMem(), Dir: "state"})
	succeed(t, err)
	t.Cleanup(func() { _ = database.Close() })
	return database
}

func openLot(database *state.Database) *Lot {
	l := &Lot{}
	l.Open(Config{Topic: "own", Database: database, Ledger: &progress.Ledger{}, Fold: &sync.Mutex{}, HasReaction: func(*client.Record) bool { return true }})
	return l
}

func record(topic, key string, offset int64) *client.Record {
	return &client.Record{Topic: topic, Key: []byte(key), Offset: offset}
}

func TestAnInputIsAHoleUntilItIsReleased(t *testing.T) {
	database := openDatabase(t)
	l, first := openLot(database), record("in", "a", 0)
	for _, c := range []struct {
		record *client.Record
		reason string
		want   bool
	}{{first, "unreadable", true}, {first, "unreadable", true}, {record("in", "a", 1), "", true}, {record("in", "b", 2), "", false}} {
		if parked, err := l.ParkInput(QueueOf(c.record), c.reason, func() state.Parked { return state.NewParked(c.record, -1, c.reason) }); parked != c.want || err != nil {
			t.Fatalf("offset %d: parked %t, %v", c.record.Offset, parked, err)
		}
	}
	expect := func(inputs int64, hasHole map[string]bool) {
		t.Helper()
		if positions, err := l.InputPositions(); l.Count() != inputs || len(positions) != int(inputs) || err != nil {
			t.Errorf("%d inputs at %v, want %d: %v", l.Count(), positions, inputs, err)
		}
		for stream, want := range hasHole {
			past := progress.Watermarks{*l.config.Ledger.Past(record("in", "", 9), stream, "p", "tags")}
			if past.Cover(first, "p", "tags") == want {
				t.Errorf("stream %s has the watermark %s", stream, past)
			}
		}
	}
	l = openLot(database) // All of it outlasts a restart.
	expect(2, map[string]bool{"x": true, "z": true})
	page, err := l.FirstInputs(QueueOf(first))
	succeed(t, errors.Join(err, l.Move(QueueOf(first), page[0], []string{"x", "y"})))
	expect(3, map[string]bool{"x": true, "y": true, "z": false})
	x, y := state.Stream{Topic: "own", Key: "x"}, state.Stream{Topic: "own", Key: "y"}
	page, err = l.FirstInputs(x)
	succeed(t, errors.Join(err, l.Release(x, &page[0]), l.HandOver(y, page[0].RecordPosition)))
	expect(1, map[string]bool{"x": false, "y": true})
}

func TestReplayKeepsNothingOfAFailedFold(t *testing.T) {
	database, rows := openDatabase(t), state.NewTable[int64]("last")
	tx := database.Begin()
	for offset := range int64(2*pageSize + 10) {
		r := record("own", "a", offset)
		tx.Park(state.ParkedEvents, QueueOf(r), state.NewParked(r, offset, ""))
	}
	succeed(t, tx.Commit())
	const bad = pageSize + 5
	fold := func(tx *state.Tx, p *state.Parked) (string, error) {
		if rows.Put(tx, p.Offset, "a"); p.Offset == bad {
			return "", errors.New("bug")
		}
		return "", nil
	}
	l := openLot(database)
	folded, err := l.Replay(nil, fold)
	tx = database.Begin()
	defer tx.Discard()
	if last, _ := rows.Get(tx, "a"); folded != bad || last != bad-1 || err != nil {
		t.Fatalf("folded %d, up to offset %d: %v", folded, last, err)
	}
	dropped, err := l.DropEvents(func(p *state.Parked) bool { return p.Reason == "bug" })
	succeed(t, err)
	if _, err := l.Replay(nil, fold); dropped != 1 || !l.IsEmpty() || err != nil {
		t.Errorf("dropped %d, and %d are left: %v", dropped, l.Count(), err)
	}
}
