package oncall

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/state"
)

var epoch = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func open(t testing.TB, config state.Config) *state.Database {
	database, err := state.Open(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { database.Close() })
	return database
}

func apply(tx *state.Tx, stream string, changes ...outbox.Change) {
	outbox.Apply(tx, &event.StoredEvent{Stream: stream, Time: epoch}, changes)
}

func namesOf(kind Kind, effects ...string) (names []Name) {
	for _, effect := range effects {
		names = append(names, Name{Kind: kind, Declared: effect, Effect: effect})
	}
	return names
}

// Names, streams and due times collide often here, and the last item of each page may end before the next page is read.
func TestPagesHaveEachItemOnce(t *testing.T) {
	for seed := range uint64(40) {
		random, kind := rand.New(rand.NewPCG(seed, 0)), []Kind{Calls, Timers}[seed%2]
		tx := state.NewScratch().Begin()
		streams, effects := []string{"a", "a\x00", "a/b", "ab", "é"}, []string{"y", "x", "xx"}
		filter := Filter{Limit: 1 + random.IntN(4)}
		if seed%4 >= 2 {
			filter.Stream = "a"
		}
		var want, got []string
		for n := range 40 {
			c := outbox.Change{Op: outbox.Start, Effect: effects[random.IntN(3)], Key: fmt.Sprint(random.Uint32(), n)}
			if kind == Timers {
				c.Due = new(epoch.Add(time.Duration(random.IntN(3))))
			}
			stream := streams[random.IntN(len(streams))]
			if apply(tx, stream, c); kind == Calls && n%8 == 0 { // Its response outlasts its cancellation.
				apply(tx, stream, (&outbox.Note{Effect: c.Effect, Key: c.Key, State: outbox.Responded}).Change(), outbox.Change{Op: outbox.Cancel, Effect: c.Effect, Key: c.Key})
			}
			if filter.Stream == "" || filter.Stream == stream {
				want = append(want, c.Key)
			}
		}
		isShort := func(stream string) bool { return len(stream) == 2 }
		sources := []Source{{tx, isShort}, {tx, func(stream string) bool { return !isShort(stream) }}}
		for isFirst := true; isFirst || filter.After != ""; isFirst = false {
			after, err := filter.start(kind)
			if err != nil {
				t.Fatal(err)
			}
			page := (&query{Filter: filter, names: namesOf(kind, effects...), after: after, now: epoch}).page(sources)
			for i, it := range page.Items {
				if got = append(got, it.Key); i == len(page.Items)-1 && random.IntN(2) == 0 {
					apply(tx, it.Stream, outbox.Change{Op: outbox.End, Effect: it.Effect(), Key: it.Key})
				}
			}
			filter.After = page.Next
		}
		slices.Sort(want)
		if slices.Sort(got); !slices.Equal(got, want) || tx.Err() != nil {
			t.Fatalf("seed %d: the pages have %d items of %d: %v", seed, len(got), len(want), tx.Err())
		}
	}
}

// withTimers returns a database with timers in as many streams, and queries for the first page and for one in the middle.
func withTimers(t testing.TB, config state.Config, count int) (*state.Database, map[string]*query) {
	database := open(t, config)
	for first := 0; first < count; first += 500 {
		tx := database.Begin()
		for n := first; n < first+500; n++ {
			stream := event.StepID("", "", fmt.Sprint(n)) // Its order differs from that of the due times.
			apply(tx, stream, outbox.Change{Op: outbox.Start, Effect: "t", Key: stream, Due: new(epoch.Add(time.Duration(n+1) * time.Second))})
		}
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
		tx.Discard()
	}
	first := query{Limit: defaultPage, names: namesOf(Timers, "t"), now: epoch}
	middle, failing := first, first
	middle.after.place, failing.State = place{Due: epoch.Add(time.Duration(count/2) * time.Second), Effect: "t"}, "failing"
	return database, map[string]*query{"first": &first, "middle": &middle, "failing": &failing}
}

func TestPageReadsNoMoreRowsInALongList(t *testing.T) {
	rows := map[string][]int{}
	for _, count := range []int{500, 5000} {
		database, queries := withTimers(t, state.Config{FS: state.MemoryFS(), Dir: "d"}, count)
		for name, q := range queries {
			tx, read := database.Begin(), 0
			tx.Restrict(func(string, []string) error { read++; return nil })
			q.page([]Source{{Tx: tx}})
			tx.Discard()
			rows[name] = append(rows[name], read)
		}
	}
	for name, read := range rows {
		if read[0] == 0 || read[0] != read[1] {
			t.Errorf("the %s page reads %v rows", name, read)
		}
	}
}

func BenchmarkPageOfTimers(b *testing.B) {
	for _, count := range []int{1000, 1_000_000} {
		database, queries := withTimers(b, state.Config{Dir: b.TempDir()}, count)
		for _, name := range []string{"first", "middle"} {
			b.Run(fmt.Sprint(count, "/", name), func(b *testing.B) {
				for b.Loop() {
					tx := database.Begin()
					queries[name].page([]Source{{Tx: tx}})
					tx.Discard()
				}
			})
		}
	}
}

func TestPageOfCallsInAState(t *testing.T) {
	database := open(t, state.Config{FS: state.MemoryFS(), Dir: "d"})
	tx := database.Begin()
	for _, key := range []string{"a1", "b1", "c1", "c2", "d1"} {
		apply(tx, key[:1], outbox.Change{Op: outbox.Start, Effect: "x", Key: key})
	}
	apply(tx, "a", outbox.Change{Op: outbox.Start, Effect: "y", Key: "a2"}, (&outbox.Note{Effect: "y", Key: "a2", State: outbox.Failing}).Change())
	for key, noted := range map[string]outbox.State{"b1": outbox.Failing, "c2": outbox.Failing, "d1": outbox.GivenUp} {
		apply(tx, key[:1], (&outbox.Note{Effect: "x", Key: key, State: noted}).Change())
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	tx = database.Begin()
	defer tx.Discard()
	all := []string{"a1", "b1", "c1", "c2", "d1"}
	for filter, want := range map[string][]string{"": all, pending: all, started: {"a1", "c1"}, "failing": {"b1", "c2", "d1"}, "given-up": {"d1"}} {
		var got []string
		q := query{State: filter, Limit: 1, names: namesOf(Calls, "x"), now: epoch}
		for isFirst := true; isFirst || q.After != ""; isFirst = false {
			q.after, _ = q.start(Calls) // It is the end of a page.
			page := q.page([]Source{{Tx: tx}})
			for _, it := range page.Items {
				got = append(got, it.Key)
			}
			q.After = page.Next
		}
		if !slices.Equal(got, want) || tx.Err() != nil {
			t.Errorf("the state %q selects %v, not %v: %v", filter, got, want, tx.Err())
		}
	}
}
