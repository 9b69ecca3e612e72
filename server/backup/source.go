package backup

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

const (
	// A cut lets producers wait for one round trip. If a leader is slow to respond, the first attempt
	// gives up after firstPauseLimit, and each further one waits twice as long.
	firstPauseLimit = 20 * time.Millisecond
	cutAttempts     = 6
	cutRetryPause   = 200 * time.Millisecond
)

// A Clock tells the cluster's time of day; see package clock.
type Clock interface {
	Now() time.Time
	LowerBound() (time.Time, bool)
	IsAgreed() bool
}

// A Source is the running node whose data is backed up.
type Source struct {
	Replication *replication.Node
	Log         *log.Log
	Index       *index.Index
	View        func() *meta.View
	Clock       Clock
	Tier        blob.Store // nil without one

	OpenWithoutACL bool // as in Point

	mu     sync.Mutex // guards latest
	latest time.Time
}

// Now returns the cluster's time of day, or the earlier time while the clocks are in dispute. A time in
// the future would expire chains, and date all later points.
func (s *Source) Now() time.Time {
	if s.Clock.IsAgreed() {
		return s.Clock.Now()
	}
	earlier, _ := s.Clock.LowerBound()
	return earlier
}

// stamp returns the time for a point or an object. It is not before any earlier one, nor before atLeast,
// so that names keep their order when a clock is set back. Names have milliseconds, and a point must
// not promise more than it has.
func (s *Source) stamp(atLeast time.Time) time.Time {
	now := s.Now().UTC().Truncate(time.Millisecond)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latest = slices.MaxFunc([]time.Time{s.latest, atLeast, now}, time.Time.Compare)
	return s.latest
}

func (s *Source) now() time.Time { return s.stamp(time.Time{}) }

// lineage returns the times of the restores that led to the cluster, and those of their points.
func (s *Source) lineage() (times, origins []int64) {
	for _, r := range s.View().Restores() {
		times, origins = append(times, r.At.UnixMilli()), append(origins, r.Point.UnixMilli())
	}
	return times, origins
}

func (s *Source) cluster() string {
	id, _ := s.Replication.Cluster()
	return id
}

// Bytes estimates the size of a new chain.
func (s *Source) Bytes() (bytes int64) {
	for _, segment := range s.Log.Segments() {
		bytes += segment.Bytes
	}
	return bytes
}

// ArchiveBytes estimates the size of a single backup, which has its own copies of the slices.
func (s *Source) ArchiveBytes() int64 {
	bytes := s.Bytes()
	live, _ := s.liveSlices() // The backup will report the error.
	for i := range live {
		bytes += int64(live[i].Slice.Bytes)
	}
	return bytes
}

func (s *Source) cut(ctx context.Context) (cut *replication.Cut, err error) {
	for attempt := range cutAttempts {
		// The random part keeps two nodes that take cuts from pausing each other's leaders every time.
		if attempt > 0 && sleep.For(ctx, cutRetryPause+rand.N(cutRetryPause)) != nil {
			break
		}
		if cut, err = s.Replication.Cut(ctx, firstPauseLimit<<attempt, s.now); err == nil {
			return cut, nil
		}
	}
	return nil, fmt.Errorf("no consistent point of all shards: %w", err)
}

// erasuresIn visits the erasures that an applied entry has requested.
func (s *Source) erasuresIn(shard record.Shard, info log.EntryInfo, tail []byte, visit func(Erasure) error) error {
	footer, err := record.ParseFooter(tail)
	if err != nil || footer.Term != info.Term {
		return err
	}
	for command := range footer.Commands() {
		if command.Kind != kinds.CommandTruncate && command.Kind != kinds.CommandEraseRecord {
			continue
		}
		if _, skipped, err := s.Index.Get(shard, layout.SkippedKey(info.Index)); err != nil || skipped {
			return err
		}
		if err := s.erasureIn(command, visit); err != nil {
			return err
		}
	}
	return nil
}

func (s *Source) erasureIn(command record.Command, visit func(Erasure) error) error {
	if command.Kind == kinds.CommandEraseRecord {
		r, err := layout.ParseEraseRecord(command.Body)
		if err != nil {
			return err
		}
		return s.visitRecord(r, visit)
	}
	t, err := layout.ParseTruncation(command.Body)
	if err != nil || !t.Erase {
		return err
	}
	return visit(s.erasure(t.Partition, t.Key, t.Before))
}

// visitRecord leaves out dead letters, because repeating the erasure of their events finds them again.
func (s *Source) visitRecord(r layout.ErasedRecord, visit func(Erasure) error) error {
	topic, number := s.View().Partition(r.Partition)
	if topic != nil && topic.Options.TakesDeadLetters && !topic.Options.EventStore {
		return nil
	}
	e := s.erasure(r.Partition, nil, 0)
	e.Record = &ErasedRecord{number, r.Offset, r.Timestamp}
	return visit(e)
}

// allErasures visits the erased streams and records of a shard's existing topics.
func (s *Source) allErasures(shard record.Shard, visit func(Erasure) error) (err error) {
	rows, scanError := s.Index.Scan(shard, []byte{kinds.RowStreamStart})
	for row, value := range rows {
		partition, key, start, parseErr := layout.ParseStreamStart(row, value)
		if err = parseErr; err == nil && start.Erased > 0 {
			err = visit(s.erasure(partition, key, start.Erased))
		}
		if err != nil {
			break
		}
	}
	if err = errors.Join(err, scanError()); err != nil {
		return err
	}
	rows, scanError = s.Index.Scan(shard, []byte{kinds.RowErasedRecord})
	for row, value := range rows {
		var r layout.ErasedRecord
		if r, err = layout.ParseErasedRecord(row, value); err == nil {
			err = s.visitRecord(r, visit)
		}
		if err != nil {
			break
		}
	}
	return errors.Join(err, scanError())
}

func (s *Source) erasure(partition record.Partition, key []byte, before int64) Erasure {
	e := Erasure{Partition: partition, Key: append([]byte{}, key...), Before: before}
	if topic, _ := s.View().Partition(partition); topic != nil {
		e.Topic, e.Name = topic.ID, topic.Name
	}
	return e
}

// pin returns the payload of a command until release.
func (s *Source) pin(shard record.Shard, info log.EntryInfo) (payload []byte, release func(), err error) {
	payload, f, err := s.Log.Shard(shard).PinInfo(info)
	if err != nil {
		return nil, nil, err
	}
	return payload, f.Release, nil
}
