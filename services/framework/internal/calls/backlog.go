package calls

import (
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/outbox"
)

const (
	minBackoff = 200 * time.Millisecond
	maxBackoff = 30 * time.Second
)

// An item is a worker's memory of the call that is next in a stream. It has no request, because the call may
// have ended by the time that a slot is free.
type item struct {
	stream, key string
	pending     int       // the stream's calls, apart from unhandled ones
	found       time.Time // when the worker first saw the call
	deadline    time.Time // zero for none
	isSettled   bool      // The log has the response or the failure, so only the handler runs.
	// isInherited says that another instance or an earlier process may have made attempts.
	isInherited bool
	// isUnsent says that this worker has owned the call since its start, and an operator has given it up before
	// any attempt.
	isUnsent bool
	// notBefore is when the former owner's attempt has ended, if there is one.
	notBefore time.Time

	isBusy bool      // A goroutine works on a copy, from which end takes the fields below.
	retry  retryTime // zero before the first failure
	record
	// unkept is a response whose handler has failed and which the log does not have. Until one of the two
	// changes, the item stays, whatever the state says.
	unkept *response
	hung   int // attempts that were abandoned
}

// A record has the failures of a call, starting with those in its note.
type record struct {
	since    time.Time
	attempts int
	err      error  // of the last attempt or run of the handler
	reported string // the text of the error in this worker's last report
}

type response struct {
	call  *Call
	value event.Event
}

// isDecision reports whether the call's next step needs no attempt.
func (it *item) isDecision(now time.Time) bool {
	return it.isSettled || it.unkept != nil || !it.deadline.IsZero() && !now.Before(it.deadline)
}

// unhandled are a stream's calls that were given up and have no handler.
type unhandled struct {
	count int
	since time.Time
}

// A backlog has the streams for which a worker has something to do.
type backlog struct {
	giveUpAfter time.Duration
	handover    time.Duration // how long a former owner may need to finish an attempt

	mu      sync.Mutex     // guards all below, and the items
	touched map[string]int // streams whose state has changed since the worker looked at it, numbered in that order
	items   map[string]*item
	retries map[string]*item // the items that have failed
	// These lists have the other items in the order of their arrival, and may have some that have left since.
	settled, handedOver, fresh []*item
	busy                       int
	unhandled                  map[string]unhandled
	foreign                    map[string]Holder // streams with a call that this instance must not make
	others                     int               // those of them with the holder Other
}

func newBacklog(giveUpAfter, handover time.Duration) *backlog {
	return &backlog{
		giveUpAfter: giveUpAfter, handover: handover, touched: map[string]int{}, items: map[string]*item{},
		retries: map[string]*item{}, unhandled: map[string]unhandled{}, foreign: map[string]Holder{},
	}
}

func (b *backlog) touch(streams []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, stream := range streams {
		b.touchOne(stream)
	}
}

// touchOne needs the caller to hold mu.
func (b *backlog) touchOne(stream string) {
	if _, found := b.touched[stream]; !found {
		b.touched[stream] = len(b.touched)
	}
}

// takeTouched returns the streams to look at, in the order of their changes. It leaves out busy ones, which end touches again.
func (b *backlog) takeTouched() (streams []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	streams = make([]string, len(b.touched))
	for stream, place := range b.touched {
		streams[place] = stream
	}
	b.touched = map[string]int{}
	return slices.DeleteFunc(streams, func(stream string) bool { return b.items[stream] != nil && b.items[stream].isBusy })
}

// update records what the state says about a stream. mayBeOld says that its call may have been pending for a while.
func (b *backlog) update(c *Call, mayBeOld bool, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, wasForeign := b.foreign[c.Stream]
	if b.setForeign(c); c.Unhandled > 0 && c.Holder >= Sole {
		b.unhandled[c.Stream] = unhandled{c.Unhandled, c.UnhandledSince}
	} else {
		delete(b.unhandled, c.Stream)
	}
	it := b.items[c.Stream]
	isSame := it != nil && c.Exists() && it.key == c.Cause.ID
	switch {
	case it != nil && it.isBusy:
		return
	case it != nil && it.unkept != nil:
		if isSame && c.Note.HasResponse() {
			it.unkept, it.isSettled = nil, true
		}
		return
	case !c.isOwn():
		b.remove(c.Stream)
		return
	case !isSame || it.isSettled != c.Note.IsSettled(): // The successor of a cancelled call does not inherit its delay.
		mayBeSent := isSame && (it.isInherited || it.attempts > 0)
		it = b.add(c, mayBeOld || wasForeign, now)
		it.isUnsent = c.Note.Cause == outbox.ByOperator && !mayBeSent && !it.isInherited && it.attempts == 0
	}
	it.pending, it.deadline = c.Pending-c.Unhandled, c.Deadline(b.giveUpAfter)
}

