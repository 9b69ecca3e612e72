package state

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/internal/fastjson"
	"github.com/stela-db/stela/services/internal/panics"
)

// A Tx sees the database as of Begin, plus its own writes. It ends with Commit or Discard. Reads return no errors: Err
// returns the first one, and Commit fails with it.
type Tx struct {
	database *Database
	snapshot *snapshot
	writes   *writeSet // nil until the first write
	err      error

	check func(table string, key []string) error // see Restrict

	// lastRows is nil except in a lane of a Bulk. There it has the rows of Table.Update as the last
	// commit has written them, since their streams are likely to go on.
	lastRows *writeSet
	weight   int64 // the bytes that were read and written, and the cost of scans

	versioned   bool     // the database has a version other than 0
	buffer      []byte   // of key
	firstBuffer [96]byte // fits the usual keys
}

// Begin starts a transaction.
func (d *Database) Begin() *Tx {
	t := &Tx{database: d, snapshot: d.acquireSnapshot(), versioned: d.Version() != 0}
	t.buffer = t.firstBuffer[:0]
	return t
}

// Reserve makes room for a number of writes, before the first of them.
func (t *Tx) Reserve(writes int) {
	if t.writes == nil && writes > fewWrites {
		t.writes = &writeSet{}
		t.writes.reserve(writes)
	}
}

// Restrict makes Table.Get fail for each row that check returns an error for.
func (t *Tx) Restrict(check func(table string, key []string) error) { t.check = check }

// Err returns the first error of a read or an encoding in this transaction.
func (t *Tx) Err() error { return t.err }

func (t *Tx) fail(err error) {
	if t.err == nil {
		t.err = err
	}
}

// Discard ends the transaction without writing. After Commit it does nothing.
func (t *Tx) Discard() {
	if t.snapshot != nil {
		if err := t.snapshot.release(); err != nil {
			t.fail(err)
		}
		t.snapshot = nil
	}
	if t.writes != nil && t.writes.isSmall() {
		t.writes.reset()
		t.database.writeSets.Put(t.writes)
	}
	t.writes = nil
}

// Commit applies all writes atomically and ends the transaction. It does not wait for the disk: see Database.Sync. The
// caller ensures that no transaction writes what a concurrent one has read.
func (t *Tx) Commit() error {
	defer t.Discard()
	return t.apply(t.appendEntries(make([]entry, 0, len(t.writes.all()))))
}

// appendEntries appends copies of the writes.
func (t *Tx) appendEntries(entries []entry) []entry {
	for i := range t.writes.all() {
		if w := &t.writes.list[i]; w.kind != writesNothing {
			e := entry{string(t.writes.bytesOf(w.key)), t.valueOf(w)}
			if w.kind == writesValue {
				e.value = bytes.Clone(e.value)
			}
			entries = append(entries, e)
		}
	}
	return entries
}

// apply commits entries, unless the transaction has failed.
func (t *Tx) apply(entries []entry) error {
	if t.err != nil || len(entries) == 0 {
		return t.err
	}
	if t.database.scratch != nil {
		t.database.scratch.commit(entries)
		return nil
	}
	// Pebble inserts keys much faster when they come in order.
	slices.SortFunc(entries, func(a, b entry) int { return strings.Compare(a.key, b.key) })
	const overhead = 16 // of a batch, and of each of its entries
	size := overhead
	for _, e := range entries {
		size += len(e.key) + len(e.value) + overhead
	}
	batch := t.database.pebble.NewBatchWithSize(size)
	defer batch.Close() //nolint:errcheck // the batch was committed or is dropped
	for _, e := range entries {
		var err error
		if t.buffer = append(t.buffer[:0], e.key...); e.value == nil {
			err = batch.Delete(t.buffer, nil)
		} else {
			t.database.filter.Add(t.buffer)
			err = batch.Set(t.buffer, e.value, nil)
		}
		if err != nil {
			return fmt.Errorf("write to state database %s: %w", t.database.path, err)
		}
	}
	if err := t.database.commit(batch, entries); err != nil {
		return fmt.Errorf("write to state database %s: %w", t.database.path, err)
	}
	return nil
}

