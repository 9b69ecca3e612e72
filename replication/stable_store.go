package replication

import (
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
)

const (
	keyCurrentTerm  = "CurrentTerm" // the keys that Raft uses
	keyVoteTerm     = "LastVoteTerm"
	keyVoteFor      = "LastVoteCand"
	keyVote         = "Vote"     // replaces Raft's two vote keys: term u64 and candidate
	keyStarted      = "Started"  // the group has been started, see startedComplete
	keyAppended     = "Appended" // the log has contained an entry; see setAppended
	keyBackfill     = "Backfill" // see backfill: from, through, complete, end u64
	keyAcknowledged = "Owed"     // term, index u64: the last acknowledged entry that this node has lost, see stale_directory.go
	keyInstall      = "Install"  // index, term u64 of a snapshot that is being installed, and the last final entry before it, u64
	keySoleTerm     = "SoleTerm" // the term in which this node was the only voter and added a second, or 0; see demotion.go
	stableName      = "vote"     // in the group's directory
	snapshotsName   = "snapshots"
)

// stableStore implements raft.StableStore. Raft stores a vote as two values, the term and the candidate. A
// crash between them would combine the new term with the old candidate, which would then get the vote without
// a comparison of the logs. stableStore therefore keeps the term in memory until the candidate follows, and
// stores both as one value.
type stableStore struct {
	stable  *log.StableStore
	failure *fatalState
	lockCh  chan struct{} // used as a mutex; guards voteTerm, stopped and stable

	startingTerm  atomic.Uint64             // newest term that Raft has started to store
	startingSince atomic.Pointer[time.Time] // when it started; set before startingTerm

	voteTerm    uint64 // term of a vote whose candidate has not been set yet
	onOlderTerm func(from, to uint64)
	stopped     bool // Raft tried to return to an earlier term; nothing more is stored
}

func newStableStore(stable *log.StableStore, failure *fatalState) *stableStore {
	return &stableStore{stable: stable, failure: failure, lockCh: make(chan struct{}, 1)}
}

func (s *stableStore) lock()   { s.lockCh <- struct{}{} }
func (s *stableStore) unlock() { <-s.lockCh }

// write stores a value durably. After an error, it blocks until the instance is closed.
func (s *stableStore) write(key string, value []byte) error {
	if s.stopped {
		return nil
	}
	if err := s.stable.Set([]byte(key), value); err != nil {
		s.failure.failAndBlock(fmt.Errorf("store %s of raft: %w", key, err))
	}
	return nil
}

// Set implements raft.StableStore.
func (s *stableStore) Set(key, value []byte) error {
	s.lock()
	defer s.unlock()
	if string(key) != keyVoteFor {
		return s.write(string(key), value)
	}
	return s.write(keyVote, append(binary.LittleEndian.AppendUint64(nil, s.voteTerm), value...))
}

// SetUint64 implements raft.StableStore.
func (s *stableStore) SetUint64(key []byte, value uint64) error {
	if string(key) == keyCurrentTerm {
		s.startingSince.Store(new(time.Now()))
		s.startingTerm.Store(value)
	}
	s.lock()
	defer s.unlock()
	if string(key) == keyVoteTerm {
		s.voteTerm = value
		return nil
	}
	switch old, err := s.getUint64(string(key)); {
	case err == nil && old == value:
		return nil
	case err == nil && old > value && string(key) == keyCurrentTerm:
		s.rejectOlderTerm(old, value)
		return nil
	}
	return s.write(string(key), binary.LittleEndian.AppendUint64(nil, value))
}

// rejectOlderTerm refuses to store an earlier term, and blocks until the instance has been replaced.
//
// Raft handles heartbeats outside its main loop. If one from the old leader arrives while a candidate stores
// its new term, Raft returns to the old term. It would then count votes for the new term and lead in the old
// one, in addition to its real leader. ShardConfig.IsFollowing prevents this in most cases. The caller holds
// the lock, which is released while rejectOlderTerm is blocked.
func (s *stableStore) rejectOlderTerm(from, to uint64) {
	s.stopped = true
	s.onOlderTerm(from, to)
	s.unlock()
	<-s.failure.unblocked
	s.lock()
}

