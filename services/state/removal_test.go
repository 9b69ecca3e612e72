package state

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestRemovalFreesThePartitions(t *testing.T) {
	d, err := Open(Config{FS: MemoryFS(), Dir: "svc"})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	rows, tx := NewTable[int]("t"), d.Begin()
	for n := range 6000 {
		stream := strconv.Itoa(n)
		rows.Put(tx, n, stream)
		tx.PutCause(Cause{Stream: stream, ID: fmt.Sprintf("%x", sha256.Sum256([]byte(stream)))}, time.Unix(0, 0))
		tx.SetFolded("own", int32(n%3), 7)
	}
	if err := errors.Join(tx.Commit(), d.Compact(t.Context())); err != nil {
		t.Fatal(err)
	}
	before := d.pebble.Metrics().Total().TablesSize
	tx = d.Begin()
	tx.SetFolded("own", 0, 8) // A running service always has rows in memory.
	removal := Removal{Partitions: []int32{0, 1}, Of: 3, StreamOf: func(_ string, key []string) (string, error) { return key[0], nil }}
	if err := errors.Join(tx.Commit(), d.Remove(t.Context(), removal), d.Compact(t.Context())); err != nil {
		t.Fatal(err)
	}
	// Pebble's background work, such as collecting statistics, holds on to old tables while it runs.
	testcluster.Eventually(t, "the space is free", func(context.Context) error {
		if m := d.pebble.Metrics(); m.Total().TablesSize > before/2 || m.Table.ZombieCount > 0 {
			return fmt.Errorf("the tables had %d bytes, and now:\n%s", before, m)
		}
		return nil
	})
	tx = d.Begin()
	defer tx.Discard()
	for n := range 6000 {
		if _, found := rows.Get(tx, strconv.Itoa(n)); found != (client.PartitionOf(strconv.Itoa(n), 3) == 2) {
			t.Fatalf("row %d is there: %t", n, found)
		}
	}
	if folded := tx.Folded().String(); folded != "own:0,0,7" {
		t.Errorf("the checkpoints are %s", folded)
	}
}
