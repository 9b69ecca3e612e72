package framework

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

// A score adds points to rows, or deletes them if it has none.
type score struct {
	Rows   []string
	Points int
}

type scoreRow struct {
	Points int
	Story  string // depends on the order and on the whole envelope of the row's events
}

func (s scoreRow) place() (string, int) {
	return []string{"", "a", "a", "ab"}[s.Points&3], s.Points
}

func scores() *ReadModel[scoreRow] {
	m := NewReadModel[scoreRow]("scores")
	ProjectEach(m, "notes", "scored", func(_ Envelope, e score) []string { return e.Rows }, func(r *Row[scoreRow], at Envelope, e score) {
		r.State.Points += e.Points
		r.State.Story += strconv.Quote(fmt.Sprint(at, r.Exists()))
		if e.Points == 0 {
			r.Delete()
		}
	})
	Index(m, "rank", scoreRow.place)
	return m
}

func keyedNote(key, kind, data string) client.Record {
	r := noteRecord(kind, data)
	r.Key = []byte(key)
	return r
}

func erasureOf(key string) client.Record {
	return keyedNote(key, client.TruncatedType, `{"before":1,"erase":true}`)
}

func foldInChunks(t *rapid.T, d Definition, records []client.Record) *state.Tx {
	database, err := state.Open(state.Config{FS: vfs.NewMem(), Dir: "state"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = database.Close() })
	for i := range records {
		records[i].Offset = int64(i)
	}
	core := NewCore(d, database)
	for chunk := range slices.Chunk(records, rapid.IntRange(1, 30).Draw(t, "chunk")) {
		if err := core.Fold(chunk); err != nil || core.lot.Count() > 0 {
			t.Fatalf("%d parked: %v", core.lot.Count(), err)
		}
	}
	tx := database.Begin()
	t.Cleanup(tx.Discard)
	return tx
}

func TestRowsAndListsEqualARebuildAfterErasures(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var log []client.Record
		erased := map[string]bool{}
		for range rapid.IntRange(10, 40).Draw(t, "events") {
			key := rapid.SampledFrom([]string{"x", "y", "\xff", "z", ""}).Draw(t, "key")
			if key != "" && rapid.IntRange(0, 7).Draw(t, "erase") == 7 {
				log, erased[key] = append(log, erasureOf(key)), true
				continue
			}
			data, _ := json.Marshal(score{rapid.SliceOfN(rapid.StringMatching("[a-h]?"), 1, 4).Draw(t, "rows"), rapid.IntRange(-9, 9).Draw(t, "points")})
			log = append(log, keyedNote(key, "scored", string(data)))
		}
		m := scores()
		live := foldInChunks(t, m.Definition(), log)
		for i, r := range log {
			if erased[string(r.Key)] {
				log[i] = keyedNote(string(r.Key), "scored", "")
			}
		}
		if difference, err := state.Compare(live, foldInChunks(t, m.Definition(), log)); difference != nil || err != nil {
			t.Fatalf("%+v, %v", difference, err)
		}
		for _, entry := range rowJournals.Scan(live) {
			if erased[string(entry.Key)] {
				t.Fatalf("the journal keeps %+v", entry)
			}
		}
		checkPages(t, m, live)
	})
}

