package httpapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/security/access"
)

var errSubscriberGone = errors.New("the subscriber has disconnected or stopped reading")

// A subscriber writes the pages of a subscription as server-sent events.
type subscriber struct {
	shared    *subscriptions
	out       io.WriteCloser
	topic     string
	oneStream bool
	user      string // whose quotas apply
	grant     *grant

	unmetered int                 // bytes that were sent and not yet counted towards the quota
	squeezed  bool                // a page has found no memory, so the next has one event
	room      *budget.Reservation // for the page and its flush, until that is shared
}

// Ready implements subscription.Subscriber. It holds the subscriber to its quotas and to the memory
// that is free.
func (u *subscriber) Ready(ctx context.Context, busy time.Duration) (subscription.Limits, error) {
	meters, memory := u.shared.meters, u.shared.memory
	u.room.Release()
	limits := subscription.Limits{Events: math.MaxInt, Bytes: flushBytes, Reserve: u.room.Grow}
	if memory.Available() < int64(u.shared.totalMemory/2) {
		limits.Bytes = freeFlushBytes / 2
	}
	sent := u.unmetered
	u.unmetered = 0
	if quotas := u.shared.quotas(); quotas != nil {
		byteRate, share := quotas.ForClient(access.ConsumerByteRate, u.user, ""), quotas.ForClient(access.RequestPercentage, u.user, "")
		overdrawn, wait := meters.Add(&byteRate, float64(sent)) > 0, meters.Add(&share, 100*busy.Seconds())
		if overdrawn && wait == 0 {
			wait = meters.Admit(&byteRate, u, 0)
		}
		if wait > 0 {
			_ = sleep.For(ctx, min(wait, subscription.Heartbeat)) // The caller checks the context.
			return subscription.Limits{}, nil
		}
		limits.Bytes = byteRate.AtOnce(limits.Bytes)
	}
	if u.room.IsShort() && u.squeezed { // Even one event has found no memory.
		u.shared.disconnectStalled()
		if u.room.Await(ctx, stallTimeout) != nil {
			return subscription.Limits{}, ctx.Err() // After a mere timeout, the subscriber is asked again.
		}
	} else if u.room.IsShort() {
		u.room.Reset()
		u.squeezed = true
	}
	if u.squeezed {
		limits.Events = 1
	}
	return limits, nil
}

// Send implements subscription.Subscriber.
func (u *subscriber) Send(ctx context.Context, page *subscription.Page) (bool, error) {
	defer u.room.Release()
	if err := u.grant.renew(ctx); err != nil {
		return false, err
	}
	flush, hasRoom := u.encode(page)
	count := len(page.Events)
	page.Events = nil // Only the flush stays in memory while a slow client reads it.
	if !hasRoom {
		return false, nil
	}
	large := count > 0 && len(flush) > freeFlushBytes
	if large {
		shared := u.shared.flushes.join(flush, u.room)
		defer u.shared.flushes.leave(shared)
		flush = shared.bytes
	}
	u.room.Release()
	if err := u.write(flush, large); err != nil {
		return false, errSubscriberGone
	}
	if count > 0 {
		u.squeezed = false
		u.unmetered += len(flush)
		u.shared.events.Add(int64(count))
		u.shared.sentBytes.Add(int64(len(flush)))
	}
	return true, nil
}

// write sends a flush. One that holds shared memory goes out in pieces, which show its progress.
func (u *subscriber) write(flush []byte, large bool) error {
	if !large {
		_, err := u.out.Write(flush)
		return err
	}
	holders := &u.shared.holders
	defer holders.Delete(u)
	for piece := range slices.Chunk(flush, stallBytes) {
		holders.Store(u, time.Now())
		if _, err := u.out.Write(piece); err != nil {
			return err
		}
	}
	return nil
}

// disconnectStalled frees the memory that stalled subscribers hold, because another one needs it.
// They lose nothing, since they resume from their last id.
func (s *subscriptions) disconnectStalled() {
	for holder, since := range s.holders.Range {
		if time.Since(since.(time.Time)) >= stallTimeout {
			_ = holder.(*subscriber).out.Close() // Its own write reports the end.
		}
	}
}

// encode returns the messages for a page, unless there is no memory for them.
func (u *subscriber) encode(page *subscription.Page) (flush []byte, hasRoom bool) {
	mark := u.shared.history.mark("")
	if len(page.Events) == 0 {
		return []byte("id: " + u.shared.history.issue(page.Position) + "\n\n"), true
	}
	var event []byte
	flush = newBody(page.Events)
	for i := range page.Events {
		e := &page.Events[i]
		if reserveJSON(u.room, len(flush), e.Key, e.Value, e.Headers) != nil {
			return nil, false
		}
		if u.oneStream {
			event = appendEvent(event[:0], u.topic, &e.StoredEvent)
			flush = fmt.Appendf(flush, "id: %d%s\n", e.Version, mark)
		} else if event = appendTopicEvent(event[:0], u.topic, e); i == len(page.Events)-1 {
			flush = fmt.Appendf(flush, "id: %s\n", u.shared.history.issue(page.Position))
		}
		flush = appendDataLines(flush, event)
	}
	return flush, u.room.Grow(len(flush)) == nil
}

// appendDataLines appends JSON as the data lines of a message, and ends the message. JSON has line breaks
// only as white space, so it means the same after a client has joined the lines with line feeds.
func appendDataLines(b, text []byte) []byte {
	for {
		b = append(b, "data: "...)
		end := bytes.IndexAny(text, "\r\n")
		if end < 0 {
			return append(append(b, text...), '\n', '\n')
		}
		b = append(append(b, text[:end]...), '\n')
		if bytes.HasPrefix(text[end:], []byte("\r\n")) {
			end++
		}
		text = text[end+1:]
	}
}