// EncodeRows encodes the rows of Table.Update, as Commit would, and returns Err.
func (t *Tx) EncodeRows() error {
	for i := range t.writes.all() {
		if w := &t.writes.list[i]; w.kind == writesRow {
			t.writes.setValue(w, t.valueOf(w))
		}
	}
	return t.err
}

// valueOf returns the value of one of the transaction's writes, nil for a deletion.
func (t *Tx) valueOf(w *write) []byte {
	switch w.kind {
	case writesValue:
		return t.writes.bytesOf(w.value)
	case writesRow:
		return t.encode(t.writes.bytesOf(w.key), t.writes.rows[w.row])
	default:
		return nil
	}
}

func (t *Tx) encode(key []byte, row any) []byte {
	defer func() { // The row's own MarshalJSON may panic, and Commit runs outside of any fold.
		if cause := recover(); cause != nil {
			t.fail(fmt.Errorf("write row %q: %w: panic: %s", formatKey(key), ErrRow, panics.Describe(cause)))
		}
	}()
	value, err := fastjson.Marshal(row)
	if err != nil {
		t.fail(fmt.Errorf("write row %q: %w: %w", formatKey(key), ErrRow, err))
	}
	return value
}

// get returns the value of a key, which must not be changed.
func (t *Tx) get(key []byte) ([]byte, bool) {
	if w := t.writes.find(key); w != nil {
		value := t.valueOf(w)
		return value, value != nil
	}
	if t.database.scratch != nil {
		value, found := t.database.scratch.values[string(key)]
		return value, found
	}
	if t.database.filter.Excludes(key) {
		return nil, false
	}
	if w := t.lastRows.find(key); w != nil {
		value := t.lastRows.bytesOf(w.value)
		t.weight += int64(len(value))
		return value, true
	}
	if t.lastRows != nil || t.database.rebuilding {
		return t.getStored(key)
	}
	if value, known := t.database.recent.get(key, t.snapshot.after); known {
		return value, value != nil
	}
	value, found := t.getStored(key)
	if t.err == nil {
		t.database.recent.remember(key, value, t.snapshot.after)
	}
	return value, found
}

func (t *Tx) getStored(key []byte) ([]byte, bool) {
	value, closer, err := t.snapshot.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, false
	}
	if err != nil {
		t.fail(fmt.Errorf("read from state database %s: %w", t.database.path, err))
		return nil, false
	}
	defer closer.Close()
	t.weight += int64(len(value))
	return append([]byte{}, value...), true
}

// set copies the key and the value.
func (t *Tx) set(key, value []byte) {
	w := t.write(key)
	t.writes.setValue(w, value)
	t.weight += int64(len(value))
}

// setRow keeps a row until the commit encodes it.
func (t *Tx) setRow(key []byte, row any) {
	w := t.write(key)
	t.writes.setRow(w, row)
}

func (t *Tx) delete(key []byte) {
	kind := writesTombstone
	if t.lastRows != nil && t.database.filter.Excludes(key) {
		kind = writesNothing
	}
	w := t.write(key)
	t.writes.setKind(w, kind)
}

func (t *Tx) write(key []byte) *write {
	if t.writes == nil {
		if t.writes, _ = t.database.writeSets.Get().(*writeSet); t.writes == nil {
			t.writes = &writeSet{}
		}
	}
	before := len(t.writes.list)
	w := t.writes.add(key)
	t.weight += int64((len(t.writes.list) - before) * (len(key) + writeOverhead))
	return w
}