// checkPages compares the pages of a list with a scan of all rows.
func checkPages(t *rapid.T, m *ReadModel[scoreRow], tx *state.Tx) {
	from, to := rapid.IntRange(-40, 3).Draw(t, "from"), rapid.IntRange(-3, 40).Draw(t, "to")
	request := ListRequest{
		Index: "rank", List: "a", From: strconv.Itoa(from), To: strconv.Itoa(to),
		Descending: rapid.Bool().Draw(t, "descending"), Limit: rapid.IntRange(1, 3).Draw(t, "limit"),
	}
	var got, want []ListedRow[scoreRow]
	for key, row := range m.rows.Scan(tx) {
		if list, points := row.place(); list == "a" && from <= points && points < to {
			want = append(want, ListedRow[scoreRow]{key[0], row})
		}
	}
	slices.SortStableFunc(want, func(a, b ListedRow[scoreRow]) int { return a.State.Points - b.State.Points })
	if request.Descending {
		slices.Reverse(want)
	}
	for more := true; more; more = request.After != "" {
		page, err := m.List(tx, request)
		if err != nil || len(page.Rows) != min(request.Limit, len(want)-len(got)) {
			t.Fatalf("after %d of %d rows: %+v, %v", len(got), len(want), page, err)
		}
		got, request.After = append(got, page.Rows...), page.Next
	}
	if !slices.Equal(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func TestProjectEach(t *testing.T) {
	m := scores()
	_, tx := foldNotes(t, m.Definition(),
		keyedNote("x", "scored", `{"Rows":["a"],"Points":1}`), keyedNote("y", "scored", `{"Rows":["a"],"Secret":"undeclared"}`),
		keyedNote("x", "scored", `{"Rows":["b","c","","b"],"Points":2}`))
	want := scoreRow{2, `"{notes 0 2 x 1 2030-01-01 00:00:00 +0000 UTC scored /services/notes } false"`}
	for id, exists := range map[string]bool{"a": false, "": false, "b": true, "c": true} {
		if got, found := m.Get(tx, id); found != exists || found && got != want {
			t.Errorf("row %q is %+v, %t", id, got, found)
		}
	}
	var journal string
	for _, entry := range rowJournals.Scan(tx) {
		journal += string(entry.Data)
	}
	if journal != `{"Rows":["a"],"Points":0}` {
		t.Errorf("the journal has %s, want only the declared fields of the shared row's second event", journal)
	}
}

func TestErasureOfStreamsThatOnlyDeletedARow(t *testing.T) {
	m, deletion := scores(), `{"Rows":["a"]}`
	_, tx := foldNotes(t, m.Definition(), keyedNote("x", "scored", deletion), keyedNote("y", "scored", deletion), erasureOf("y"),
		keyedNote("z", "scored", `{"Rows":["a"],"Points":1}`), erasureOf("x"))
	if row, _ := m.Get(tx, "a"); row.Points != 1 {
		t.Errorf("the row of the third stream is %+v", row)
	}
}

func TestErasureKeepsARowWithoutOrigin(t *testing.T) {
	m := scores()
	m.erases = false // as in a release without origins
	core, _ := foldNotes(t, m.Definition(), keyedNote("x", "scored", `{"Rows":["a"],"Points":1}`))
	m.erases = true
	log := []client.Record{keyedNote("y", "scored", `{"Rows":["a"],"Points":2}`), erasureOf("y")}
	log[0].Offset, log[1].Offset = 1, 2
	err := core.Fold(log)
	tx := core.database.Begin()
	defer tx.Discard()
	if row, _ := m.Get(tx, "a"); row.Points != 1 || err != nil {
		t.Errorf("the row is %+v, %v", row, err)
	}
}

func TestNewDeclarationsOutdateAReadModel(t *testing.T) {
	indexed, projected := scores(), scores()
	Index(indexed, "second", scoreRow.place)
	Project(projected, "notes", "second", nil, func(*scoreRow, score) {})
	core, _ := foldNotes(t, scores().Definition(), keyedNote("x", "scored", `{"Rows":["a"],"Points":1}`))
	for m, want := range map[*ReadModel[scoreRow]]bool{scores(): false, indexed: true, projected: true} {
		if got := NewCore(m.Definition(), core.database).Outdated(); got != want {
			t.Errorf("outdated is %t for %q", got, m.shape)
		}
	}
}

func checkBoundsAscend[K Sortable](t *testing.T, texts ...string) {
	t.Helper()
	var previous string
	for _, text := range texts {
		order, err := parseBound[K](text)
		if err != nil || order <= previous {
			t.Errorf("%s does not sort after its predecessor: %v", text, err)
		}
		previous = order
	}
}

func TestSortable(t *testing.T) {
	checkBoundsAscend[int64](t, "-9223372036854775808", "-1", "0", "9", "16", "9223372036854775807")
	checkBoundsAscend[uint64](t, "0", "9", "18446744073709551615")
	checkBoundsAscend[float64](t, "-1e300", "-2", "-0.5", "-0", "0.5", "2", "1e300")
	checkBoundsAscend[string](t, "B", "a", "ab", "null")
	checkBoundsAscend[time.Time](t, "0001-01-01T00:00:00Z", "2030-01-01T01:00:00+02:00", "2030-01-01T00:00:00Z", "2030-01-01T00:00:00.1Z", "9999-01-01T00:00:00Z")
}
