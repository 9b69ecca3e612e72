package streams

import (
	"fmt"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/lru"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/tags"
)

// Config is what a sequencer works with.
type Config struct {
	Index *index.Index
	// Completed is the newest proposal whose outcome is known.
	Completed *atomic.Uint64
	// Records yields the records of a batch, compressed or not.
	Records func(record.Batch) iter.Seq2[record.Record, error]
	// ReadBatch calls read with the stored batch that holds an offset, which is applied.
	ReadBatch func(partition record.Partition, offset record.Offset, read func(record.Batch) error) error
	// HasGaps reports whether a partition has lost events before its newest ones, so that a stream may lack some versions.
	HasGaps func(partition record.Partition) bool
	// ErasedBelow returns the first version of a stream that is not erased or about to be.
	ErasedBelow func(partition record.Partition, key []byte) (int64, error)
}

// A Sequencer decides about appends to the streams of a shard while this node leads it. It compares them with what is applied
// or already proposed, which it keeps in memory until the index has it.
type Sequencer struct {
	config  Config
	streams *lru.Cache[streamKey, streamState]
	digests *lru.Cache[digestPage, [pageDigests]digest]
	tail    tags.Tail
	body    []byte     // of a command, reused
	current comparison // zero outside Check
}

// NewSequencer returns a sequencer that knows only what is applied.
func NewSequencer(config Config) *Sequencer {
	q := &Sequencer{config: config}
	q.streams = lru.New[streamKey, streamState](maxCachedStreams, q.isPinned)
	q.digests = lru.New[digestPage](maxDigestPages, func(*[pageDigests]digest) bool { return false })
	return q
}

// isPinned reports whether a stream has events in a proposal whose outcome is not known.
func (sq *Sequencer) isPinned(s *streamState) bool { return s.pinnedUntil > sq.config.Completed.Load() }

// Clear forgets everything that was proposed.
func (sq *Sequencer) Clear() {
	sq.streams.Clear()
	sq.digests.Clear()
	sq.tail = tags.Tail{}
}

// Check decides about all streams of a batch that is to be part of a proposal. A stream at another version than expected is a
// *ConflictError. Otherwise, an append that gives the id of a stored event to another one is a *ReusedIDError.
// When the whole batch was stored before, duplicate is true and original the base offset that it had.
//
// After a success without duplicate, AppendVersions has to follow, or Unpin when the batch gets into no entry.
//
// An append to one stream is accepted or refused as a whole. A batch of a Kafka producer may hold events of many callers, some
// of which were sent before in another batch: see RemoveStored.
func (sq *Sequencer) Check(p record.Partition, sent record.Batch, batch *Batch, proposal uint64) (original record.Offset, duplicate bool, err error) {
	sq.current.sent = sent
	if batch.atomic != nil {
		original, duplicate, err = sq.checkAtomic(p, batch, proposal)
	} else {
		original, duplicate, err = sq.checkEach(p, sent, batch, proposal)
	}
	if sq.current.unread != nil {
		original, duplicate, err = 0, false, sq.current.unread
	}
	sq.current = comparison{}
	if batch.Duplicate = duplicate; err != nil || duplicate {
		batch.Unpin()
	}
	return original, duplicate, err
}

// checkEach is Check for a batch whose streams are independent.
func (sq *Sequencer) checkEach(p record.Partition, sent record.Batch, batch *Batch, proposal uint64) (original record.Offset, duplicate bool, err error) {
	stored, err := sq.checkGroups(p, batch, proposal)
	if err == nil && stored > 0 {
		duplicate = stored == batch.count
		if !duplicate {
			duplicate, err = sq.isRepeated(p, sent, batch, stored)
		}
	}
	if err != nil || !duplicate {
		return 0, false, err
	}
	return batch.originalBatch(), true, nil
}

// checkGroups checks the records of each key. It returns how many records are stored already.
func (sq *Sequencer) checkGroups(p record.Partition, batch *Batch, proposal uint64) (stored int, err error) {
	for g := range batch.groups {
		group := &batch.groups[g]
		if err := sq.pin(p, group, proposal); err != nil {
			return 0, err
		}
		var conflict bool
		switch {
		case batch.appendOne:
			batch.FirstVersion, conflict, err = sq.checkAppend(p, batch, group)
			isRetry := !conflict && batch.FirstVersion <= group.state.lastVersion
			if err == nil && !isRetry && !group.isStale() && sq.current.reused != nil {
				err = sq.current.reused
			}
		case batch.copied:
			conflict, err = sq.checkCopied(p, batch, group)
		default:
			conflict, err = sq.checkProduced(p, batch, group)
		}
		if err != nil {
			return 0, err
		}
		if conflict {
			batch.ConflictRecord = batch.records[group.records[0]].delta
			return 0, batch.conflictError(group)
		}
		for _, at := range group.records {
			if batch.records[at].stored {
				stored++
			}
		}
	}
	return stored, nil
}

// isStale reports whether a pinned stream is not at its expected version.
func (g *streamGroup) isStale() bool {
	if g.expected >= ExpectNone {
		return int64(g.expected) != g.state.lastVersion
	}
	return g.expected == ExpectExists && g.state.lastVersion < 0
}

// conflictError says why a group rejects its batch. The producer of a header may not know that it has sent one.
func (b *Batch) conflictError(group *streamGroup) error {
	conflict := &ConflictError{Expected: group.expected, Actual: group.state.lastVersion}
	if b.Conditional {
		return fmt.Errorf("stream %q: header %s: %w; read the stream and decide again, or %s", group.key, HeaderExpected, conflict, removeCopiedHeader)
	}
	return fmt.Errorf("stream %q: %w", group.key, conflict)
}

