package simtest

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"reflect"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server"
)

// An erasure changes the index first, so clients cannot tell whether a cache still has the erased batch.
// This check therefore reads from the nodes' logs, as a fetch would that had looked up its runs before.

// A storedBatch is the place of a batch in one node's log.
type storedBatch struct {
	node  int32
	shard *log.Shard
	entry log.EntryInfo
	row   record.BatchInfo
}

// has reads the batch through the caches, and reports whether it contains a text.
func (b *storedBatch) has(text string) bool {
	batch, f, err := b.shard.ReadSequential(b.entry.Index, b.entry.Position, b.row.Position, b.row.Bytes)
	if err != nil {
		return false
	}
	defer f.Release()
	return bytes.Contains(batch, []byte(text))
}

// logOf returns a node's log, which is no part of the server's API.
func logOf(s *server.Server) *log.Log {
	return (*log.Log)(reflect.ValueOf(s).Elem().FieldByName("log").UnsafePointer())
}

// batchesWith returns the batches of all nodes that contain a text.
func (c *Cluster) batchesWith(text string) (found []storedBatch) {
	for _, m := range c.machines {
		for number := 1; m.server != nil && number <= c.shards; number++ {
			shard := logOf(m.server).Shard(record.Shard(number))
			// A flipped bit may end the scan, and the other nodes suffice then.
			_ = shard.Scan(0, math.MaxInt64, func(entry log.EntryInfo, tail []byte) error {
				footer, _ := record.ParseFooter(tail) // Raft's own entries have no batches.
				for i := range footer.BatchCount() {
					if b := (storedBatch{m.id, shard, entry, footer.Batch(i)}); b.has(text) {
						found = append(found, b)
					}
				}
				return nil
			})
		}
	}
	return found
}

// eraseCachedPerson erases a stream that every node has just read into its caches. It runs without faults.
// The stream was written before the episodes, so it has left the tail cache.
func (r *run) eraseCachedPerson(ctx context.Context, p *person) error {
	if err := p.write(ctx, r.work, "second"); err != nil {
		return err
	}
	batches := r.cluster.batchesWith(p.secret())
	if len(batches) == 0 {
		return fmt.Errorf("no log has the %s before its erasure", p.secret())
	}
	ctx, cancel := context.WithTimeout(ctx, eraseWithin)
	defer cancel()
	if err := p.eraseNow(ctx, r, true); err != nil {
		return err
	}
	for _, b := range batches {
		if b.has(p.secret()) {
			return fmt.Errorf("a cache of node %d still has the erased %s", b.node, p.secret())
		}
	}
	return nil
}
