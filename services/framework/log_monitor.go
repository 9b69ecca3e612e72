package framework

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
)

const (
	monitorInterval = time.Second     // between two requests for the end of the log
	monitorTimeout  = 2 * time.Second // of one request
	inputCheckTicks = 3               // intervals between two requests for the partitions of the inputs
	// maxLag is how long the log may be unavailable, and how long the state may lag behind it, before a service is not
	// ready. A change of leader takes less.
	maxLag = 5 * time.Second
)

// A logMonitor knows when the log last responded and how long the state has lagged behind it. Reads cannot tell: an
// idle log and an unavailable one look the same to a reader.
type logMonitor struct {
	mu           sync.Mutex // guards all below
	lastResponse time.Time
	end          client.Offsets // an end that the state has not reached; nil if it had reached the last one
	since        time.Time      // when that end was read

	readErr                       error     // the last error of a reader
	firstReadError, lastReadError time.Time // of the current series of such errors
}

// recordEnd records a response with the current end of the log.
func (l *logMonitor) recordEnd(now time.Time, end, folded client.Offsets) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastResponse = now
	switch {
	case folded.Includes(end):
		l.end = nil
	case l.end == nil || folded.Includes(l.end):
		l.end, l.since = end, now
	}
}

// recordReadError records that a reader failed. It may keep failing although the log responds, as
// when its topic was deleted.
func (l *logMonitor) recordReadError(now time.Time, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.lastReadError) > monitorTimeout {
		l.firstReadError = now
	}
	l.readErr, l.lastReadError = err, now
}

// lag returns how long the state has lagged behind the log.
func (l *logMonitor) lag(now time.Time, folded client.Offsets) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.end == nil || folded.Includes(l.end) {
		return 0
	}
	return now.Sub(l.since)
}

// check returns nil while the log responds and the state keeps up with it.
func (l *logMonitor) check(now time.Time, folded client.Offsets) error {
	l.mu.Lock()
	unresponsive, readErr := now.Sub(l.lastResponse), l.readErr
	unreadable := now.Sub(l.lastReadError) <= monitorTimeout && l.lastReadError.Sub(l.firstReadError) > maxLag
	l.mu.Unlock()
	if unresponsive > maxLag {
		return fmt.Errorf("%w: no response from the log for %.0f s", ErrNotReady, unresponsive.Seconds())
	}
	if unreadable {
		return fmt.Errorf("%w: reads keep failing: %w", ErrNotReady, readErr)
	}
	if lag := l.lag(now, folded); lag > maxLag {
		return fmt.Errorf("%w: %.0f s behind the log", ErrNotReady, lag.Seconds())
	}
	return nil
}

// watchLog requests the ends of the folded topics until ctx ends. folding has the partitions that are folded.
func (s *session) watchLog(ctx context.Context, folding client.Offsets) error {
	tick := 0
	endOf := func(topics []string) (client.Offsets, error) {
		ctx, cancel := context.WithTimeout(ctx, monitorTimeout)
		defer cancel()
		return s.client.EndOffsets(ctx, topics...)
	}
	return every(ctx, monitorInterval, func() error {
		end, err := endOf(s.definition.foldedTopics())
		if client.IsUnknownTopic(err) {
			s.topics.reportFailure(ctx, err, s.definition.foldedTopics()...)
		}
		if tick++; err != nil {
			return nil //nolint:nilerr // The monitor reports it after a while.
		}
		folded, _ := s.folded.Current()
		s.topics.monitor.recordEnd(s.now(), end, s.excuse(folded))
		if s.division != nil {
			s.writer.folder.seen.AdvanceTo(end)
		}
		err = cmp.Or(s.topics.checkIDs(ctx), checkPartitions(end, folding))
		if t := s.owner.term.Load(); err == nil && tick%inputCheckTicks == 0 && t.topicIDs != nil {
			end, _ = endOf(s.topics.inputs()) // The reader reports a failure.
			err = checkPartitions(end, t.inputs.Checkpoints())
		}
		return err
	})
}

// checkPartitions returns a restart if a topic has more partitions than the session reads.
func checkPartitions(end, read client.Offsets) error {
	for topic := range end {
		if len(end[topic]) > len(read[topic]) {
			return restart("topic " + topic + " has new partitions")
		}
	}
	return nil
}
