package layout

import (
	"bytes"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
)

var compacted = cleaner.Compacted{Through: 6, Tombstones: []cleaner.TombstoneMark{{Before: 7, At: 8}}}

const compactedHex = "0600000000000000 0700000000000000 0800000000000000"

func footerOf(t *testing.T, commands []byte, rows ...record.BatchInfo) record.Footer {
	t.Helper()
	footer, err := record.ParseFooter(record.AppendFooter(nil, rows, commands, 1))
	if err != nil {
		t.Fatal(err)
	}
	return footer
}

func TestReleasedBytes(t *testing.T) {
	row := PartitionRow{Dropped: true, Transactional: true, LogStart: 1, HighWatermark: 2, LastIndex: 3, Term: 4, TimestampFloor: NoTimestamp}
	rewritten := row
	rewritten.Dropped, rewritten.HasGaps, rewritten.Rewritten, rewritten.Compacted = false, true, true, compacted
	const rowHex = "0100000000000000 0200000000000000 0300000000000000 0400000000000000 ffffffffffffffff"
	for want, got := range map[string][]byte{
		"0100000000000000 0200000000000000 0300000000000000":                                             Stamp{1, 2, 3}.Append(nil),
		"02000000 0c000000 01000000 0200000000000000":                                                    AppendLogStart(nil, 1, 2),
		"03000000 04000000 01000000":                                                                     AppendDrop(nil, 1),
		"18000000 1c000000 01000000 0200000000000000 0300000000000000 0400000000000000":                  (&TimeBounds{1, 2, []cleaner.TimeBound{{Last: 3, Time: 4}}}).Append(nil),
		"19000000 05000000 01000000 01":                                                                  AppendInTier(nil, 1, true),
		"07000000 04000000 04000000":                                                                     AppendLevel(nil, 4),
		"13000000 0e000000 01000000 0200000000000000 01 6b":                                              (&Erasure{Partition: 1, Key: []byte("k"), Before: 2}).AppendStep(nil, EventsRedacted),
		"09000000 1c000000 01000000" + compactedHex:                                                      AppendCompacted(nil, 1, &compacted),
		"0c000000 10000000 0100000000000000 0200000000000000":                                            AppendTime{1, 2}.Append(nil),
		"08000000 24000000 01000000 0200000000000000 0300000000000000 0400000000000000 0500000000000000": (&Rewrite{1, 2, 3, 4, 5}).Append(nil),

		"05" + rowHex:                row.Append(nil),
		"06" + rowHex + compactedHex: rewritten.Append(nil),
		"70 00000001":                PartitionKey(1),
		"65 00000001 6b":             (&Erasure{Partition: 1, Key: []byte("k")}).row(),
		"73 0000000000000001":        SegmentKey(1),
		"78 0000000000000001":        SkippedKey(1),
		"0100000000000000":           AppendSegmentRow(nil, 1),

		"1b000000 14000000 01000000 0200000000000000 0300000000000000":    ErasedRecord{1, 2, 3}.Append(nil),
		"1c000000 15000000 01000000 0100000000000000 02 0000000000000002": ErasedRecord{1, 2, 3}.Erasure().AppendStep(nil, ErasureDone),
		"6e 00000001 0000000000000002":                                    ErasedRecord{1, 2, 3}.row(),
		"6b 00000001 0000000000000002":                                    ErasedRecord{1, 2, 3}.Erasure().row(),
	} {
		if hex.EncodeToString(got) != strings.ReplaceAll(want, " ", "") {
			t.Errorf("encoded %x, want %s", got, want)
		}
	}
}

