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
	writes   map[string]write
	pooled   bool // writes has never been large; a map does not shrink, and would slow each later user
	err      error

	check func(table string, key []string) error // see Restrict

	// lastRows is nil except in a lane of a Bulk. There it has the rows of Table.Update as the last
	// commit has written them, since their streams are likely to go on.
	lastRows map[string][]byte
	weight   int64 // the bytes that were read and written, and the cost of scans

	versioned   bool     // the database has a version other than 0
	buffer      []byte   // of key
	firstBuffer [96]byte // fits the usual keys
}

// A write is the new value of a key. If both fields are nil, the key is deleted.
type write struct {
	value []byte
	row   any // from Table.Update, until it is encoded
}

// fewWrites is the number of keys that fit a map before it first grows.
const fewWrites = 8

// Begin starts a transaction.
func (d *Database) Begin() *Tx {
	t := &Tx{database: d, snapshot: d.acquireSnapshot(), versioned: d.Version() != 0}
	t.buffer = t.firstBuffer[:0]
	return t
}

// Reserve makes room for a number of writes, before the first of them.
func (t *Tx) Reserve(writes int) {
	if t.writes == nil && writes > fewWrites {
		t.writes = make(map[string]write, writes)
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
	if t.pooled {
		clear(t.writes)
		t.database.writeSets.Put(t.writes)
	}
	t.writes, t.pooled = nil, false
}

// Commit applies all writes atomically and ends the transaction. It does not wait for the disk: see Database.Sync. The
// caller ensures that no transaction writes what a concurrent one has read.
func (t *Tx) Commit() error {
	defer t.Discard()
	const overhead = 16 // of a batch, and of each of its entries
	entries, size := make([]entry, 0, len(t.writes)), overhead
	for key, w := range t.writes {
		value := t.encode(key, w)
		entries, size = append(entries, entry{key, value}), size+len(key)+len(value)+overhead
	}
	if t.err != nil || len(entries) == 0 {
		return t.err
	}
	if t.database.scratch != nil {
		t.database.scratch.commit(entries)
		return nil
	}
	// Pebble inserts keys much faster when they come in order.
	slices.SortFunc(entries, func(a, b entry) int { return strings.Compare(a.key, b.key) })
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
	for key, w := range t.writes {
		if w.row != nil {
			t.writes[key] = write{value: t.encode(key, w)}
		}
	}
	return t.err
}

// encode returns the value of a write, nil for a deletion.
func (t *Tx) encode(key string, w write) []byte {
	if w.row == nil {
		return w.value
	}
	defer func() { // The row's own MarshalJSON may panic, and Commit runs outside of any fold.
		if cause := recover(); cause != nil {
			t.fail(fmt.Errorf("write row %q: %w: panic: %s", formatKey([]byte(key)), ErrRow, panics.Describe(cause)))
		}
	}()
	value, err := fastjson.Marshal(w.row)
	if err != nil {
		t.fail(fmt.Errorf("write row %q: %w: %w", formatKey([]byte(key)), ErrRow, err))
	}
	return value
}

// get returns the value of a key, which must not be changed.
func (t *Tx) get(key []byte) ([]byte, bool) {
	if w, written := t.writes[string(key)]; written {
		value := t.encode(string(key), w)
		return value, value != nil
	}
	if t.database.scratch != nil {
		value, found := t.database.scratch.values[string(key)]
		return value, found
	}
	if t.database.filter.Excludes(key) {
		return nil, false
	}
	if value, found := t.lastRows[string(key)]; found {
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

func (t *Tx) set(key, value []byte) {
	if value == nil {
		value = []byte{}
	}
	t.write(key, write{value: value})
}

func (t *Tx) delete(key []byte) {
	if t.lastRows != nil && t.database.filter.Excludes(key) { // Pebble has never had the key, so it needs no tombstone.
		delete(t.writes, string(key))
		return
	}
	t.write(key, write{})
}

func (t *Tx) write(key []byte, w write) {
	if t.writes == nil {
		t.pooled = true
		if t.writes, _ = t.database.writeSets.Get().(map[string]write); t.writes == nil {
			t.writes = map[string]write{}
		}
	}
	t.writes[string(key)] = w
	t.pooled = t.pooled && len(t.writes) <= fewWrites
	t.weight += int64(len(key) + len(w.value))
}

// scan yields the rows from start (inclusive) to end (exclusive) in key order. The bytes are valid until the next
// iteration.
func (t *Tx) scan(start, end []byte) iter.Seq2[[]byte, []byte] {
	if t.database.scratch != nil {
		return t.scanScratch(start, end)
	}
	return func(yield func(key, value []byte) bool) {
		written := keysBetween(t.writes, start, end)
		slices.Sort(written)
		t.weight += scanWeight * int64(len(t.writes))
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
				key := written[0]
				written = written[1:]
				if value := t.encode(key, t.writes[key]); value != nil && !yield([]byte(key), value) {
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
