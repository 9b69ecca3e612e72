package snapshots

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// The tests use one partition of one shard.
const partition record.Partition = 7

var discard = slog.New(slog.DiscardHandler)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newShard(t *testing.T) Shard {
	t.Helper()
	db, err := index.Open(index.Config{FS: vfs.NewMem(), Dir: "index", CacheBytes: 1 << 20, Logger: discard, Fatal: func(err error) { t.Error(err) }})
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	return Shard{ID: 1, Index: db}
}

// snapshotOf returns the snapshot of a shard that has the partition's row and whatever add writes.
func snapshotOf(t *testing.T, row layout.PartitionRow, add func(*index.Batch)) io.Reader {
	t.Helper()
	s := newShard(t)
	batch := s.Index.NewBatch()
	defer batch.Close()
	batch.Put(s.ID, layout.PartitionKey(partition), row.Append(nil))
	batch.SetApplied(s.ID, 99)
	if add != nil {
		add(batch)
	}
	must(t, batch.Commit())
	write, release, err := s.Snapshot(discard)
	must(t, err)
	defer release()
	var snapshot bytes.Buffer
	must(t, write(&snapshot))
	return &snapshot
}

// An entry describes a log entry with one batch.
type entry struct {
	first, last record.Offset
	timestamp   int64
	rewrite     bool
	stale       bool // it was built in an earlier term than the one that committed it
	commands    []byte
}

// entriesOf numbers the entries from 1 and puts each into the segment of its number.
func entriesOf(list ...entry) Entries {
	return func(visit func(replication.Committed) error) error {
		if err := visit(replication.Committed{}); err != nil { // one of Raft's own
			return err
		}
		for i, e := range list {
			if e.rewrite {
				rewrite := layout.Rewrite{Partition: partition, First: e.first, Last: e.last, Term: 1, MaxTimestamp: e.timestamp}
				e.commands = rewrite.Append(nil)
			}
			row := record.BatchInfo{Partition: partition, BaseOffset: e.first, LastOffsetDelta: int32(e.last - e.first), Bytes: 100, MaxTimestamp: e.timestamp}
			committed := replication.Committed{
				Index: record.Index(i + 1), Term: 1, Position: segment.PositionAt(int64(i+1), 4096),
				Tail: record.AppendFooter(nil, []record.BatchInfo{row}, e.commands, 1),
			}
			if e.stale {
				committed.Term++
			}
			if err := visit(committed); err != nil {
				return err
			}
		}
		return nil
	}
}

// runsOf returns "first-last@entry/timestamp" for each run of the partition.
func runsOf(t *testing.T, s Shard) string {
	t.Helper()
	runs, err := s.Index.Runs(partition, 0, 1000, nil)
	must(t, err)
	var list []string
	for _, r := range runs {
		list = append(list, fmt.Sprintf("%d-%d@%d/%d", r.First, r.Last, r.Index, r.MaxTimestamp))
	}
	return strings.Join(list, " ")
}

func TestRebuildRuns(t *testing.T) {
	const corrupt = "corrupt"
	for name, test := range map[string]struct {
		row        layout.PartitionRow
		add        func(*index.Batch)
		entries    []entry
		acceptLoss bool
		want       string
	}{
		"timestamps never fall": {
			row:     layout.PartitionRow{TimestampFloor: 5},
			entries: []entry{{last: 1, timestamp: 3}, {first: 2, last: 2, timestamp: 9}, {first: 3, last: 5, timestamp: 7}},
			want:    "0-1@1/5 2-2@2/9 3-5@3/9",
		},
		"before the log start": {
			row: layout.PartitionRow{LogStart: 3}, entries: []entry{{last: 1}, {first: 2, last: 4}}, want: "2-4@2/0",
		},
		"deleted topic": {row: layout.PartitionRow{Dropped: true, HighWatermark: 9}, entries: []entry{{last: 1}}},
		"skipped and stale entries": {
			add:     func(b *index.Batch) { b.Put(1, layout.SkippedKey(1), nil) },
			entries: []entry{{last: 8}, {last: 6, stale: true}, {last: 1}},
			want:    "0-1@3/0",
		},
		"rewrite of retained runs": {
			row:     layout.PartitionRow{Rewritten: true, HighWatermark: 6},
			entries: []entry{{last: 1}, {first: 2, last: 3}, {first: 4, last: 5}, {last: 3, rewrite: true}},
			want:    "0-3@4/0 4-5@3/0",
		},
		"rewrite of removed runs": {
			row:     layout.PartitionRow{Rewritten: true, HighWatermark: 6},
			entries: []entry{{first: 4, last: 5, timestamp: 2}, {last: 3, timestamp: 8, rewrite: true}},
			want:    "0-3@2/8 4-5@1/8",
		},
		"missing start":  {entries: []entry{{first: 2, last: 3}}, want: corrupt},
		"missing middle": {entries: []entry{{last: 1}, {first: 3, last: 3}}, want: corrupt},
		"accepted gap":   {entries: []entry{{last: 1}, {first: 3, last: 3}}, acceptLoss: true, want: "0-1@1/0 3-3@2/0"},
		"overlap":        {entries: []entry{{last: 1}, {first: 1, last: 3}}, acceptLoss: true, want: corrupt},
		"missing end":    {row: layout.PartitionRow{HighWatermark: 3}, entries: []entry{{last: 1}}, want: corrupt},
		"accepted end":   {row: layout.PartitionRow{HighWatermark: 3}, entries: []entry{{last: 1}}, acceptLoss: true, want: "0-1@1/0"},
		"only an epoch":  {add: func(b *index.Batch) { b.PutEpoch(1, partition, 1, 0) }, want: corrupt},
		"missing rewrite": {
			row: layout.PartitionRow{Rewritten: true}, entries: []entry{{first: 4, last: 5}}, want: corrupt,
		},
		"gap that was accepted earlier": {
			row: layout.PartitionRow{Rewritten: true, HasGaps: true}, entries: []entry{{first: 4, last: 5}}, want: "4-5@1/0",
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, invalidated := newShard(t), false
			s.AcceptLoss = test.acceptLoss
			err := s.Restore(snapshotOf(t, test.row, test.add), 42, entriesOf(test.entries...), func() { invalidated = true })
			got, wantApplied := corrupt, record.Index(0) // A failed restore must run again at the next start.
			if !errors.Is(err, record.ErrCorrupt) {
				must(t, err)
				got, wantApplied = runsOf(t, s), 42
			}
			applied, err := s.Index.Applied(s.ID)
			must(t, err)
			if got != test.want || applied != wantApplied || !invalidated {
				t.Errorf("got %q, want %q; applied %d, invalidated %v", got, test.want, applied, invalidated)
			}
		})
	}
}