// scan yields the rows from start (inclusive) to end (exclusive) in key order. The bytes are valid until the next
// iteration.
func (t *Tx) scan(start, end []byte) iter.Seq2[[]byte, []byte] {
	if t.database.scratch != nil {
		return t.scanScratch(start, end)
	}
	return func(yield func(key, value []byte) bool) {
		written := t.writes.keysBetween(start, end)
		slices.Sort(written)
		t.weight += scanWeight * int64(len(t.writes.all()))
		stored, err := t.snapshot.NewIter(&pebble.IterOptions{LowerBound: start, UpperBound: end})
		if err != nil {
			t.fail(fmt.Errorf("scan state database %s: %w", t.database.path, err))
			return
		}
		defer func() {
			if err := stored.Close(); err != nil {
				t.fail(fmt.Errorf("scan state database %s: %w", t.database.path, err))
			}
		}()
		// Next would step through all overwritten values of a key, of which a checkpoint has thousands.
		for valid := stored.First(); valid || len(written) > 0; {
			if len(written) > 0 && (!valid || written[0] <= string(stored.Key())) {
				if valid && written[0] == string(stored.Key()) {
					valid = stored.NextPrefix()
				}
				key := []byte(written[0])
				written = written[1:]
				if value := t.valueOf(t.writes.find(key)); value != nil && !yield(key, value) {
					return
				}
				continue
			}
			if !yield(stored.Key(), stored.Value()) {
				return
			}
			valid = stored.NextPrefix()
		}
	}
}

// scanSpace yields all rows of a key space, as scan does.
func (t *Tx) scanSpace(space byte) iter.Seq2[[]byte, []byte] {
	return t.scan([]byte{t.space(space)}, []byte{t.space(space) + 1})
}

// isEmpty reports whether no key starts with a byte.
func (t *Tx) isEmpty(first byte) bool {
	for range t.scan([]byte{first}, []byte{first + 1}) {
		return false
	}
	return true
}

// SetFolded sets the checkpoint of a folded topic's partition.
func (t *Tx) SetFolded(topic string, partition int32, next int64) {
	t.set(checkpointKey(t.space(spaceFolded), topic, partition), binary.BigEndian.AppendUint64(nil, uint64(next)))
	t.copyFolded(topic, partition, next)
}

// SetInput sets the checkpoint of an input topic's partition.
func (t *Tx) SetInput(topic string, partition int32, next int64) {
	t.set(checkpointKey(spaceInput, topic, partition), binary.BigEndian.AppendUint64(nil, uint64(next)))
}

// Folded returns the checkpoints of the folded topics.
func (t *Tx) Folded() client.Offsets { return t.checkpoints(t.space(spaceFolded)) }

// FoldedAt returns the checkpoint of one partition of a folded topic.
func (t *Tx) FoldedAt(topic string, partition int32) int64 {
	return t.checkpoint(checkpointKey(t.space(spaceFolded), topic, partition))
}

func (t *Tx) checkpoint(key []byte) int64 {
	value, found := t.get(key)
	if len(value) == 8 {
		return int64(binary.BigEndian.Uint64(value))
	}
	if found {
		t.fail(fmt.Errorf("read checkpoint %q from state database %s: %w", key, t.database.path, errKey))
	}
	return 0
}

// Inputs returns the checkpoints of the input topics.
func (t *Tx) Inputs() client.Offsets { return t.checkpoints(spaceInput) }

func (t *Tx) checkpoints(space byte) client.Offsets {
	offsets := client.Offsets{}
	for key, value := range t.scan([]byte{space}, []byte{space + 1}) {
		topic, partition, err := parseCheckpointKey(key)
		if err == nil && len(value) != 8 {
			err = fmt.Errorf("checkpoint of %d bytes: %w", len(value), errKey)
		}
		if err != nil {
			t.fail(fmt.Errorf("read checkpoint from state database %s: %w", t.database.path, err))
			return offsets
		}
		offsets.Set(topic, partition, int64(binary.BigEndian.Uint64(value)))
	}
	return offsets
}

// CopyNonDerived copies everything that a rebuild cannot derive from the folded topics: checkpoints of the inputs,
// rejected, parked and foreign inputs, dropped records, and the erasures that await a purge.
func (t *Tx) CopyNonDerived(from *Tx) error {
	for _, space := range []byte{spaceInput, spaceRejected, spaceWaiting, spaceDropped, spaceForeignInputs, spaceInputTopic, spaceCluster, spaceErasure} {
		for key, value := range from.scan([]byte{space}, []byte{space + 1}) {
			t.set(bytes.Clone(key), bytes.Clone(value))
		}
	}
	return from.Err()
}
