package backup

import (
	"errors"
	"math"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// logStarts has the first local offset of each partition of a shard that is not deleted.
type logStarts map[record.Partition]record.Offset

// eachLiveRun visits the local runs of a shard that clients can still read.
func eachLiveRun(db *index.Index, shard record.Shard, visit func(*index.Run)) (logStarts, error) {
	starts := logStarts{}
	if shard == record.Metadata {
		return starts, nil
	}
	rows, scanError := db.Scan(shard, []byte{kinds.RowPartition})
	for key, value := range rows {
		row, err := layout.ParsePartitionRow(value)
		if err != nil {
			return nil, err
		}
		if partition, ok := layout.ParsePartitionKey(key); ok && !row.Dropped {
			starts[partition] = row.LocalStart()
		}
	}
	err := scanError()
	for partition, start := range starts {
		err = errors.Join(err, cleaner.EachRun(db, partition, start, math.MaxInt64, func(run *index.Run) (bool, error) {
			if !run.IsCold() { // A running node may just have moved it.
				visit(run)
			}
			return true, nil
		}))
	}
	return starts, err
}

// liveIn returns the partitions that have a live run in an entry.
func (starts logStarts) liveIn(db *index.Index, entry record.Index, footer record.Footer) (map[record.Partition]bool, error) {
	live := map[record.Partition]bool{}
	check := func(partition record.Partition, last record.Offset) error {
		if start, exists := starts[partition]; !exists || last < start {
			return nil
		}
		runs, err := db.Runs(partition, last, 1, nil)
		if len(runs) > 0 && runs[0].Index == entry {
			live[partition] = true
		}
		return err
	}
	if rewrite, ok := layout.FindRewrite(footer); ok {
		return live, check(rewrite.Partition, rewrite.Last)
	}
	for i := range footer.BatchCount() {
		if row := footer.Batch(i); endsRun(footer, i) {
			if err := check(row.Partition, row.NextOffset()-1); err != nil {
				return nil, err
			}
		}
	}
	return live, nil
}

func endsRun(footer record.Footer, row int) bool {
	return row == footer.BatchCount()-1 || footer.PartitionOf(row+1) != footer.PartitionOf(row)
}

// appendLive appends an entry that has only the live batches of another one. For the other partitions it
// is as if the entry's segment had been removed, so the result can only precede a snapshot in which they
// are dead. dst must be empty.
func (starts logStarts) appendLive(dst []byte, footer record.Footer, live map[record.Partition]bool,
	appendBatch func([]byte, record.BatchInfo) ([]byte, error),
) (_ []byte, err error) {
	var rows []record.BatchInfo
	for i := range footer.BatchCount() {
		// A live run keeps its last batch, since only batches keep the cleaner from removing a segment.
		row := footer.Batch(i)
		if !live[row.Partition] || row.NextOffset() <= starts[row.Partition] && !endsRun(footer, i) {
			continue
		}
		if dst, err = appendBatch(dst, row); err != nil {
			return nil, err
		}
		row.Position = uint32(len(dst)) - row.Bytes
		rows = append(rows, row)
	}
	var commands []byte
	for command := range footer.Commands() {
		if partition, ofEvents := streams.PartitionOf(command); !ofEvents || live[partition] {
			commands = record.AppendCommand(commands, command.Kind, command.Body)
		}
	}
	return record.AppendFooter(dst, rows, commands, footer.Term), nil
}