// pin loads a group's stream, and keeps it in memory until the outcome of a proposal is known.
func (sq *Sequencer) pin(p record.Partition, group *streamGroup, proposal uint64) error {
	state, err := sq.stream(p, group.key, group.expected)
	if err != nil {
		return err
	}
	group.state, group.previousPin = state, state.pinnedUntil
	state.pinnedUntil = proposal
	return nil
}

// Unpin releases the streams of a batch that gets into no entry: no outcome would release them.
func (b *Batch) Unpin() {
	for g := range b.groups {
		if group := &b.groups[g]; group.state != nil {
			group.state.pinnedUntil = group.previousPin
		}
	}
}

// checkAppend decides about an append to one stream: the version that the first event gets, or was given before.
func (sq *Sequencer) checkAppend(p record.Partition, batch *Batch, group *streamGroup) (first int64, conflict bool, err error) {
	state := group.state
	if expected := group.expected; expected >= ExpectNone {
		if int64(expected) == state.lastVersion {
			return state.lastVersion + 1, false, nil
		}
		return sq.checkRepeat(p, batch, group, int64(expected)+1)
	}
	if group.expected == ExpectExists && state.lastVersion < 0 {
		return 0, true, nil
	}
	for i, at := range group.records {
		version, found, err := sq.findRecentEvent(p, batch, group, &batch.records[at])
		if err != nil {
			return 0, false, err
		}
		if found {
			return sq.checkRepeat(p, batch, group, version-int64(i))
		}
	}
	return state.lastVersion + 1, false, nil
}

// checkRepeat tells a repetition of an append, whose events are the stream's from version first on, from a conflict.
func (sq *Sequencer) checkRepeat(p record.Partition, batch *Batch, group *streamGroup, first int64) (int64, bool, error) {
	stored, err := sq.countStored(p, batch, group, first)
	return first, stored < len(group.records), err
}

// checkProduced decides about the records of one key in a batch of a Kafka producer, and marks those that the stream has.
func (sq *Sequencer) checkProduced(p record.Partition, batch *Batch, group *streamGroup) (conflict bool, err error) {
	state := group.state
	if expected := group.expected; expected >= ExpectNone {
		if int64(expected) == state.lastVersion {
			return false, nil
		}
		stored, err := sq.countStored(p, batch, group, int64(expected)+1)
		// When only some are stored, another writer's event may follow them.
		return stored < len(group.records) && int64(expected)+int64(stored) != state.lastVersion, err
	}
	if group.expected == ExpectExists && state.lastVersion < 0 {
		return true, nil
	}
	for i, at := range group.records {
		r := &batch.records[at]
		version, found, err := sq.findRecentEvent(p, batch, group, r)
		if err != nil {
			return false, err
		}
		if found {
			if r.original, err = sq.versionOf(p, group, version); err != nil {
				return false, err
			}
		}
		r.stored, r.isRepeat = found, !found && batch.repeatsEarlierRecord(group, i)
	}
	return false, nil
}

// repeatsEarlierRecord reports whether the i-th record of the group holds the same event as one right before it.
func (b *Batch) repeatsEarlierRecord(group *streamGroup, i int) bool {
	r := &b.records[group.records[i]]
	return r.id != EventID{} && slices.ContainsFunc(group.records[max(0, i-DuplicateWindow):i], func(at int32) bool {
		return b.records[at].id == r.id && b.records[at].digest == r.digest
	})
}

// countStored counts the group's records that the stream has from version first on, in their order, and marks them as stored.
// Events without an id are never recognized.
func (sq *Sequencer) countStored(p record.Partition, batch *Batch, group *streamGroup, first int64) (int, error) {
	if first < 0 {
		return 0, nil
	}
	for i, at := range group.records {
		r := &batch.records[at]
		if r.id == (EventID{}) || first+int64(i) > group.state.lastVersion {
			return i, nil
		}
		event, err := sq.versionOf(p, group, first+int64(i))
		if err != nil {
			return 0, err
		}
		// In doubt it is a repeat. Otherwise it would be a conflict, which loses the rest of the batch too.
		if same, err := sq.isSame(p, batch, &event, first+int64(i), r, true); !same {
			return i, err
		}
		r.stored, r.original = true, event
	}
	return len(group.records), nil
}

// AppendVersions gives versions to the records of a batch that becomes part of a proposal at a base offset. It appends the
// commands that tell the replicas.
func (sq *Sequencer) AppendVersions(commands []byte, p record.Partition, batch *Batch, base record.Offset, proposal uint64) []byte {
	sq.body = AppendVersionsHeader(sq.body[:0], p, base)
	completed := sq.config.Completed.Load()
	for i := range batch.records {
		r := &batch.records[i]
		if r.known() {
			continue
		}
		group := &batch.groups[r.group]
		state := group.state
		state.push(recentEvent{base + record.Offset(r.delta), r.id, r.digest, proposal, batch.checksum, batch.exact}, completed)
		sq.body = AppendVersion(sq.body, group.key, state.lastVersion, r.delta, r.id.withSource(r.source))
	}
	commands = record.AppendCommand(commands, kinds.CommandVersions, sq.body)
	if batch.IndexTags {
		return sq.appendTags(commands, p, batch, base, proposal)
	}
	return commands
}
