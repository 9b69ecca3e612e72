package state

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/stela-db/stela/client"
)

// A Tx sees the database as of Begin, plus its own writes. It ends with Commit or Discard. Reads return no errors: Err
// returns the first one, and Commit fails with it.
type Tx struct {
	database *Database
	snapshot *pebble.Snapshot
	writes   map[string][]byte // nil value: deleted
	err      error
}

// Begin starts a transaction.
func (d *Database) Begin() *Tx {
	return &Tx{database: d, snapshot: d.pebble.NewSnapshot(), writes: map[string][]byte{}}
}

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
		if err := t.snapshot.Close(); err != nil {
			t.fail(err)
		}
		t.snapshot = nil
	}
}

// Commit applies all writes atomically and ends the transaction. It does not wait for the disk: see Database.Sync. The
// caller ensures that no transaction writes what a concurrent one has read.
func (t *Tx) Commit() error {
	defer t.Discard()
	if t.err != nil {
		return t.err
	}
	batch := t.database.pebble.NewBatch()
	defer batch.Close() //nolint:errcheck // the batch was committed or is dropped
	for key, value := range t.writes {
		var err error
		if value == nil {
			err = batch.Delete([]byte(key), nil)
		} else {
			err = batch.Set([]byte(key), value, nil)
		}
		if err != nil {
			return fmt.Errorf("write to state database %s: %w", t.database.path, err)
		}
	}
	if err := batch.Commit(pebble.NoSync); err != nil {
		return fmt.Errorf("write to state database %s: %w", t.database.path, err)
	}
	return nil
}

func (t *Tx) get(key []byte) ([]byte, bool) {
	if value, written := t.writes[string(key)]; written {
		return value, value != nil
	}
	value, closer, err := t.snapshot.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, false
	}
	if err != nil {
		t.fail(fmt.Errorf("read from state database %s: %w", t.database.path, err))
		return nil, false
	}
	defer closer.Close()
	return bytes.Clone(value), true
}

func (t *Tx) set(key, value []byte) {
	if value == nil {
		value = []byte{}
	}
	t.writes[string(key)] = value
}

func (t *Tx) delete(key []byte) { t.writes[string(key)] = nil }

// scan yields the rows from start (inclusive) to end (exclusive) in key order. The bytes are valid until the next
// iteration.
func (t *Tx) scan(start, end []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		var written []string
		for key := range t.writes {
			if key >= string(start) && key < string(end) {
				written = append(written, key)
			}
		}
		slices.Sort(written)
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
		for valid := stored.First(); valid || len(written) > 0; {
			if len(written) > 0 && (!valid || written[0] <= string(stored.Key())) {
				if valid && written[0] == string(stored.Key()) {
					valid = stored.Next()
				}
				key := written[0]
				written = written[1:]
				if value := t.writes[key]; value != nil && !yield([]byte(key), value) {
					return
				}
				continue
			}
			if !yield(stored.Key(), stored.Value()) {
				return
			}
			valid = stored.Next()
		}
	}
}

// SetFolded sets the checkpoint of a folded topic's partition.
func (t *Tx) SetFolded(topic string, partition int32, next int64) {
	t.set(checkpointKey(spaceFolded, topic, partition), binary.BigEndian.AppendUint64(nil, uint64(next)))
}

// SetInput sets the checkpoint of an input topic's partition.
func (t *Tx) SetInput(topic string, partition int32, next int64) {
	t.set(checkpointKey(spaceInput, topic, partition), binary.BigEndian.AppendUint64(nil, uint64(next)))
}

// Folded returns the checkpoints of the folded topics.
func (t *Tx) Folded() client.Offsets { return t.checkpoints(spaceFolded) }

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
// rejected, parked and foreign inputs, and dropped records.
func (t *Tx) CopyNonDerived(from *Tx) error {
	for _, space := range []byte{spaceInput, spaceRejected, spaceWaiting, spaceDropped, spaceForeignInputs, spaceInputTopic} {
		for key, value := range from.scan([]byte{space}, []byte{space + 1}) {
			t.set(bytes.Clone(key), bytes.Clone(value))
		}
	}
	return from.Err()
}
