package state_test

import (
	"errors"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/services/state"
)

// Large commits of a Bulk become tables and small ones batches. Both must equal plain transactions.
func TestBulkEqualsTransactions(t *testing.T) {
	fs := vfs.NewCrashableMem()
	plain, database := open(t, vfs.NewMem()), open(t, fs)
	defer plain.Close()
	defer database.Close()
	bulk := database.BeginBulk()
	defer bulk.Discard()
	random := rand.New(rand.NewPCG(1, 2))
	key := func(n int) string { return strings.Repeat("long\x00", n%4*n%30) + strconv.Itoa(n) }
	compare := func(database *state.Database) {
		t.Helper()
		left, right := plain.Begin(), database.Begin()
		defer left.Discard()
		defer right.Discard()
		if difference, err := state.Compare(left, right); difference != nil || err != nil {
			t.Fatalf("difference %v, error %v", difference, err)
		}
		for n := range 200 { // Unlike a scan, these reads use the filter and the recent values.
			want, _ := table.Get(left, key(n))
			if got, _ := table.Get(right, key(n)); got != want {
				t.Fatalf("row %d is %v, want %v", n, got, want)
			}
		}
	}
	for _, writes := range []int{20_000, 20_000, 20_000, 500, 20_000} {
		tx := plain.Begin()
		for range writes {
			n, kind := random.IntN(20_000), random.IntN(5)
			for _, tx := range []*state.Tx{tx, bulk.Lane(int32(n % 3))} {
				switch kind {
				case 0:
					table.Delete(tx, key(n))
				case 1:
					table.Put(tx, row{n}, key(n))
				default:
					table.Update(tx, func(r *row, _ bool) { r.N++ }, key(n))
				}
			}
		}
		check(t, errors.Join(tx.Commit(), bulk.Commit()))
		compare(database)
	}
	crashed := open(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	defer crashed.Close()
	compare(crashed)
}

func TestBulkWithBadRowWritesNothing(t *testing.T) {
	database := open(t, vfs.NewMem())
	defer database.Close()
	for _, rows := range []int{1, 10_000} {
		bulk := database.BeginBulk()
		for n := range rows {
			table.Put(bulk.Lane(0), row{n}, strconv.Itoa(n))
		}
		state.NewTable[chan int]("bad").Update(bulk.Lane(1), func(*chan int, bool) {}, "k")
		err := bulk.Commit()
		bulk.Discard()
		tx := database.Begin()
		if written := len(scan(tx)); !errors.Is(err, state.ErrRow) || written > 0 {
			t.Errorf("%d of %d rows were written, error %v", written, rows, err)
		}
		tx.Discard()
	}
}
