package streams

import (
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
)

const (
	// DuplicateWindow is how many of a stream's newest events are searched for the ids of an append that expects no
	// particular version.
	DuplicateWindow = 32
	// maxCachedStreams is how many streams of a shard the sequencer keeps in memory.
	maxCachedStreams = 64 << 10
)

// A streamKey names a stream of a shard: the partition's number, then the key.
type streamKey struct {
	partition record.Partition
	key       string
}

// A streamState is a stream as the sequencer sees it: with the events that are applied and those that are proposed.
type streamState struct {
	lastVersion      int64 // newest version, -1 for none
	recent           []recentEvent
	recentIncomplete bool   // events before recent were not read from the index, though they may be within the window
	pinnedUntil      uint64 // the last proposal that needs it in memory
}

// A recentEvent is one of the newest events; the last of streamState.recent has version lastVersion.
type recentEvent struct {
	offset   record.Offset
	id       EventID
	digest          // zero for one from the index, until a comparison needs it
	proposal uint64 // the proposal that it is part of; 0 for one from the index
	checksum uint32 // of its batch's records, see Batch.checksum
	exact    uint32 // see Batch.exact
}

// lostEvent takes the place of a version that was given up in a recovery. No event is taken for a repetition of it.
var lostEvent = recentEvent{offset: -1, id: EventID{1}, source: 1}

// event returns what is known of a version, or nil when it is not among the newest.
func (s *streamState) event(version int64) *recentEvent {
	i := int64(len(s.recent)) - 1 - (s.lastVersion - version)
	if i < 0 || version > s.lastVersion {
		return nil
	}
	return &s.recent[i]
}

// push adds the next version. Events beyond the window are forgotten once the index has them: those of proposals up to
// completed.
func (s *streamState) push(e recentEvent, completed uint64) {
	if len(s.recent) >= 2*DuplicateWindow {
		drop := 0
		for drop < len(s.recent)-DuplicateWindow && s.recent[drop].proposal <= completed {
			drop++
		}
		s.recent = append(s.recent[:0], s.recent[drop:]...)
	}
	s.recent = append(s.recent, e)
	s.lastVersion++
}

// stream returns the sequencer's state of a stream. An expected version is likely the right one, and then no event is
// needed.
func (sq *Sequencer) stream(p record.Partition, key []byte, expected Expected) (*streamState, error) {
	k := streamKey{p, string(key)}
	state := sq.streams.Get(k)
	if state == nil {
		guess := expected
		if sq.config.HasGaps(p) { // a version without a successor need not be the newest
			guess = ExpectAny
		}
		head, err := readHead(sq.config.Index, p, key, int64(guess))
		if err != nil {
			return nil, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		state = sq.streams.Add(k, streamState{lastVersion: head, recentIncomplete: head >= 0})
	}
	if !state.recentIncomplete || expected >= ExpectNone {
		return state, nil
	}
	return state, sq.loadRecentEvents(p, key, state)
}

// loadRecentEvents reads from the index the events of the window that are missing in memory.
func (sq *Sequencer) loadRecentEvents(p record.Partition, key []byte, state *streamState) error {
	known := int64(len(state.recent))
	if missing := DuplicateWindow - known; missing > 0 && state.lastVersion >= known {
		versions, err := sq.config.Index.Versions(p, key, state.lastVersion-known, int(missing), true)
		if err != nil {
			return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		first := max(0, state.lastVersion-DuplicateWindow+1)
		recent := slices.Repeat([]recentEvent{lostEvent}, int(state.lastVersion-known-first+1))
		for _, v := range versions {
			if v.Version >= first {
				recent[v.Version-first] = recentEvent{offset: v.Offset, id: v.EventID}
			}
		}
		state.recent = append(recent, state.recent...)
	}
	state.recentIncomplete = false
	return nil
}

// findRecentEvent looks for an event among the stream's newest.
func (sq *Sequencer) findRecentEvent(p record.Partition, batch *Batch, group *streamGroup, r *batchRecord) (version int64, found bool, err error) {
	if r.id == (EventID{}) {
		return 0, false, nil
	}
	state, indexed := group.state, r.id.withSource(r.source)
	for i := len(state.recent) - 1; i >= 0; i-- {
		e := &state.recent[i]
		if e.id != r.id && e.id != indexed {
			continue
		}
		// In doubt the event is new, because a duplicate does less harm than a loss.
		version := state.lastVersion - int64(len(state.recent)-1-i)
		if same, err := sq.isSame(p, batch, e, version, r, false); same || err != nil {
			return version, same, err
		}
	}
	return 0, false, nil
}

// versionOf returns one version of a stream, from memory or, for an old one, from the index.
func (sq *Sequencer) versionOf(p record.Partition, group *streamGroup, version int64) (recentEvent, error) {
	if e := group.state.event(version); e != nil {
		return *e, nil
	}
	versions, err := sq.config.Index.Versions(p, group.key, version, 1, false)
	if err != nil {
		return recentEvent{}, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
	}
	if len(versions) != 1 || versions[0].Version != version {
		if sq.config.HasGaps(p) {
			return lostEvent, nil
		}
		return recentEvent{}, fmt.Errorf("stream %q has no version %d in the index: %w", group.key, version, apierr.ErrStorage)
	}
	return recentEvent{offset: versions[0].Offset, id: versions[0].EventID}, nil
}
