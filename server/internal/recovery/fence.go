package recovery

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/coordination/transaction"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// fence begins a new history at r.ends, and takes their rights from the clients that are still running.
// It does so even if nothing seems to be lost, since an old copy of a directory looks intact.
func (r *repair) fence() error {
	now, limits := time.Now(), r.ends
	if r.Intact { // The shards agree, so a group that is ahead was put there on purpose.
		limits = nil
	}
	for shard := range r.shards {
		err := errors.Join(
			r.rewriteRows(shard, kinds.RowTransaction, func(_, value []byte) ([]byte, error) { return transaction.FencedRow(value, now) }),
			r.rewriteRows(shard, kinds.RowGroup, func(key, value []byte) ([]byte, error) { return group.FencedRow(key, value, limits, now) }),
		)
		if err != nil {
			return fmt.Errorf("shard %d: fence the clients: %w", shard, err)
		}
	}
	return r.update(func(batch *index.Batch) error {
		return r.metadata.BeginHistory(now, r.Cluster, r.ends, rowWriter(batch, record.Metadata))
	})
}

// rewriteRows replaces the value of each row of a kind, and deletes the row if the new value is nil.
func (r *repair) rewriteRows(shard record.Shard, kind byte, rewrite func(key, value []byte) ([]byte, error)) error {
	return r.update(func(batch *index.Batch) error {
		return r.scan(shard, []byte{kind}, func(key, value []byte) error {
			next, err := rewrite(key[1:], value)
			if err == nil && !bytes.Equal(next, value) {
				rowWriter(batch, shard)(key, next)
			}
			return err
		})
	})
}

// readEnds sets r.ends from an index that agrees with the log.
func (r *repair) readEnds() error {
	r.ends = map[record.Partition]record.Offset{}
	for topic := range r.view.Topics() {
		for _, p := range topic.Partitions {
			row, err := layout.ReadPartitionRow(r.Index, p.Shard, p.Partition)
			if err != nil {
				return err
			}
			last, found, err := r.Index.LastRun(p.Partition)
			if err != nil {
				return err
			}
			if r.ends[p.Partition] = max(row.LogStart, row.HighWatermark); found {
				r.ends[p.Partition] = max(r.ends[p.Partition], last.Last+1)
			}
		}
	}
	return nil
}
