package log

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

// removedSegments records durably which segments retention removed, so that a segment that is missing for another
// reason is detected. The header of a removed segment states where the previous segment ends and what it
// contains, so the first header of each interval is kept.
//
// Format of the value, per interval: from i64 | through i64 | header bytes u32 | header.
type removedSegments struct {
	stable    *StableStore
	intervals []interval // ascending, not adjacent
}

type interval struct {
	from, through int64
	segmentHeader []byte // of the first segment with a valid header, without trailing zeros; may be nil
}

func openRemovals(fs FS, path string) (*removedSegments, error) {
	stable, err := OpenStableStore(fs, path)
	if err != nil {
		return nil, err
	}
	r := &removedSegments{stable: stable}
	b, err := stable.Get([]byte(removedName))
	if err != nil {
		return nil, err
	}
	for len(b) > 0 {
		if len(b) < 20 || uint64(binary.LittleEndian.Uint32(b[16:])) > uint64(len(b)-20) {
			return nil, fmt.Errorf("read %s: %d trailing bytes: %w", path, len(b), record.ErrCorrupt)
		}
		n := 20 + int(binary.LittleEndian.Uint32(b[16:]))
		r.intervals = append(r.intervals, interval{
			from:          int64(binary.LittleEndian.Uint64(b)),
			through:       int64(binary.LittleEndian.Uint64(b[8:])),
			segmentHeader: bytes.TrimRight(b[20:n], "\x00"), // releases with feature level 0 stored complete blocks
		})
		b = b[n:]
	}
	return r, nil
}

// contains reports whether all segments in [from, through] were removed.
func (r *removedSegments) contains(from, through int64) bool {
	for _, v := range r.intervals {
		if v.from <= from && through <= v.through {
			return true
		}
	}
	return false
}

// segmentHeaders returns the stored headers.
func (r *removedSegments) segmentHeaders() ([]segment.FileHeader, error) {
	var headers []segment.FileHeader
	for _, v := range r.intervals {
		if len(v.segmentHeader) == 0 {
			continue
		}
		if len(v.segmentHeader) < 24 {
			return nil, fmt.Errorf("segment header of %d bytes in %s: %w", len(v.segmentHeader), removedName, record.ErrCorrupt)
		}
		padded := v.segmentHeader
		if size := int(binary.LittleEndian.Uint32(v.segmentHeader[12:])); size <= maxSegmentHeaderBytes {
			padded = append(slices.Clip(v.segmentHeader), make([]byte, max(0, size-len(v.segmentHeader)))...)
		}
		h, err := segment.ReadSegmentHeader(bytes.NewReader(padded), removedName, int64(binary.LittleEndian.Uint64(v.segmentHeader[16:])))
		if err != nil {
			return nil, err
		}
		headers = append(headers, h)
	}
	return headers, nil
}

// maxSegmentHeaderBytes exceeds the size of any segment header.
const maxSegmentHeaderBytes = 1 << 20

// add records durably that a segment was removed. header is nil if the segment had no valid one. Trailing zeros
// are not stored, since there may be many intervals, and neither is a header without a previous segment.
func (r *removedSegments) add(number int64, header []byte) error {
	header = bytes.TrimRight(header, "\x00")
	next := append(slices.Clone(r.intervals), interval{from: number, through: number, segmentHeader: header})
	slices.SortFunc(next, func(a, b interval) int { return int(a.from - b.from) })
	merged := next[:1]
	for _, v := range next[1:] {
		last := &merged[len(merged)-1]
		if v.from > last.through+1 {
			merged = append(merged, v)
			continue
		}
		last.through = max(last.through, v.through)
		if len(last.segmentHeader) == 0 {
			last.segmentHeader = v.segmentHeader
		}
	}
	if merged[0].from == 1 {
		merged[0].segmentHeader = nil
	}
	return r.store(merged)
}

// truncate deletes the records about segments from number on.
func (r *removedSegments) truncate(number int64) error {
	var retained []interval
	for _, v := range r.intervals {
		if v.from < number {
			v.through = min(v.through, number-1)
			retained = append(retained, v)
		}
	}
	return r.store(retained)
}

// store stores the intervals durably.
func (r *removedSegments) store(intervals []interval) error {
	var b []byte
	for _, v := range intervals {
		b = binary.LittleEndian.AppendUint64(b, uint64(v.from))
		b = binary.LittleEndian.AppendUint64(b, uint64(v.through))
		b = binary.LittleEndian.AppendUint32(b, uint32(len(v.segmentHeader)))
		b = append(b, v.segmentHeader...)
	}
	if err := r.stable.Set([]byte(removedName), b); err != nil {
		return err
	}
	r.intervals = intervals
	return nil
}