// setForeign needs the caller to hold mu.
func (b *backlog) setForeign(c *Call) {
	if b.foreign[c.Stream] == Other {
		b.others--
	}
	if !c.Exists() || c.isOwn() {
		delete(b.foreign, c.Stream)
	} else if b.foreign[c.Stream] = c.Holder; c.Holder == Other {
		b.others++
	}
}

// add replaces a stream's item. The caller holds mu.
func (b *backlog) add(c *Call, isInherited bool, now time.Time) *item {
	b.remove(c.Stream)
	it := &item{
		stream: c.Stream, key: c.Cause.ID, found: now, isSettled: c.Note.IsSettled(), isInherited: isInherited,
		since: c.Note.Since, attempts: c.Note.Attempts, err: errorOf(&c.Note),
	}
	switch b.items[c.Stream] = it; {
	case it.isSettled:
		b.settled = append(b.settled, it)
	case isInherited && c.Holder == Shared:
		it.notBefore, b.handedOver = now.Add(b.handover), append(b.handedOver, it)
	default:
		b.fresh = append(b.fresh, it)
	}
	return it
}

// remove forgets a stream's call. The caller holds mu.
func (b *backlog) remove(stream string) {
	delete(b.items, stream)
	delete(b.retries, stream)
}

// known returns all streams of which the backlog knows something.
func (b *backlog) known() map[string]bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	streams := make(map[string]bool, len(b.items)+len(b.foreign))
	for stream := range b.items {
		streams[stream] = true
	}
	for stream := range b.foreign {
		streams[stream] = true
	}
	for stream := range b.unhandled {
		streams[stream] = true
	}
	return streams
}

// head returns the item whose first step is next, or nil. The caller holds mu.
func (b *backlog) head(now time.Time) *item {
	for _, list := range []*[]*item{&b.settled, &b.handedOver, &b.fresh} {
		for ; len(*list) > 0; *list = (*list)[1:] {
			if it := (*list)[0]; b.items[it.stream] != it || it.isBusy || b.retries[it.stream] != nil {
				continue
			} else if !now.Before(it.notBefore) {
				return it
			}
			break
		}
	}
	return nil
}

// next is head, unless maxBusy items are busy.
func (b *backlog) next(maxBusy int, now time.Time) *item {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.busy >= maxBusy {
		return nil
	}
	return b.head(now)
}

// due returns the retries that may be made now.
func (b *backlog) due(now time.Time) (due round) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, it := range b.retries {
		switch r := (repeat{it, it.retry}); {
		case it.isBusy:
		case !it.isSettled && it.unkept == nil && it.isDecision(now) && it.retry.isAttempt: // The deadline waits for no pause.
			due.answered = append(due.answered, r)
		case now.Before(r.at):
		case r.isOutage:
			due.failed = append(due.failed, r)
		default:
			due.answered = append(due.answered, r)
		}
	}
	return due
}

// needsAttempt reports whether an item's next step reaches the other side.
func (b *backlog) needsAttempt(it *item, now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !it.isDecision(now)
}

// begin marks an item as busy, and returns a copy for the goroutine that works on it. It returns false if the item has left.
func (b *backlog) begin(it *item) (item, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.items[it.stream] != it || it.isBusy {
		return item{}, false
	}
	it.isBusy = true
	b.busy++
	return *it, true
}

// end takes over what has happened to the copy of a busy item. If the call needs a retry, the copy has its time.
func (b *backlog) end(worked *item, needsRetry bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.busy--
	b.touchOne(worked.stream)
	if !needsRetry {
		b.remove(worked.stream)
		return
	}
	it := b.items[worked.stream]
	if it.isBusy, it.retry, it.record, it.hung = false, worked.retry, worked.record, worked.hung; worked.unkept != nil {
		it.unkept = worked.unkept
	}
	b.retries[it.stream] = it
}

// keep gives a call's item the response to an abandoned attempt, so that the call is not sent again.
func (b *backlog) keep(late *response) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if it := b.items[late.call.Stream]; it != nil && it.key == late.call.Cause.ID {
		it.unkept = late
		b.touchOne(it.stream)
	}
}

// hasten makes a call's retry due, whatever the circuit breaker says. It reports whether the backlog has the call.
func (b *backlog) hasten(stream, key string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	it := b.items[stream]
	if it == nil || it.key != key {
		return false
	}
	if !it.isBusy {
		it.retry.at, it.retry.isOutage, b.retries[stream] = time.Time{}, false, it
	}
	return true
}

func (b *backlog) hasOthers() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.others > 0
}
