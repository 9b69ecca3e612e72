package state_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/services/state"
)

// Open transactions keep their view while others commit, whether or not a row was used recently.
func TestSnapshotIsolation(t *testing.T) {
	database, random := open(t, vfs.NewMem()), rand.New(rand.NewPCG(1, 1))
	filler := state.NewTable[string]("filler")
	type view struct {
		tx   *state.Tx
		rows map[string]int
	}
	rows := map[string]int{}
	views := []view{{tx: database.Begin()}, {tx: database.Begin()}, {tx: database.Begin()}}
	for step := 1; step <= 4000; step++ {
		key, v, tx := fmt.Sprint(random.IntN(8)), &views[random.IntN(len(views))], database.Begin()
		switch n := random.IntN(100); {
		case n < 15:
			table.Update(tx, func(r *row, _ bool) { r.N += step }, key)
			rows[key] += step
		case n < 20:
			table.Delete(tx, key)
			delete(rows, key)
		case n < 22:
			filler.Put(tx, strings.Repeat("x", 1<<20))
		case n < 23:
			check(t, database.Reset())
			clear(rows)
		case n < 40:
			v.tx.Discard()
			*v = view{database.Begin(), maps.Clone(rows)}
		default:
			if got, found := table.Get(v.tx, key); got.N != v.rows[key] || found != (got.N > 0) {
				t.Fatalf("step %d: row %s is %d (found: %v), want %d", step, key, got.N, found, v.rows[key])
			}
		}
		check(t, tx.Commit())
	}
	for _, v := range views {
		v.tx.Discard()
	}
	check(t, database.Close())
}
