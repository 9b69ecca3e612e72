package replication

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
)

var (
	errNoRestore = errors.New("restore is not supported: snapshots are installed outside raft")
	// errReplaying delays snapshots after a start, see fsm.Snapshot.
	errReplaying       = errors.New("raft is still replaying applied entries")
	errInstanceClosing = errors.New("raft instance is shutting down")
)

// fsm passes committed entries from Raft to the state machine. It implements raft.BatchingFSM and is called
// from a single goroutine.
type fsm struct {
	machine     StateMachine
	shard       *log.Shard
	waitDurable func(record.Index, record.Term) error // logStore.waitDurable
	failure     *fatalState
	onApplied   func(l *raft.Log, err error) // reports the result to a waiting proposer
	onSnapshot  func()                       // a snapshot is written, and is about to get its final name
	snapshotDue chan struct{}                // capacity 1; signals that a snapshot is due
	// A snapshot is due after this many applied entries or payload bytes.
	snapshotEntries uint64
	snapshotBytes   int64
	// awaitRepair pauses before the next attempt to read a damaged entry, and returns false when the instance
	// is closed. A single node has no other to fetch the entry from.
	awaitRepair func(error) bool
	hasPeers    func() bool
	applied     atomic.Uint64 // last index passed to the state machine, initially its own applied index
	replayed    atomic.Uint64 // last index passed on by this instance, initially that of the newest snapshot
	applying    atomic.Bool   // ApplyBatch is running
	stopped     atomic.Bool   // entries are no longer applied; the next instance gets them again

	// Since the last snapshot. Only Raft's FSM goroutine increments them; a completed snapshot resets them.
	entries atomic.Uint64
	bytes   atomic.Int64

	batch  []Committed
	frames []*frame.Frame
}

// Apply implements raft.FSM.
func (f *fsm) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM. It is commit gate 2 (see commit_gates.go): Raft may commit entries
// that are not durable on this node yet, but they must not appear in responses, state or snapshots before
// they are.
func (f *fsm) ApplyBatch(logs []*raft.Log) []any {
	f.applying.Store(true)
	defer f.applying.Store(false)
	// Raft has woken others at the same time: the log's writer and the connections to other nodes. They go first, so that
	// disks and nodes work while this goroutine applies.
	runtime.Gosched()
	results := make([]any, len(logs))
	if f.stopped.Load() {
		return f.failAll(results)
	}
	last := record.Index(logs[len(logs)-1].Index)
	if err := f.waitDurable(last, record.Term(logs[len(logs)-1].Term)); err != nil {
		f.failure.failAndBlock(fmt.Errorf("apply up to entry %d: %w", last, err))
		return f.failAll(results)
	}
	from := 0 // index of the first entry that the state machine does not have
	done := f.machine.Applied()
	for from < len(logs) && record.Index(logs[from].Index) <= done {
		from++
	}
	for _, l := range logs[from:] {
		c, err := f.loadCommitted(l)
		if errors.Is(err, errInstanceClosing) {
			f.release()
			return f.failAll(results)
		}
		if err != nil {
			f.release()
			f.failure.failAndBlock(fmt.Errorf("read entry %d to apply it: %w", l.Index, err))
			return f.failAll(results)
		}
		f.batch = append(f.batch, c)
		f.bytes.Add(int64(c.Bytes))
	}
	f.entries.Add(uint64(len(logs)))
	if len(f.batch) > 0 {
		errs := f.machine.Apply(f.batch)
		if len(errs) != len(f.batch) {
			panic(fmt.Sprintf("BUG: the state machine returned %d results for %d entries", len(errs), len(f.batch)))
		}
		for i, err := range errs {
			if err != nil {
				results[from+i] = err
			}
		}
	}
	f.release()
	f.shard.SetApplied(last)
	f.applied.Store(uint64(max(last, done))) // a replay must not lower it: an installation keeps the entries up to here
	f.replayed.Store(uint64(last))
	for i, l := range logs {
		err, _ := results[i].(error)
		f.onApplied(l, err)
	}
	if last >= done && (f.entries.Load() >= f.snapshotEntries || f.bytes.Load() >= f.snapshotBytes) {
		select {
		case f.snapshotDue <- struct{}{}:
		default:
		}
	}
	return results
}

func (f *fsm) loadCommitted(l *raft.Log) (Committed, error) {
	c := Committed{Index: record.Index(l.Index), Term: record.Term(l.Term)}
	info, err := f.shard.Info(c.Index)
	if err != nil {
		return c, err
	}
	c.Position = info.Position
	if l.Type != raft.LogCommand {
		return c, nil
	}
	c.Bytes = info.Bytes
	tail, frame, err := f.shard.PinTail(c.Index, c.Term)
	for err != nil && log.IsDamage(err) && f.hasPeers() {
		if !f.awaitRepair(err) {
			return c, errInstanceClosing
		}
		tail, frame, err = f.shard.PinTail(c.Index, c.Term)
	}
	if err != nil {
		return c, err
	}
	c.Tail = tail
	if frame != nil {
		f.frames = append(f.frames, frame)
	}
	return c, nil
}

func (f *fsm) release() {
	for _, frame := range f.frames {
		frame.Release()
	}
	clear(f.frames)
	clear(f.batch)
	f.frames, f.batch = f.frames[:0], f.batch[:0]
}

// failAll leaves a batch unapplied, and therefore all later ones.
func (f *fsm) failAll(results []any) []any {
	f.stopped.Store(true)
	for i := range results {
		results[i] = fmt.Errorf("apply: %w", ErrUnknownOutcome)
	}
	return results
}

// Restore implements raft.FSM. Raft never calls it: NoSnapshotRestoreOnStart is set, and snapshots of other
// nodes are installed without Raft.
func (f *fsm) Restore(source io.ReadCloser) error {
	return errors.Join(errNoRestore, source.Close())
}

// Snapshot implements raft.FSM. Raft labels the snapshot with the last index it has passed to the FSM. After
// a start, Raft replays entries that the state machine already has, so the state would be ahead of the label.
// A follower that installed it would never see the entries in between: Restore gets those up to the label, and
// Apply those after the applied index. Snapshots are therefore refused until the replay is complete.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if f.stopped.Load() { // the state would be behind the label
		return nil, errInstanceClosing
	}
	applied := f.machine.Applied()
	if replayed := f.replayed.Load(); uint64(applied) > replayed {
		return nil, fmt.Errorf("snapshot at entry %d, state at entry %d: %w", replayed, applied, errReplaying)
	}
	write, release, err := f.machine.Snapshot()
	if err != nil {
		return nil, fmt.Errorf("snapshot of the state machine: %w", err)
	}
	return &machineSnapshot{write, release, applied, func() {
		f.onSnapshot()
		f.entries.Store(0)
		f.bytes.Store(0)
	}}, nil
}

// machineSnapshot implements raft.FSMSnapshot.
type machineSnapshot struct {
	write   func(io.Writer) error
	release func()
	applied record.Index
	written func()
}

// Persist implements raft.FSMSnapshot. Raft closes the sink.
func (m *machineSnapshot) Persist(to raft.SnapshotSink) error {
	if s, ok := to.(*sink); ok {
		s.meta.Applied = uint64(m.applied)
	}
	if err := m.write(to); err != nil {
		return err
	}
	m.written()
	return nil
}

// Release implements raft.FSMSnapshot.
func (m *machineSnapshot) Release() { m.release() }
