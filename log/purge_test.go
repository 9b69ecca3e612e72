package log

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

const purgedBatchBytes = record.BatchHeaderBytes + 600

// sharedEntry returns an entry with a batch to purge and one to keep.
func sharedEntry() (e Entry, doomed, kept []byte) {
	doomed, kept = command(0, 1, 600, 1)[:purgedBatchBytes], command(0, 1, 600, 2)[:purgedBatchBytes]
	rows := []record.BatchInfo{{Partition: 1, Bytes: purgedBatchBytes}, {Partition: 2, Position: purgedBatchBytes, Bytes: purgedBatchBytes}}
	return Entry{Index: 1, Term: 1, Payload: record.AppendFooter(slices.Concat(doomed, kept), rows, nil, 1)}, doomed, kept
}

func withoutFirstBatch(_ EntryInfo, footer record.Footer) ([]byte, error) {
	if footer.BatchCount() < 2 {
		return nil, nil
	}
	return record.AppendFooter(nil, []record.BatchInfo{footer.Batch(1)}, nil, footer.Term), nil
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func purgeAll(t *testing.T, s *Shard) {
	t.Helper()
	for _, info := range s.log.Segments() {
		plan, err := s.PlanPurge(info.Number, withoutFirstBatch)
		if noError(t, err); plan != nil {
			noError(t, s.Compact(plan.LastInRaftLog()))
			noError(t, plan.Run())
		}
	}
}

func isOnDisk(t *testing.T, fs FS, b []byte) bool {
	t.Helper()
	names, err := fs.List("log")
	noError(t, err)
	return slices.ContainsFunc(names, func(name string) bool {
		f, err := fs.Open("log/" + name)
		noError(t, err)
		content, err := readAll(f, 1<<20)
		noError(t, errors.Join(err, f.Close()))
		return bytes.Contains(content, b)
	})
}

// firstPosition is that of the first record of a log.
var firstPosition = segment.PositionAt(1, segment.SegmentHeaderBlock)

// wantPurged checks the disk and all ways to read the shared entry.
func wantPurged(t *testing.T, s *Shard) {
	t.Helper()
	_, doomed, kept := sharedEntry()
	if isOnDisk(t, s.log.config.FS, doomed) {
		t.Fatal("the purged batch is on disk")
	}
	inEntry := func(i record.Index, pos record.Position, start, bytes uint32) ([]byte, *frame.Frame, error) {
		return s.ReadInEntry(&index.Run{Index: i, Term: 1, Position: pos, Start: start, Bytes: bytes})
	}
	for _, read := range []func(record.Index, record.Position, uint32, uint32) ([]byte, *frame.Frame, error){s.Read, inEntry, s.ReadSequential} {
		if _, _, err := read(1, firstPosition, 0, purgedBatchBytes); !errors.Is(err, ErrNotFound) {
			t.Fatalf("reading the purged batch: %v", err)
		}
		b, f, err := read(1, firstPosition, purgedBatchBytes, purgedBatchBytes)
		if err != nil || !bytes.Equal(b, kept) {
			t.Fatalf("reading the other batch: %v", err)
		}
		f.Release()
	}
}

func TestPurge(t *testing.T) {
	for _, config := range []Config{modeConfig(vfs.NewMem(), false), modeConfig(vfs.NewMem(), true)} {
		config.TailBytes = 1 << 20
		l := open(t, config)
		s := l.Shard(1)
		shared, _, _ := sharedEntry()
		appendAll(t, s, shared, entry(2, 1, 100))
		appendAll(t, l.Shard(2), shared)
		plan, err := s.PlanPurge(1, withoutFirstBatch)
		if noError(t, err); !errors.Is(plan.Run(), ErrNeeded) {
			t.Fatal("an entry of the Raft log was purged")
		}
		purgeAll(t, s)
		wantPin(t, l.Shard(2), shared)
		purgeAll(t, l.Shard(2))
		purgeAll(t, s)
		wantPurged(t, s)
		noError(t, l.CheckSegment(t.Context(), 1, func(int) error { return nil }))
		if stats := l.Stats(); stats.SegmentsPurged != 2 || stats.Damaged != 0 {
			t.Errorf("%d segments purged, %d damaged records", stats.SegmentsPurged, stats.Damaged)
		}
		noError(t, errors.Join(s.FinishPurging(7), l.Close()))
		s = open(t, config).Shard(1)
		wantPurged(t, s)
		wantPin(t, s, entry(2, 1, 100))
		if mark, err := s.PurgeMark(); mark != 7 {
			t.Errorf("mark %d, %v", mark, err)
		}
	}
}

func TestPowerLossWhilePurging(t *testing.T) {
	const appended, purged = 1, 2
	var state atomic.Int64
	shared, _, _ := sharedEntry()
	for _, c := range crashes(1, &state, func(fs FS) {
		l := open(t, testConfig(fs))
		appendAll(t, l.Shard(1), shared, entry(2, 1, 9000))
		state.Store(appended)
		purgeAll(t, l.Shard(1))
		state.Store(purged)
		noError(t, l.Close())
	}) {
		if c.acked < appended {
			continue
		}
		s := open(t, c.config()).Shard(1)
		if c.acked < purged {
			purgeAll(t, s)
		}
		wantPurged(t, s)
		wantPin(t, s, entry(2, 1, 9000))
	}
}

func TestPurgeRemovesTornWrites(t *testing.T) {
	config, torn := testConfig(vfs.NewMem()), []byte("part of a torn write")
	l := open(t, config)
	appendAll(t, l.Shard(1), entry(1, 1, 100))
	noError(t, l.Close())
	for _, number := range []int64{1, 2} { // after the last record, and in a segment without a header
		f, err := config.FS.OpenReadWrite(segmentPath(number), vfs.WriteCategoryUnspecified)
		noError(t, err)
		_, err = f.WriteAt(torn, 20_000)
		noError(t, errors.Join(err, f.Close()))
	}
	l = open(t, config)
	appendAll(t, l.Shard(1), entry(2, 1, 100))
	if purgeAll(t, l.Shard(1)); isOnDisk(t, config.FS, torn) {
		t.Error("the torn bytes remain")
	}
	noError(t, l.Close())
	s := open(t, config).Shard(1)
	wantPin(t, s, entry(1, 1, 100))
	wantPin(t, s, entry(2, 1, 100))
}

func TestScanDuringPurge(t *testing.T) {
	s := open(t, testConfig(vfs.NewMem())).Shard(1)
	shared, _, _ := sharedEntry()
	shared.Index = 2
	appendAll(t, s, entry(1, 1, 100), shared)
	visited := 0
	noError(t, s.Scan(1, 2, func(_ EntryInfo, tail []byte) error {
		purgeAll(t, s)
		visited++
		_, err := record.ParseFooter(tail)
		return err
	}))
	if damaged := s.log.Stats().Damaged; visited != 2 || damaged != 0 {
		t.Errorf("%d entries, %d damaged", visited, damaged)
	}
}

// An abandoned installation of a snapshot leaves copies that were purged for a later state.
func TestScanPrefersTheWholeCopy(t *testing.T) {
	other, s := open(t, testConfig(vfs.NewMem())).Shard(1), open(t, testConfig(vfs.NewMem())).Shard(1)
	shared, _, _ := sharedEntry()
	appendAll(t, other, shared)
	info, _ := other.Info(1)
	purgeAll(t, other)
	purged, f, err := other.PinInfo(info)
	noError(t, err)
	defer f.Release()
	if !record.IsPurged(purged) || record.IsPurged(shared.Payload) {
		t.Error("IsPurged does not tell the copies apart")
	}
	noError(t, s.Backfill([]Entry{{Index: 1, Term: 1, Payload: purged}}))
	appendAll(t, s, shared)
	var found EntryInfo
	noError(t, s.Scan(1, 1, func(e EntryInfo, _ []byte) error { found = e; return nil }))
	if whole, _ := s.Info(1); found != whole || s.Imports().Backfills != 1 {
		t.Errorf("found %+v, want %+v; %+v", found, whole, s.Imports())
	}
}

// A node that has not purged yet repairs an entry. If the purged batch comes along, that is
// counted.
func TestRepairOfAPurgedEntry(t *testing.T) {
	shared, doomed, _ := sharedEntry()
	for at, imports := range map[int]int64{purgedBatchBytes + 100: 0, len(shared.Payload) - 30: 1} {
		l := open(t, testConfig(vfs.NewMem()))
		s := l.Shard(1)
		appendAll(t, s, shared)
		purgeAll(t, s)
		l.SetRepairSource(&copies{entries: map[record.Index]Entry{1: shared}})
		damage(t, l.config.FS, firstPosition, func(b []byte) { b[segment.HeaderBytes+at]++ })
		noError(t, l.CheckSegment(t.Context(), 1, func(int) error { return nil }))
		if got := s.Imports(); got != (Imports{Repairs: imports}) || isOnDisk(t, l.config.FS, doomed) != (imports > 0) {
			t.Errorf("damage at %d: %+v", at, got)
		}
		purgeAll(t, s)
		wantPurged(t, s)
	}
}

// batchSource is a RepairSource with its own way to find a batch.
type batchSource struct {
	copies
	batch func() []byte
}

func (s *batchSource) Batch(context.Context, record.Shard, *record.BatchInfo) ([]byte, error) {
	return s.batch(), nil
}

func TestPurgeOvertakesRepair(t *testing.T) {
	l := open(t, testConfig(vfs.NewMem()))
	shared, _, kept := sharedEntry()
	appendAll(t, l.Shard(1), shared)
	damage(t, l.config.FS, firstPosition, func(b []byte) { b[segment.HeaderBytes+purgedBatchBytes+100]++ })
	l.SetRepairSource(&batchSource{batch: func() []byte {
		purgeAll(t, l.Shard(1))
		return kept
	}})
	noError(t, l.CheckSegment(t.Context(), 1, func(int) error { return nil }))
	wantPurged(t, l.Shard(1))
}

func TestRepairRejectsTheBatchBeforeARewrite(t *testing.T) {
	l := open(t, testConfig(vfs.NewMem()))
	_, before, after := sharedEntry()
	rows := []record.BatchInfo{{Partition: 1, Bytes: purgedBatchBytes}}
	rewrite := Entry{Index: 1, Term: 1, Payload: record.AppendFooter(after, rows, record.AppendCommand(nil, kinds.CommandRewrite, nil), 1)}
	appendAll(t, l.Shard(1), rewrite)
	damage(t, l.config.FS, firstPosition, func(b []byte) { b[segment.HeaderBytes+100]++ })
	l.SetRepairSource(&batchSource{copies{entries: map[record.Index]Entry{1: rewrite}}, func() []byte { return before }})
	wantPin(t, l.Shard(1), rewrite)
}

// A cloud volume allows only a few thousand reads per second, and each direct read is one of them.
func TestPurgeCopiesWithFewReads(t *testing.T) {
	const entries = 500
	config, disk := directConfig(vfs.NewMem())
	config.SegmentBytes = 1 << 20
	s := open(t, config).Shard(1)
	shared, _, _ := sharedEntry()
	for shared.Index = 1; shared.Index <= entries; shared.Index++ {
		appendAll(t, s, shared)
	}
	before := disk.reads.Load()
	purgeAll(t, s)
	if reads := disk.reads.Load() - before; reads == 0 || reads > 20 {
		t.Errorf("%d direct reads to purge %d entries", reads, entries)
	}
	wantPurged(t, s)
}
