package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"sort"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A Restored is the index of a node that was restored from a backup. Its shards agree with each other,
// as after a power failure, so it needs no Repair.
type Restored struct {
	repair
}

// OpenRestored reads the metadata of an index to which all entries of a backup have been applied.
func OpenRestored(db *index.Index, dataShards int) (*Restored, error) {
	r := &Restored{repair{Index: db, DataShards: dataShards, Intact: true, metadata: meta.New(meta.Config{})}}
	if err := r.scan(record.Metadata, nil, r.metadata.Load); err != nil {
		return nil, err
	}
	r.view = r.metadata.View()
	return r, nil
}

// View returns the metadata of the backup.
func (r *Restored) View() *meta.View { return r.view }

// AlterAccess changes users, ACLs and delegation tokens. View does not show the change.
func (r *Restored) AlterAccess(changed []access.Row) error {
	return r.update(func(batch *index.Batch) error {
		return r.metadata.Replay(meta.AccessRecord(changed), rowWriter(batch, record.Metadata))
	})
}

// Erase hides a stream's events below a version, as far as the backup has them, and reports whether any
// were not erased yet. The node redacts them once it runs.
func (r *Restored) Erase(at meta.PartitionInfo, key []byte, before int64) (changed bool, err error) {
	newest, err := r.Index.Versions(at.Partition, key, -1, 1, true)
	if err != nil || len(newest) == 0 {
		return false, err
	}
	start, err := layout.ReadStreamStart(r.Index, at.Shard, at.Partition, key)
	if before = min(before, newest[0].Version+1); err != nil || before <= start.Erased {
		return false, err
	}
	row, err := layout.ReadPartitionRow(r.Index, at.Shard, at.Partition)
	if err != nil {
		return false, err
	}
	row.Truncated, start = true, start.After(&layout.Truncation{Before: before, Erase: true})
	return true, r.update(func(batch *index.Batch) error {
		batch.Put(at.Shard, layout.PartitionKey(at.Partition), row.Append(nil))
		batch.Put(at.Shard, layout.StreamStartKey(at.Partition, key), start.Append(nil))
		return nil
	})
}

// EraseRecord is Erase for a record without a key. The node leaves a record with another timestamp alone.
func (r *Restored) EraseRecord(at meta.PartitionInfo, offset record.Offset, timestamp int64) (changed bool, err error) {
	last, found, err := r.Index.LastRun(at.Partition)
	if err != nil || !found || offset > last.Last {
		return false, err
	}
	if _, known, err := layout.ReadErasedRecord(r.Index, at.Shard, at.Partition, offset); err != nil || known {
		return false, err
	}
	return true, r.update(func(batch *index.Batch) error {
		layout.ErasedRecord{Partition: at.Partition, Offset: offset, Timestamp: timestamp}.Write(batch, at.Shard)
		return nil
	})
}

// EraseCopied is Erase for the events that a topic restore has copied into an event store.
func (r *Restored) EraseCopied(topic *meta.Topic, key []byte, before int64) (changed bool, err error) {
	copied, err := CopiedVersions(r.Index, topic, key)
	if err != nil {
		return false, err
	}
	return r.Erase(topic.Partitions[streams.PartitionFor(key, len(topic.Partitions))], key, min(before, copied))
}

// CopiedVersions returns how many events of a stream a restore has copied into an event store. The later ones are
// the topic's own, whatever its original has at their versions.
func CopiedVersions(db *index.Index, topic *meta.Topic, key []byte) (int64, error) {
	number := streams.PartitionFor(key, len(topic.Partitions))
	id := topic.Partitions[number].Partition
	newest, err := db.Versions(id, key, -1, 1, true)
	if err != nil || len(newest) == 0 {
		return 0, err
	}
	copied := sort.Search(int(newest[0].Version+1), func(version int) bool {
		found, failed := db.Versions(id, key, int64(version), 1, false)
		err = cmp.Or(err, failed)
		return len(found) == 0 || !topic.HasCopied(number, found[0].Offset)
	})
	return int64(copied), err
}

// MayHave reports whether a topic may have unerased records of a key that were, or later became, its events
// below a version.
func (r *Restored) MayHave(topic *meta.Topic, key []byte, before int64) (bool, error) {
	if !topic.Options.EventStore {
		return true, nil
	}
	at := topic.Partitions[streams.PartitionFor(key, len(topic.Partitions))]
	if row, err := layout.ReadPartitionRow(r.Index, at.Shard, at.Partition); err != nil || topic.IsConverted() && !row.Indexed() {
		return true, err
	}
	newest, err := r.Index.Versions(at.Partition, key, -1, 1, true)
	if err != nil || len(newest) == 0 {
		return false, err
	}
	start, err := layout.ReadStreamStart(r.Index, at.Shard, at.Partition, key)
	return start.Erased < min(before, newest[0].Version+1), err
}

// Finish makes the index that of a new cluster with one node. It repeats all erasures, because the backup
// has the entries from before them.
func (r *Restored) Finish(nodes *members.Registry, restore meta.Restore) error {
	for shard := range r.shards {
		err := r.update(func(batch *index.Batch) error {
			if err := r.repeatRecordErasures(batch, shard, func(layout.ErasedRecord) bool { return true }); err != nil {
				return err
			}
			return r.scan(shard, []byte{kinds.RowStreamStart}, func(row, value []byte) error {
				partition, key, start, err := layout.ParseStreamStart(row, value)
				if err == nil && start.Erased > 0 {
					(&layout.Erasure{Partition: partition, Key: key, Before: start.Erased}).Write(batch, shard)
				}
				return err
			})
		})
		if err != nil {
			return fmt.Errorf("shard %d: repeat the erasures: %w", shard, err)
		}
	}
	err := r.update(func(batch *index.Batch) error {
		used := meta.Usage{SkipProducerIDs: skippedProducerIDs, Registry: nodes, Restore: &restore}
		return r.metadata.Reconcile(used, rowWriter(batch, record.Metadata))
	})
	if err = errors.Join(err, r.readEnds()); err != nil {
		return err
	}
	return r.fence()
}