func TestRebuildVersions(t *testing.T) {
	const count = restoreBatch + 1
	var list []entry
	for offset := range record.Offset(count) {
		body := streams.AppendVersion(streams.AppendVersionsHeader(nil, partition, offset), []byte("k"), int64(offset), 0, streams.EventID{1})
		list = append(list, entry{first: offset, last: offset, commands: record.AppendCommand(nil, kinds.CommandVersions, body)})
	}
	s := newShard(t)
	must(t, s.Restore(snapshotOf(t, layout.PartitionRow{}, nil), count, entriesOf(list...), func() {}))
	versions, err := s.Index.Versions(partition, []byte("k"), 0, 2*count, false)
	must(t, err)
	if len(versions) != count {
		t.Fatalf("%d versions, want %d", len(versions), count)
	}
	for i, v := range versions {
		if v.Version != int64(i) || v.Offset != record.Offset(i) || v.EventID != [16]byte{1} {
			t.Fatalf("version %d: %+v", i, v)
		}
	}
}

func TestSegmentRowsDescribeThisNode(t *testing.T) {
	s := newShard(t)
	snapshot := snapshotOf(t, layout.PartitionRow{}, func(b *index.Batch) { b.Put(1, layout.SegmentKey(50), layout.AppendSegmentRow(nil, 1)) })
	must(t, s.Restore(snapshot, 2, entriesOf(entry{last: 1, timestamp: 3}, entry{first: 2, last: 2}), func() {}))
	for number, want := range map[int64]bool{1: false, 2: true, 50: false} {
		if _, open, err := s.Index.Get(s.ID, layout.SegmentKey(number)); err != nil || open != want {
			t.Errorf("segment %d awaits its summary: %v, %v", number, open, err)
		}
	}
	sums, err := s.Index.Segment(1)
	must(t, err)
	if want := []index.SegmentPartition{{Partition: partition, NextOffset: 2, MaxTimestamp: 3, Bytes: 100}}; !slices.Equal(sums[s.ID], want) {
		t.Errorf("sums %+v, want %+v", sums, want)
	}
}

func TestUnknownFormatChangesNothing(t *testing.T) {
	s := newShard(t)
	must(t, s.Restore(snapshotOf(t, layout.PartitionRow{}, nil), 1, entriesOf(entry{last: 1}), func() {}))
	for _, snapshot := range []string{"", "\x02"} {
		err := s.Restore(strings.NewReader(snapshot), 2, entriesOf(), func() { t.Error("invalidated") })
		if runs := runsOf(t, s); err == nil || runs != "0-1@1/0" {
			t.Errorf("snapshot %q: %v, runs %q", snapshot, err, runs)
		}
	}
}

func TestIsComplete(t *testing.T) {
	older, newer := entry{last: 1}, entry{first: 2, last: 3}
	for name, test := range map[string]struct {
		row     layout.PartitionRow
		indexed []entry
		want    bool
	}{
		"all runs":           {indexed: []entry{older, newer}, want: true},
		"newest run missing": {indexed: []entry{older}},
		"no runs":            {},
		"expired":            {row: layout.PartitionRow{LogStart: 4}, want: true},
		"deleted":            {row: layout.PartitionRow{Dropped: true}, want: true},
	} {
		s := newShard(t)
		must(t, s.Restore(snapshotOf(t, test.row, nil), 2, entriesOf(test.indexed...), func() {}))
		if got, err := s.IsComplete(entriesOf(older, newer)); err != nil || got != test.want {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}

func TestRetainedOffsets(t *testing.T) {
	retained, err := newShard(t).RetainedOffsets(entriesOf(
		entry{first: 10, last: 11}, entry{first: 12, last: 13}, entry{first: 20, last: 21}, entry{first: 22, last: 29, stale: true},
		entry{first: 30, last: 31}, entry{last: 4, rewrite: true}, entry{first: 14, last: 20, rewrite: true},
	))
	if want := (Ranges{{0, 4}, {10, 21}, {30, 31}}); err != nil || !slices.Equal(retained[partition], want) {
		t.Errorf("retained %v, %v, want %v", retained, err, want)
	}
}
