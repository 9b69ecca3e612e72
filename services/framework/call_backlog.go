package framework

import (
	"sync"
	"time"

	"github.com/stela-db/stela/services/framework/internal/outbox"
)

// A backlog has the streams for which a worker has a call to make. It holds no intents, because an
// intent may be out of date by the time that a slot is free.
type backlog struct {
	mu      sync.Mutex              // guards all below
	touched map[string]struct{}     // streams whose state has changed since the worker looked at it
	since   map[string]time.Time    // when each pending call was found
	queue   []string                // streams that wait for a first attempt, oldest first
	busy    map[string]bool         // streams with a call in flight, or an outcome that is not folded
	retries map[string]retryTime    // streams whose last call had no outcome
	queues  map[string]outbox.Queue // of the streams in since, if the calls are those of NewCall
}

func newBacklog() *backlog {
	return &backlog{
		touched: map[string]struct{}{}, since: map[string]time.Time{}, busy: map[string]bool{}, retries: map[string]retryTime{},
		queues: map[string]outbox.Queue{},
	}
}

func (b *backlog) touch(streams ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, stream := range streams {
		b.touched[stream] = struct{}{}
	}
}

// takeTouched returns the streams to look at. It leaves out busy ones, which end touches again.
func (b *backlog) takeTouched() (streams []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for stream := range b.touched {
		if !b.busy[stream] {
			streams = append(streams, stream)
		}
	}
	b.touched = map[string]struct{}{}
	return streams
}

// set records whether a stream has a pending call.
func (b *backlog) set(stream string, pending bool, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch _, known := b.since[stream]; {
	case b.busy[stream]:
	case !pending:
		b.remove(stream)
	case !known:
		b.since[stream], b.queue = now, append(b.queue, stream)
	}
}

// remove forgets a stream's call. The caller holds mu.
func (b *backlog) remove(stream string) {
	delete(b.since, stream)
	delete(b.retries, stream)
	delete(b.queues, stream)
}

// setQueue records a stream's calls of a NewCall. The successor of a cancelled call does not inherit its delay.
func (b *backlog) setQueue(stream string, queue outbox.Queue) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.busy[stream] { // end touches it again.
		return
	}
	if before, known := b.queues[stream]; known && before.First != queue.First {
		b.remove(stream)
	}
	b.queues[stream] = queue
}

// keepOnly removes the streams that a full scan has not found.
func (b *backlog) keepOnly(found map[string]bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for stream := range b.since {
		if !found[stream] && !b.busy[stream] {
			b.remove(stream)
		}
	}
}

// head returns the stream that has waited longest for a first attempt. The caller holds mu.
func (b *backlog) head() (string, bool) {
	for ; len(b.queue) > 0; b.queue = b.queue[1:] {
		stream := b.queue[0]
		if _, known := b.since[stream]; known && !b.busy[stream] && b.retries[stream].backoff == 0 {
			return stream, true
		}
	}
	return "", false
}

// next returns the stream for the next first attempt, unless maxBusy streams are busy.
func (b *backlog) next(maxBusy int) (string, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	stream, found := b.head()
	return stream, found && len(b.busy) < maxBusy
}

// due returns the retries that may be made now.
func (b *backlog) due(now time.Time, limit int) repeats {
	b.mu.Lock()
	defer b.mu.Unlock()
	due := repeats{limit: limit}
	for stream, retry := range b.retries {
		if !b.busy[stream] && !now.Before(retry.at) {
			due.add(stream, retry)
		}
	}
	return due
}

// begin marks a stream as busy, and reports whether its call is a retry.
func (b *backlog) begin(stream string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.busy[stream] = true
	return b.retries[stream].backoff > 0
}

// end records the end of an attempt.
func (b *backlog) end(stream string, retry, outage bool, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.busy, stream)
	b.touched[stream] = struct{}{}
	if !retry {
		b.remove(stream)
		return
	}
	backoff := min(max(2*b.retries[stream].backoff, minCallBackoff), maxCallBackoff)
	b.retries[stream] = retryTime{at: now.Add(backoff), backoff: backoff, outage: outage}
}

// stuck returns the number of calls that have had several attempts without an outcome, and the stream of the oldest.
func (b *backlog) stuck() (count int, oldest string) {
	const afterSixAttempts = 32 * minCallBackoff
	b.mu.Lock()
	defer b.mu.Unlock()
	for stream, retry := range b.retries {
		if retry.backoff < afterSixAttempts {
			continue
		}
		if count++; count == 1 || b.since[stream].Before(b.since[oldest]) {
			oldest = stream
		}
	}
	return count, oldest
}

// addTo adds the number and the age of the pending calls to a status.
func (b *backlog) addTo(status *Status, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	status.PendingCalls += int64(len(b.since))
	for stream, since := range b.since {
		status.PendingCalls += int64(max(0, b.queues[stream].Length-1))
		status.PendingSeconds = max(status.PendingSeconds, now.Sub(since).Seconds())
	}
	if stream, found := b.head(); found {
		status.QueuedSeconds = max(status.QueuedSeconds, now.Sub(b.since[stream]).Seconds())
	}
}
