package index

import (
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// A memtable collects committed changes until they are flushed to Pebble. A row that changes often,
// such as a producer's, is written once, and the runs of a partition are combined into rows. Pebble
// therefore receives a fraction of the changes, in key order.
type memtable struct {
	rows    map[string]*memtableRow
	runs    runTable
	streams streamTable
	tags    Postings
	number  uint64 // counts the shard's memtables
	bytes   int64  // estimated memory
	packed  bool   // Versions may share a row; see Batch.PackVersions.

	// stateKinds has the first bytes of the keys of the state machines' rows.
	stateKinds [256]bool
}

type memtableRow struct {
	value    []byte
	deferred Deferred // replaces value, unless it is nil
	deleted  bool     // Pebble may still have an older value
}

// A RowRef remembers where the active memtable has a row, so that Batch.PutDeferred needs no look-up. The zero value is ready
// to use.
type RowRef struct {
	memtable uint64
	row      *memtableRow
}

// Estimated memory per element in addition to its bytes.
const (
	rowMemory    = 112
	runMemory    = 80
	streamMemory = 48
	tagMemory    = 72
)

// A memtableSeed is what a memtable inherits from its predecessor.
type memtableSeed struct {
	number           uint64
	partitions, runs int
	streams          streamTableSize
}

func newMemtable(seed memtableSeed) *memtable {
	return &memtable{
		number: seed.number, rows: map[string]*memtableRow{}, runs: newRunTable(seed.partitions, seed.runs),
		streams: newStreamTable(seed.streams),
	}
}

// successor returns the seed of the next memtable, which expects the same load.
func (m *memtable) successor() memtableSeed {
	return memtableSeed{number: m.number + 1, partitions: len(m.runs.partitions), runs: m.runs.count, streams: m.streams.size()}
}

// stateKind returns the first byte of a state machine's own key, if key contains one.
func stateKind(key []byte) (kind byte, ok bool) {
	if len(key) < 3 || key[0] != kindState {
		return 0, false
	}
	return key[2], true
}

// set sets or deletes a row. ref may be nil.
func (m *memtable) set(key, value []byte, deleted bool, ref *RowRef) {
	row := m.row(key, ref)
	m.bytes += int64(len(value) - len(row.value))
	row.value, row.deferred, row.deleted = append(row.value[:0], value...), nil, deleted
}

// row returns a row, making it when it is not there.
func (m *memtable) row(key []byte, ref *RowRef) *memtableRow {
	if ref != nil && ref.row != nil && ref.memtable == m.number {
		return ref.row
	}
	row := m.rows[string(key)]
	if row == nil {
		row = &memtableRow{}
		m.rows[string(key)] = row
		if kind, ok := stateKind(key); ok {
			m.stateKinds[kind] = true
		}
		m.bytes += int64(len(key)) + rowMemory
	}
	if ref != nil {
		*ref = RowRef{memtable: m.number, row: row}
	}
	return row
}

func (m *memtable) addRun(run *Run) {
	m.runs.add(run)
	m.bytes += runMemory
}

// addVersions adds versions whose prefixes are in a buffer.
func (m *memtable) addVersions(changes []versionChange, buffer []byte) {
	m.bytes -= m.streams.memory()
	m.streams.prefetch(changes)
	for i := range changes {
		v := &changes[i]
		if prefix := buffer[v.prefix:v.end:v.end]; !m.streams.add(prefix, v) { // RestoreVersion takes any order.
			m.set(order.AppendUint64(prefix, uint64(v.version)), v.value.encode(nil), false, nil)
		}
	}
	m.bytes += m.streams.memory()
}

// write adds all changes to a Pebble batch, in key order.
func (m *memtable) write(to *pebble.Batch) error {
	keys := make([]string, 0, len(m.rows))
	for key := range m.rows {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	w := memtableWriter{to: to}
	for _, key := range keys {
		if row := m.rows[key]; row.deleted {
			w.remove([]byte(key))
		} else {
			w.key, w.value = append(w.key[:0], key...), row.appendValue(w.value[:0])
			w.set(w.key, w.value)
		}
	}
	partitions := slices.Clone(m.runs.partitions)
	slices.Sort(partitions)
	for _, partition := range partitions {
		w.runs(m.runs.of(partition))
	}
	w.tags(&m.tags)
	perRow := 1
	if m.packed {
		perRow = maxVersionsPerRow
	}
	for _, stream := range m.streams.sorted() {
		w.versions(m.streams.prefix(&stream), stream.first, m.streams.versionsOf(&stream), perRow)
	}
	return w.err
}

// memtableWriter writes rows and keeps the first error.
type memtableWriter struct {
	to         *pebble.Batch
	key, value []byte
	err        error
}

func (w *memtableWriter) set(key, value []byte) {
	if w.err == nil {
		w.err = w.to.Set(key, value, nil)
	}
}

func (w *memtableWriter) remove(key []byte) {
	if w.err == nil {
		w.err = w.to.Delete(key, nil)
	}
}

// runs writes a partition's runs, combining consecutive ones into rows.
func (w *memtableWriter) runs(runs []Run) {
	for len(runs) > 0 {
		w.key, w.value = runKey(w.key[:0], runs[0].Partition, runs[0].First), w.value[:0]
		n := 0
		for n < min(len(runs), maxRunsPerRow) && (n == 0 || runs[n].First == runs[n-1].Last+1) {
			w.value = appendRun(w.value, &runs[n])
			n++
		}
		w.set(w.key, w.value)
		runs = runs[n:]
	}
}
