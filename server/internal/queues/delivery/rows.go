package delivery

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/rows"
)

// Package internal/kinds describes the command and the rows.

// An ID names a queue's state in a partition.
type ID struct {
	Partition record.Partition
	Group     string
}

func (id ID) append(dst []byte) []byte {
	return rows.AppendString(binary.BigEndian.AppendUint32(dst, uint32(id.Partition)), id.Group)
}

func readID(d *rows.Decoder) (id ID) {
	if b := d.Bytes(4); b != nil {
		id.Partition = record.Partition(binary.BigEndian.Uint32(b))
	}
	id.Group = d.String()
	return id
}

func readOffset(d *rows.Decoder) record.Offset { return record.Offset(d.Number(math.MaxInt64 >> 1)) }

func appendNumbers(dst []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		dst = binary.AppendUvarint(dst, uint64(n))
	}
	return dst
}

// Flush returns a kinds.CommandQueue with all that has changed since the last one, or nil if nothing
// needs to be stored yet.
func (st *State) Flush() []byte {
	if !st.changed {
		return nil
	}
	return record.AppendCommand(nil, kinds.CommandQueue, st.takeChanges())
}

func (st *State) takeChanges() []byte {
	var buffer [64]byte
	header := buffer[:0]
	if st.epoch != 0 {
		header = appendNumbers(header, int64(st.epoch), int64(st.counts[dead]), int64(st.cursor))
		header = appendNumbers(header, st.totals.Accepted, st.totals.Retried, st.totals.Failed, st.totals.Expired)
		if st.totals.Removed+st.totals.Cancelled+st.totals.Skipped > 0 {
			header = appendNumbers(header, st.totals.Removed, st.totals.Cancelled)
			if st.totals.Skipped > 0 {
				header = appendNumbers(header, st.totals.Skipped)
			}
		}
	}
	body := st.id.append(make([]byte, 0, 128))
	body = rows.AppendString(rows.AppendBool(body, st.wake), header)
	body = appendNumbers(body, int64(len(st.deleted)))
	for _, first := range st.deleted {
		body = appendNumbers(body, int64(first))
	}
	body = st.appendAhead(body)
	for _, s := range st.dirty {
		if s.dirty = false; s.phase != settled {
			s.stored = true
			value := appendNumbers(buffer[:0], int64(s.last-s.first), int64(s.failures), s.due, int64(s.cause))
			body = rows.AppendString(appendNumbers(body, int64(s.first)), st.appendExtension(value, s))
		}
	}
	clear(st.dirty)
	st.storeAt = 0
	st.dirty, st.deleted, st.changed, st.wake = st.dirty[:0], st.deleted[:0], false, false
	return body
}

// appendExtension appends the optional fields of a span's row, unless all are zero.
func (st *State) appendExtension(value []byte, s *span) []byte {
	var holder, until int64
	if s.phase == locked && s.durable {
		holder, until = int64(s.holder), st.now.Date+s.rank-st.now.Uptime
	}
	if holder == 0 && !s.suspect && !s.postponed && s.excuses == 0 {
		return value
	}
	value = rows.AppendBool(rows.AppendBool(value, s.suspect), s.postponed)
	return rows.AppendString(appendNumbers(value, int64(s.excuses), holder, until), "") // See WithoutReasons.
}

// WithoutReasons returns the body of a kinds.CommandQueue without the workers' errors that releases
// before 0.8 have stored in it, or nil if it has none.
func WithoutReasons(body []byte) (partition record.Partition, cleaned []byte) {
	d := rows.NewDecoder("queue command", body)
	partition, _, _ = readID(&d).Partition, d.Byte(), d.Bytes(d.Count(1))
	for range d.Count(1) {
		readOffset(&d)
	}
	found := false
	for cleaned = slices.Clone(body[:len(body)-len(d.Remaining())]); len(d.Remaining()) > 0 && d.Err() == nil; {
		first, value := readOffset(&d), d.Bytes(d.Count(1))
		v := rows.NewDecoder("pending range", value)
		for range fieldsBeforeReason {
			v.Uint()
		}
		if reason := v.Remaining(); v.Err() == nil && len(reason) > 1 {
			value, found = append(slices.Clone(value[:len(value)-len(reason)]), 0), true
		}
		cleaned = rows.AppendString(appendNumbers(cleaned, int64(first)), value)
	}
	if !found || d.Err() != nil {
		return partition, nil
	}
	return partition, cleaned
}

// fieldsBeforeReason counts the numbers in a kinds.RowPending that has all its fields.
const fieldsBeforeReason = 9

// Apply calls write for each row that the body of a kinds.CommandQueue changes. A nil value deletes
// the row, and write must not keep its arguments. Apply reports whether workers that wait for the
// partition should look again.
func Apply(body []byte, write func(key, value []byte)) (partition record.Partition, wake bool, err error) {
	d := rows.NewDecoder("queue command", body)
	id, wake, header := readID(&d), d.Byte() != 0, d.Bytes(d.Count(1))
	if len(header) == 0 {
		header = nil
	}
	key := id.append(append(make([]byte, 0, len(id.Group)+16), kinds.RowQueue))
	write(key, header)
	key[0] = kinds.RowPending
	for range d.Count(1) {
		write(binary.BigEndian.AppendUint64(key, uint64(readOffset(&d))), nil)
	}
	for len(d.Remaining()) > 0 {
		write(binary.BigEndian.AppendUint64(key, uint64(readOffset(&d))), d.Bytes(d.Count(1)))
	}
	return id.Partition, wake, d.Finish()
}