// Get implements raft.StableStore.
func (s *stableStore) Get(key []byte) ([]byte, error) {
	s.lock()
	defer s.unlock()
	if string(key) != keyVoteFor {
		return s.stable.Get(key)
	}
	vote, err := s.stable.Get([]byte(keyVote))
	if err != nil || len(vote) < 8 {
		return nil, err
	}
	return vote[8:], nil
}

// GetUint64 implements raft.StableStore.
func (s *stableStore) GetUint64(key []byte) (uint64, error) {
	s.lock()
	defer s.unlock()
	if string(key) == keyVoteTerm {
		return s.getUint64(keyVote)
	}
	return s.getUint64(string(key))
}

func (s *stableStore) getUint64(key string) (uint64, error) {
	value, err := s.stable.Get([]byte(key))
	if err != nil || len(value) < 8 {
		return 0, err
	}
	return binary.LittleEndian.Uint64(value), nil
}

// hasVoted reports whether this node has voted in the given term.
func (s *stableStore) hasVoted(term uint64) bool {
	voted, err := s.GetUint64([]byte(keyVoteTerm))
	return err == nil && voted == term
}

// setAppended records a position up to which the log is durable, or with 0 that the shard has no entries there.
// Earlier releases store 1, which is such a position too.
func (s *stableStore) setAppended(end record.Position) error {
	return s.SetUint64([]byte(keyAppended), uint64(end))
}

// appendedEnd returns the position recorded by setAppended.
func (s *stableStore) appendedEnd() (record.Position, error) {
	end, err := s.GetUint64([]byte(keyAppended))
	return record.Position(end), err
}

func (s *stableStore) isMarked(key string) (bool, error) {
	n, err := s.GetUint64([]byte(key))
	return n > 0, err
}

// backfill records which entries were fetched from other nodes and are durable.
type backfill struct {
	from, through uint64          // range of indexes; zero if there are none
	complete      uint64          // the entries are complete for snapshots at this index or later
	end           record.Position // end of the log at that time; if the log ends earlier, entries are lost
}

const backfillBytes = 32

func (s *stableStore) setBackfillState(b backfill) error {
	value := binary.LittleEndian.AppendUint64(nil, b.from)
	value = binary.LittleEndian.AppendUint64(value, b.through)
	value = binary.LittleEndian.AppendUint64(value, b.complete)
	return s.Set([]byte(keyBackfill), binary.LittleEndian.AppendUint64(value, uint64(b.end)))
}

// backfillState returns the recorded backfill. Shorter records, of releases with feature level 0, are ignored,
// since they do not say whether the entries are complete.
func (s *stableStore) backfillState() (b backfill, err error) {
	value, err := s.Get([]byte(keyBackfill))
	if err != nil || len(value) != backfillBytes {
		return b, err
	}
	return backfill{
		from: binary.LittleEndian.Uint64(value), through: binary.LittleEndian.Uint64(value[8:]),
		complete: binary.LittleEndian.Uint64(value[16:]), end: record.Position(binary.LittleEndian.Uint64(value[24:])),
	}, nil
}

// checkBackfill discards the record if the log has lost some of the entries. It must be called before
// anything is written to the log.
func (s *stableStore) checkBackfill(end record.Position) error {
	b, err := s.backfillState()
	if err != nil || b.end <= end {
		return err
	}
	return s.stable.Set([]byte(keyBackfill), nil)
}

// setInstallState records the last final entry of this node's log, before a snapshot of another node gets its
// final name. After a crash, the applied index of the state machine may be older and cannot be used for this.
// Raft must not be running.
func (s *stableStore) setInstallState(index, term uint64, applied record.Index) error {
	value := binary.LittleEndian.AppendUint64(nil, index)
	value = binary.LittleEndian.AppendUint64(value, term)
	return s.stable.Set([]byte(keyInstall), binary.LittleEndian.AppendUint64(value, uint64(applied)))
}

// installState returns the index recorded by setInstallState. ok is false if the snapshot was not installed
// from another node.
func (s *stableStore) installState(meta *snapshotMeta) (applied record.Index, ok bool, err error) {
	value, err := s.Get([]byte(keyInstall))
	if err != nil || len(value) != 24 {
		return 0, false, err
	}
	index, term := binary.LittleEndian.Uint64(value), binary.LittleEndian.Uint64(value[8:])
	return record.Index(binary.LittleEndian.Uint64(value[16:])), index == meta.Index && term == meta.Term, nil
}
