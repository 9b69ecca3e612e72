package client

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/url"
	"strconv"
	"time"
)

// TopicSubscription says which events of a topic to follow. The zero value follows all of them from
// the start.
type TopicSubscription struct {
	Filter EventFilter
	// After is the Cursor of the last page that was processed, or CursorEnd for new events only.
	After Cursor
	// Timeout ends the subscription if no node has served it for that long. It is checked after each
	// round of attempts. Default: retry until the context ends.
	Timeout time.Duration
}

// Subscribe yields the stored events of a topic and then new ones as they arrive. If a node fails,
// or is silent for 15 s, it resumes on another one without a gap or a duplicate. A page without
// events reports a new position: the one that CursorEnd stands for, or one after events that the
// filter has left out.
//
// The sequence ends with one error: when ctx ends, access is revoked (a *StatusError), or the topic is
// deleted (IsUnknownTopic) or recreated (ErrInvalidCursor).
// Each loop over the sequence starts anew and has a connection of its own, which closes when the
// loop or ctx ends, not with the Client.
func (c *Client) Subscribe(ctx context.Context, topic string, request TopicSubscription) iter.Seq2[EventPage, error] {
	return func(yield func(EventPage, error) bool) {
		target, cursor := eventsPath(topic)+"?"+request.Filter.query().Encode(), request.After
		err := c.onCapableNode(ctx, request.Timeout, func(address string, served func()) error {
			if err := request.Filter.check(); err != nil {
				return finalError{err}
			}
			// The end is fixed before the connection opens. Otherwise a reconnect would skip events.
			at, err := c.checkCursor(ctx, address, topic, cursor)
			if err != nil {
				return err
			}
			if at != cursor {
				if cursor = at; !yield(EventPage{Cursor: cursor}, nil) {
					return nil
				}
			}
			source, err := c.openEventSource(ctx, address, target, string(cursor))
			if err != nil {
				return err
			}
			defer source.close()
			return source.each(served, func(id string, batch []json.RawMessage) (bool, error) {
				if len(batch) == 0 && Cursor(id) == cursor {
					return true, nil
				}
				events, err := decodeTopicEvents(batch)
				if err != nil {
					return false, err
				}
				cursor = Cursor(id)
				return yield(EventPage{Events: events, Cursor: cursor}, nil), nil
			})
		})
		if err != nil {
			yield(EventPage{}, fmt.Errorf("follow %s: %w", topic, err))
		}
	}
}

// StreamSubscription says which events of a stream to follow. The zero value follows all of them
// from the start.
type StreamSubscription struct {
	// From is the first version to yield. For new events only, add 1 to the version that Read returns.
	From int64
	// Types are the exact names of the wanted event types; empty: all types.
	Types []string
	// Timeout is as in TopicSubscription.
	Timeout time.Duration
}

// Subscribe yields the stored events of the stream and then new ones as they arrive, in the order
// of their versions. The stream need not exist yet. It resumes and ends like Client.Subscribe.
func (s *Stream) Subscribe(ctx context.Context, request StreamSubscription) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		query := url.Values{"from": {strconv.FormatInt(request.From, 10)}, "type": request.Types}
		c, target, lastID := s.client, s.path()+"?"+query.Encode(), ""
		// A version does not say which topic it was counted in, but a cursor does. Checking one before
		// and after a connection opens shows that the topic was not recreated in between.
		witness := CursorEnd
		err := c.onCapableNode(ctx, request.Timeout, func(address string, served func()) error {
			at, err := c.checkCursor(ctx, address, s.topic, witness)
			if err != nil {
				return err
			}
			witness = at
			source, err := c.openEventSource(ctx, address, target, lastID)
			if err != nil {
				return err
			}
			defer source.close()
			if _, err := c.checkCursor(ctx, address, s.topic, witness); err != nil {
				return err
			}
			return source.each(served, func(id string, batch []json.RawMessage) (bool, error) {
				lastID = id
				for _, raw := range batch {
					event, err := decodeEvent(raw)
					if err != nil {
						return false, finalError{fmt.Errorf("parse event: %w", err)}
					}
					if !yield(event, nil) {
						return false, nil
					}
				}
				return true, nil
			})
		})
		if err != nil {
			yield(Event{}, fmt.Errorf("follow %s stream %q: %w", s.topic, s.key, err))
		}
	}
}

// checkCursor checks that a node is in the right cluster and accepts the cursor. It returns the
// cursor, or the position that CursorEnd stands for.
func (c *Client) checkCursor(ctx context.Context, address, topic string, cursor Cursor) (Cursor, error) {
	page, _, err := c.readEventsAt(ctx, address, topic, EventsRequest{After: cursor, Limit: 1})
	if cursor == CursorEnd {
		return page.Cursor, err
	}
	return cursor, err
}