// A Scanner yields a shard's rows that have a prefix, in order. Its function returns the error afterwards.
type Scanner func(prefix []byte) (iter.Seq2[[]byte, []byte], func() error)

// A Summary is what Summaries knows of a stored state.
type Summary struct {
	ID
	Epoch   uint64
	HasDead bool
}

// Summaries lists the states that a shard has stored.
func Summaries(scan Scanner) (list []Summary, err error) {
	found, scanError := scan([]byte{kinds.RowQueue})
	for key, value := range found {
		k, v := rows.NewDecoder("queue key", key[1:]), rows.NewDecoder("queue row", value)
		list = append(list, Summary{readID(&k), v.Uint(), v.Uint() > 0})
		err = errors.Join(err, k.Finish(), v.Err())
	}
	return list, errors.Join(err, scanError())
}

// Load reads a state from its rows. Without any, it has epoch 0.
func Load(id ID, scan Scanner) (*State, error) {
	st := &State{id: id}
	var err error
	found, scanError := scan(id.append([]byte{kinds.RowQueue}))
	for _, value := range found {
		d := rows.NewDecoder("queue row", value)
		st.epoch, _, st.cursor = d.Uint(), d.Uint(), readOffset(&d)
		st.totals = Totals{Accepted: int64(d.Uint()), Retried: int64(d.Uint()), Failed: int64(d.Uint()), Expired: int64(d.Uint())}
		if len(d.Remaining()) > 0 {
			st.totals.Removed, st.totals.Cancelled = int64(d.Uint()), int64(d.Uint())
		}
		if len(d.Remaining()) > 0 {
			st.totals.Skipped = int64(d.Uint())
		}
		err = d.Finish()
	}
	err = errors.Join(err, scanError())
	prefix := id.append([]byte{kinds.RowPending})
	found, scanError = scan(prefix)
	for key, value := range found {
		if err == nil {
			err = st.loadSpan(bytes.TrimPrefix(key, prefix), value)
		}
	}
	if err = errors.Join(err, scanError()); err != nil {
		return nil, fmt.Errorf("queue %q in partition %d: %w", id.Group, id.Partition, err)
	}
	return st, nil
}

// Repair makes the rows of a stopped node agree with the queue's start and with a partition that
// ends before an offset. It calls write as Apply does.
func Repair(id ID, scan Scanner, start meta.Start, end record.Offset, write func(key, value []byte)) error {
	st, err := Load(id, scan)
	if err != nil {
		return err
	}
	if st.epoch != start.Epoch {
		st.Reset(start)
	}
	for s := st.top(locked); s != nil; s = st.top(locked) { // Their workers belong to the lost history.
		st.retry(s)
	}
	kept, _ := slices.BinarySearch(st.ahead, end)
	st.dropAhead(kept, len(st.ahead))
	if st.cursor > end {
		st.each(end, st.cursor, func(*span) bool { return true }, st.finish)
		st.cursor, st.changed = end, true
	}
	if st.changed {
		_, _, err = Apply(st.takeChanges(), write)
	}
	return err
}

func (st *State) loadSpan(first, value []byte) error {
	if len(first) != 8 {
		return fmt.Errorf("key of a pending range: %w", record.ErrCorrupt)
	}
	if string(value) == cancelledRow {
		return st.loadAhead(record.Offset(binary.BigEndian.Uint64(first)))
	}
	d := rows.NewDecoder("pending range", value)
	s := &span{first: record.Offset(binary.BigEndian.Uint64(first)), stored: true}
	s.last, s.failures = s.first+readOffset(&d), int32(d.Number(math.MaxInt32))
	s.due, s.cause = int64(d.Number(math.MaxInt64)), Cause(d.Number(uint64(OverLimit)))
	if len(d.Remaining()) > 0 {
		s.suspect, s.postponed, s.excuses = d.Byte() != 0, d.Byte() != 0, uint8(d.Number(math.MaxUint8))
		s.holder, s.rank, s.reason = Holder(d.Uint()), int64(d.Number(math.MaxInt64>>1)), d.String()
	}
	if err := d.Finish(); err != nil {
		return err
	}
	if s.first < 0 || s.last >= st.cursor || st.search(s.first) < len(st.spans) {
		return fmt.Errorf("pending range %d to %d overlaps another or the cursor %d: %w", s.first, s.last, st.cursor, record.ErrCorrupt)
	}
	s.due = toMillis(s.due) // Earlier releases stored the number in the header, whatever its unit.
	st.spans = append(st.spans, s)
	if s.reason != "" { // An earlier release has stored it.
		st.touch(s)
		st.changed = true
	}
	if s.holder == 0 {
		st.schedule(s)
	} else {
		s.durable, s.inherited = true, true
		st.enter(s, locked, s.rank) // The first Advance turns the date into an uptime.
	}
	return nil
}