// FuzzRoundTrip checks that each parser either reports corruption or returns a value that encodes to
// its input.
func FuzzRoundTrip(f *testing.F) {
	for _, command := range [][]byte{
		AppendLogStart(nil, 1, 2), AppendDrop(nil, 1), AppendCompacted(nil, 1, &compacted), (&Rewrite{1, 2, 3, 4, 5}).Append(nil),
	} {
		f.Add(command[record.CommandHeaderBytes:])
	}
	f.Add([]byte{})
	f.Add(Stamp{1, 2, 3}.Append(nil))
	f.Add((&PartitionRow{Dropped: true, LogStart: 1, HighWatermark: 2, LastIndex: 3, Term: 4, TimestampFloor: 5}).Append(nil))
	f.Add((&PartitionRow{HasGaps: true, Transactional: true, Rewritten: true, Compacted: compacted}).Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		check := func(name string, err error, encoded []byte) {
			if err != nil && !errors.Is(err, record.ErrCorrupt) || err == nil && !bytes.Equal(encoded, b) {
				t.Errorf("%s %x came back as %x, %v", name, b, encoded, err)
			}
		}
		const header = record.CommandHeaderBytes
		stamp, err := parseStamp(b)
		check("stamp", err, stamp.Append(nil))
		partition, start, err := ParseLogStart(b)
		check("log start", err, AppendLogStart(nil, partition, start)[header:])
		partition, err = ParseDrop(b)
		check("drop", err, AppendDrop(nil, partition)[header:])
		level, err := ParseLevel(b)
		check("level", err, AppendLevel(nil, level)[header:])
		partition, state, err := ParseCompacted(b)
		check("compacted", err, AppendCompacted(nil, partition, &state)[header:])
		rewrite, err := ParseRewrite(b)
		check("rewrite", err, rewrite.Append(nil)[header:])
		bounds, err := ParseTimeBounds(b)
		check("time bounds", err, bounds.Append(nil)[header:])
		if row, err := ParsePartitionRow(b); err != nil || b[0] < 2*flagTransactional { // Unknown flags are ignored.
			check("partition row", err, row.Append(nil))
		}
	})
}

func TestAppendTimes(t *testing.T) {
	stamp := record.AppendCommand(nil, kinds.CommandStamp, Stamp{Time: 99}.Append(nil))
	run := &index.Run{First: 5}
	times, err := AppendTimes(run, footerOf(t, stamp))
	if err != nil || !slices.Equal(times, []AppendTime{{5, 99}}) {
		t.Errorf("new events: %v, %v", times, err)
	}
	times, err = AppendTimes(run, footerOf(t, AppendTime{8, 20}.Append(AppendTime{5, 10}.Append(stamp))))
	if err != nil || !slices.Equal(times, []AppendTime{{5, 10}, {8, 20}}) {
		t.Errorf("moved events: %v, %v", times, err)
	}
	if _, err := AppendTimes(run, footerOf(t, append(AppendDrop(nil, 1), stamp...))); !errors.Is(err, record.ErrCorrupt) {
		t.Errorf("the stamp is not the first command: %v", err)
	}
}

func TestRewriteRun(t *testing.T) {
	rewrite := &Rewrite{Partition: 1, First: 10, Last: 19, Term: 2, MaxTimestamp: 7}
	entry := &replication.Committed{Index: 3, Term: 5, Position: 100}
	batch := func(partition record.Partition, base record.Offset, position uint32) record.BatchInfo {
		return record.BatchInfo{Partition: partition, BaseOffset: base, LastOffsetDelta: 1, Position: position, Bytes: 70}
	}
	run, err := rewrite.Run(entry, footerOf(t, nil, batch(1, 11, 0), batch(1, 18, 70)))
	if want := (index.Run{Partition: 1, First: 10, Last: 19, Index: 3, Term: 2, Position: 100, Bytes: 140, MaxTimestamp: 7}); err != nil || run != want {
		t.Errorf("run %+v, %v, want %+v", run, err, want)
	}
	for name, rows := range map[string][]record.BatchInfo{
		"before the range":  {batch(1, 9, 0)},
		"after the range":   {batch(1, 19, 0)},
		"another partition": {batch(2, 10, 0)},
		"overlapping":       {batch(1, 10, 0), batch(1, 11, 70)},
	} {
		if _, err := rewrite.Run(entry, footerOf(t, nil, rows...)); !errors.Is(err, record.ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSegmentSums(t *testing.T) {
	sums := SegmentSums{}
	sums.Add(footerOf(t, nil, record.BatchInfo{Partition: 2, BaseOffset: 50, Bytes: 70, MaxTimestamp: 9}))
	// A rewrite counts up to the end of its range, even if the last records were removed.
	sums.Add(footerOf(t, (&Rewrite{Partition: 1, Last: 19}).Append(nil), record.BatchInfo{Partition: 1, BaseOffset: 3, Bytes: 80, MaxTimestamp: 4}))
	sums.Add(footerOf(t, (&Rewrite{Partition: 2, Last: 9}).Append(nil), record.BatchInfo{Partition: 2, Bytes: 90, MaxTimestamp: 1}))
	want := []index.SegmentPartition{
		{Partition: 1, NextOffset: 20, MaxTimestamp: 4, Bytes: 80},
		{Partition: 2, NextOffset: 51, MaxTimestamp: 9, Bytes: 160},
	}
	if diff := cmp.Diff(want, sums.List()); diff != "" {
		t.Error(diff)
	}
}
