package replication

import (
	"errors"
	"fmt"
	"iter"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// maxTrailingForFollowers limits the number of entries that are kept in the Raft log for followers
// that are behind. Without them, a follower would need a newer snapshot.
const maxTrailingForFollowers = 128 << 10

// logStore implements raft.LogStore on one shard of the node's log. Commands are passed without their
// payload, because Raft only needs their index, term and type. It is safe for concurrent use.
type logStore struct {
	log                  *log.Log
	shard                *log.Shard
	pool                 *frame.Pool
	stable               *stableStore
	snapshots            *snapshotStore
	failure              *fatalState
	lowestFollowerIndex  func() record.Index               // first entry that a follower may request, or 0
	onUnreadable         func(error)                       // called at intervals if a follower needs an entry that cannot be read
	lastReport           atomic.Int64                      // when onUnreadable was last called, in Unix nanoseconds
	appended             atomic.Bool                       // keyAppended is stored
	endStored            atomic.Bool                       // this instance has recorded the log end
	acknowledged         atomic.Pointer[acknowledgedEntry] // last acknowledged entry if this node has lost it, else nil
	internalEntriesAsync bool                              // only in tests, see disabledGates
}

// FirstIndex implements raft.LogStore.
func (s *logStore) FirstIndex() (uint64, error) { return uint64(s.shard.First()), nil }

// LastIndex implements raft.LogStore.
func (s *logStore) LastIndex() (uint64, error) { return uint64(s.shard.Last()), nil }

// GetLog implements raft.LogStore. Commands have no Data. The last entry of the newest snapshot is returned
// with its index and term even if it is not in the log. Otherwise a follower that has compacted everything
// before a conflicting suffix could not tell the leader where their logs match.
func (s *logStore) GetLog(index uint64, l *raft.Log) error {
	info, err := s.shard.Info(record.Index(index))
	if errors.Is(err, log.ErrNotFound) {
		if meta := s.snapshots.newest(); meta != nil && meta.Index == index && index > 1 {
			*l = raft.Log{Index: index, Term: meta.Term, Type: raft.LogNoop}
			return nil
		}
		return raft.ErrLogNotFound
	}
	if err == nil {
		*l = raft.Log{Index: index, Term: uint64(info.Term), Type: raft.LogType(info.Kind)}
		if l.Type != raft.LogConfiguration {
			return nil
		}
		var e transport.Entry
		if e, err = s.pin(record.Index(index), info.Term, l.Type); err == nil {
			l.Data = append([]byte(nil), e.Payload...)
			if e.Frame != nil {
				e.Frame.Release()
			}
			return nil
		}
		if errors.Is(err, log.ErrNotFound) { // compacted in the meantime
			return raft.ErrLogNotFound
		}
	}
	// The log is closed after Raft has shut down, but Raft does not wait for the goroutine that reads
	// the oldest entry for its metrics.
	if errors.Is(err, log.ErrClosed) && s.failure.isUnblocked() {
		return err
	}
	// Raft panics or stops making progress on any other error.
	s.failure.failAndBlock(fmt.Errorf("read raft entry %d: %w", index, err))
	*l = raft.Log{Index: index, Type: raft.LogNoop}
	return nil
}

// entriesAfter implements transport.ShardConfig.EntriesAfter. It stops at the present end of the log, so that
// Raft gets its turn again. An entry of a later term means that a new leader has replaced the rest. One of an
// earlier term is this leader's only if the log still ends in the leader's term.
func (s *logStore) entriesAfter(index record.Index, term record.Term) iter.Seq[[]*raft.Log] {
	return func(yield func([]*raft.Log) bool) {
		for next, end := index+1, s.shard.Last(); ; {
			var entries []*raft.Log
			for ; next <= end && len(entries) < maxAppendEntries; next++ {
				info, err := s.shard.Info(next)
				if err != nil { // Raft deals with an entry that was compacted.
					break
				}
				if info.Term != term {
					if last, err := s.shard.Info(end); err != nil || last.Term != term {
						break
					}
				}
				entries = append(entries, &raft.Log{Index: uint64(next), Term: uint64(info.Term), Type: raft.LogType(info.Kind)})
			}
			if len(entries) == 0 || !yield(entries) {
				return
			}
		}
	}
}

// pin returns an entry with its payload, for the transport.
func (s *logStore) pin(index record.Index, term record.Term, kind raft.LogType) (transport.Entry, error) {
	e := transport.Entry{Index: uint64(index), Term: uint64(term), Kind: kind}
	if kind == raft.LogNoop || kind == raft.LogBarrier {
		return e, nil
	}
	var err error
	e.Payload, e.Frame, err = s.shard.Pin(index, term)
	if log.IsDamage(err) {
		s.reportUnreadable(err)
	}
	return e, err
}

// reportUnreadable calls onUnreadable, at most once per corruptReportInterval.
func (s *logStore) reportUnreadable(err error) {
	now, before := time.Now().UnixNano(), s.lastReport.Load()
	if time.Duration(now-before).Abs() > corruptReportInterval && s.lastReport.CompareAndSwap(before, now) {
		s.onUnreadable(err)
	}
}

// StoreLog implements raft.LogStore.
func (s *logStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. It only queues commands; the commit gates take care of their
// durability. Raft's own entries, such as no-ops and configurations, are durable when it returns. They are
// rare, and a new leader or configuration counts itself from then on.
//
// The first entries after a start are durable too, and their end is recorded before it returns. A copy of the log
// from an earlier run is then recognized as too short.
func (s *logStore) StoreLogs(logs []*raft.Log) error {
	entries := make([]log.Entry, len(logs))
	for i, l := range logs {
		entries[i] = log.Entry{
			Index: record.Index(l.Index), Term: record.Term(l.Term), Kind: uint8(l.Type),
			Payload: l.Data, Frame: s.pool.ByHandle(l.Extensions),
		}
	}
	err := s.shard.Append(entries)
	first := !s.endStored.Load()
	if err == nil {
		if !first && (s.internalEntriesAsync || onlyCommands(logs)) {
			err = s.log.WaitUnsynced(maxUnsyncedBytes)
		} else {
			err = s.shard.WaitDurable(entries[len(entries)-1].Index)
		}
	}
	if err == nil && first {
		err = s.stable.setAppended(s.log.Stats().DurableEnd)
		s.appended.Store(true)
		s.endStored.Store(true)
	}
	if err != nil {
		err = fmt.Errorf("store raft entries from %d on: %w", logs[0].Index, err)
		s.failure.failAndBlock(err)
	}
	return err
}

func onlyCommands(logs []*raft.Log) bool {
	for _, l := range logs {
		if l.Type != raft.LogCommand {
			return false
		}
	}
	return true
}

// isStalled reports whether this node can neither lead nor become a candidate, because its disk does not
// respond or it has lost acknowledged entries.
func (s *logStore) isStalled() bool { return s.isMissingAcknowledged() || s.diskFailed() }

// diskFailed reports whether the disk has failed or does not respond.
func (s *logStore) diskFailed() bool {
	if s.failure.err() != nil {
		return true
	}
	since, err := s.log.Unsynced()
	return err != nil || !since.IsZero() && time.Since(since) > max(stallTimeout, syncsBeforeStall*s.log.TypicalSync())
}

// DeleteRange implements raft.LogStore. Raft calls it to compact the log after a snapshot and to truncate a
// conflicting suffix. These are different operations here: compaction keeps the data on disk for consumers. A
// conflicting suffix always begins after the newest snapshot.
func (s *logStore) DeleteRange(low, high uint64) error {
	var err error
	if meta := s.snapshots.newest(); meta != nil && high <= meta.Index {
		if through := s.compactionLimit(record.Index(high)); through >= record.Index(low) {
			err = s.shard.Compact(through)
		}
	} else {
		err = s.shard.Truncate(record.Index(low))
	}
	if err != nil {
		err = fmt.Errorf("delete raft entries %d to %d: %w", low, high, err)
		s.failure.failAndBlock(err)
	}
	return err
}

// compact removes the entries that are covered by the newest snapshot and lie in segments up to the given
// number from the Raft log, including trailing entries.
func (s *logStore) compact(segment int64) error { return s.compactThrough(s.shard.LastUpTo(segment)) }

// compactThrough is compact for the entries up to an index.
func (s *logStore) compactThrough(last record.Index) error {
	first, meta := s.shard.First(), s.snapshots.newest()
	if first == 0 || meta == nil {
		return nil
	}
	high := min(record.Index(meta.Index), last)
	if high < first {
		return nil
	}
	if high == s.shard.Last() {
		s.shard.SetApplied(high) // entries of Raft at the end are final too, though the state machine does not see them
	}
	return s.DeleteRange(uint64(first), uint64(high))
}

// compactionLimit returns the last entry to compact, so that followers find the entries they need,
// up to a limit.
func (s *logStore) compactionLimit(high record.Index) record.Index {
	needed := s.lowestFollowerIndex()
	if needed == 0 || needed > high {
		return high
	}
	if meta := s.snapshots.newest(); needed == high && meta != nil && record.Index(meta.Index) == high {
		return high // the snapshot provides the index and term that precede the needed entries
	}
	last := s.shard.Last()
	return max(needed-1, min(high, last-min(last, maxTrailingForFollowers)))
}

// matchesSnapshot compares the log with the last entry of a snapshot. has reports whether there is an entry
// at that index, and same whether it has the same term.
func (s *logStore) matchesSnapshot(index, term uint64) (has, same bool) {
	info, err := s.shard.Info(record.Index(index))
	return err == nil, err == nil && uint64(info.Term) == term
}

// reconcileWithSnapshot makes the log consistent with the newest snapshot after a start or an installation.
// It removes the entries that conflict with the snapshot or end before it. applied is the last index known to
// be final on this node.
func (s *logStore) reconcileWithSnapshot(meta *snapshotMeta, applied record.Index) error {
	first, last := s.shard.First(), s.shard.Last()
	at := record.Index(meta.Index)
	if last == 0 {
		return nil
	}
	if first > at+1 {
		return fmt.Errorf("log starts at entry %d and the newest snapshot ends at %d: the entries between are lost", first, at)
	}
	if _, same := s.matchesSnapshot(meta.Index, meta.Term); same || first == at+1 {
		return nil
	}
	if from := max(first, min(at, applied)+1); from <= last {
		if err := s.shard.Truncate(from); err != nil {
			return fmt.Errorf("truncate entries that conflict with the snapshot at %d: %w", at, err)
		}
	}
	if last = s.shard.Last(); last != 0 {
		if err := s.shard.Compact(last); err != nil {
			return fmt.Errorf("delete entries before the snapshot at %d: %w", at, err)
		}
	}
	return nil
}
