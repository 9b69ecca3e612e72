package recovery

import (
	"slices"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/partitions/snapshots"
)

// versionsPerLookup is how many versions of a stream are read from the index at a time.
const versionsPerLookup = 64

// reconcileStreams moves the start of each truncated stream back to the end of its surviving
// events, or new events would be hidden and erased. After a loss it also repeats all erasures,
// since an older log may have the events with their data.
func (r *repair) reconcileStreams(batch *index.Batch, shard record.Shard, retained map[record.Partition]snapshots.Ranges) error {
	return r.scan(shard, []byte{kinds.RowStreamStart}, func(row, value []byte) error {
		partition, key, start, err := layout.ParseStreamStart(row, value)
		if err != nil {
			return err
		}
		next, err := r.nextVersion(partition, key, retained[partition])
		if err != nil {
			return err
		}
		if next >= start.Start && r.Intact && len(r.Records) == 0 {
			return nil
		}
		start = layout.StreamStart{Start: min(start.Start, next), Erased: min(start.Erased, next)}
		batch.Put(shard, row, start.Append(nil))
		erasure := layout.Erasure{Partition: partition, Key: key, Before: start.Erased}
		erasure.Write(batch, shard)
		return nil
	})
}

// reconcileErasedRecords does the same for the records that were erased by their position.
func (r *repair) reconcileErasedRecords(batch *index.Batch, shard record.Shard, retained map[record.Partition]snapshots.Ranges) error {
	if r.Intact && len(r.Records) == 0 {
		return nil
	}
	return r.repeatRecordErasures(batch, shard, func(erased layout.ErasedRecord) bool {
		kept := retained[erased.Partition]
		return len(kept) > 0 && erased.Offset <= kept[len(kept)-1].Last
	})
}

// repeatRecordErasures forgets the erasures of lost records, whose offsets new ones will get.
func (r *repair) repeatRecordErasures(batch *index.Batch, shard record.Shard, survives func(layout.ErasedRecord) bool) error {
	return r.scan(shard, []byte{kinds.RowErasedRecord}, func(row, value []byte) error {
		erased, err := layout.ParseErasedRecord(row, value)
		if err != nil {
			return err
		}
		erasure := erased.Erasure()
		if !survives(erased) {
			batch.Delete(shard, row)
			erasure.Before = 0
		}
		erasure.Write(batch, shard)
		return nil
	})
}

// nextVersion returns the version after a stream's newest event that the log still has.
func (r *repair) nextVersion(partition record.Partition, key []byte, kept snapshots.Ranges) (int64, error) {
	for from := int64(-1); ; {
		versions, err := r.Index.Versions(partition, key, from, versionsPerLookup, true)
		if err != nil || len(versions) == 0 {
			return 0, err
		}
		for _, v := range versions {
			if slices.ContainsFunc(kept, func(k snapshots.Range) bool { return k.First <= v.Offset && v.Offset <= k.Last }) {
				return v.Version + 1, nil
			}
		}
		if from = versions[len(versions)-1].Version - 1; from < 0 {
			return 0, nil
		}
	}
}
