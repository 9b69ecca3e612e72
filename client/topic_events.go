package client

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
)

// A Cursor is a position among the events of one topic. It is opaque text that may be stored, and
// every node of the cluster accepts it. The zero value is the start of the topic. In a topic with
// one partition, a position in decimal digits is also a Cursor.
type Cursor string

// CursorEnd stands for the position after the events that the topic has at the time of the call. A
// node that lags behind its leader has an earlier end.
const CursorEnd Cursor = "end"

// ErrInvalidCursor is wrapped by the error of a call whose position is not in the
// topic, usually because the topic was deleted and created again.
var ErrInvalidCursor = errors.New("the position does not belong to this topic, which may have been recreated")

// A TopicEvent is an event with the stream and the partition that it belongs to.
type TopicEvent struct {
	Event
	Key       string
	Partition int32
}

// An EventFilter selects events of a topic. The zero value selects all.
type EventFilter struct {
	// Types are the exact names of the wanted event types; empty: all types.
	Types []string
	// Prefix is what the keys of the wanted streams start with.
	Prefix string
	// Tags are the tags that each wanted event has all of.
	Tags []string
	// Query replaces Types and Tags where one combination of them is not enough.
	Query Query
}

func (f EventFilter) check() error {
	if len(f.Query) > 0 && len(f.Types)+len(f.Tags) > 0 {
		return errors.New("the filter has a Query besides Types or Tags; move them into the query's items")
	}
	return cmp.Or(checkTags(f.Tags), f.Query.check())
}

func (f EventFilter) query() url.Values {
	query := url.Values{"type": f.Types, "tag": f.Tags}
	if len(f.Query) > 0 {
		document, _ := json.Marshal(queryDocument{f.Query}) // Strings always marshal.
		query.Set("query", string(document))
	}
	if f.Prefix != "" {
		query.Set("prefix", f.Prefix)
	}
	return query
}

// EventsRequest says which events of a topic to read. The zero value reads the first page.
type EventsRequest struct {
	Filter EventFilter
	// After is the Cursor of the previous page. Without it, the read begins at the start of the
	// topic, or at its end with Backward.
	After Cursor
	// Backward returns the newest events of each partition first.
	Backward bool
	// Limit bounds the events of the page, 1 to 10000. Default 100.
	Limit int
}

// An EventPage is a part of a topic's events. The events of one partition, and so those of one
// stream, are in order; there is no order between partitions.
type EventPage struct {
	Events []TopicEvent
	// Cursor is the position after these events.
	Cursor Cursor
	// Position is that of the newest event that the read has passed, in either direction: its offset
	// plus 1. Only reads of a topic with one partition set it.
	Position int64
}

// ReadEvents returns one page of the events of all streams of a topic, and whether more remain.
// With a filter, a page may be empty although more remain.
func (c *Client) ReadEvents(ctx context.Context, topic string, request EventsRequest) (page EventPage, more bool, err error) {
	err = c.onCapableNode(ctx, 0, func(address string, _ func()) (err error) {
		page, more, err = c.readEventsAt(ctx, address, topic, request)
		return err
	})
	if err != nil {
		return EventPage{}, false, fmt.Errorf("read the events of %s: %w", topic, err)
	}
	return page, more, nil
}

// ReadQuery returns all events of a topic that match a query, as one page. To append a decision
// that is based on them, use the query and the page's Cursor as the Condition. With
// eventstore.tags, the read uses an index and sees every event that was acknowledged before it.
func (c *Client) ReadQuery(ctx context.Context, topic string, query Query) (EventPage, error) {
	var events []TopicEvent
	for request := (EventsRequest{Filter: EventFilter{Query: query}, Limit: 1000}); ; {
		page, more, err := c.ReadEvents(ctx, topic, request)
		if err != nil {
			return EventPage{}, err
		}
		if page.Events = append(events, page.Events...); !more {
			return page, nil
		}
		events, request.After = page.Events, page.Cursor
	}
}

func eventsPath(topic string) string { return "/v1/topics/" + url.PathEscape(topic) + "/events" }

// readEventsAt asks one node, once.
func (c *Client) readEventsAt(ctx context.Context, address, topic string, request EventsRequest) (EventPage, bool, error) {
	if err := request.Filter.check(); err != nil {
		return EventPage{}, false, finalError{err}
	}
	query := request.Filter.query()
	if request.After != "" {
		query.Set("after", string(request.After))
	}
	if request.Backward {
		query.Set("direction", "backward")
	}
	if request.Limit != 0 {
		query.Set("limit", strconv.Itoa(request.Limit))
	}
	got, err := c.getEvents(ctx, address, eventsPath(topic)+"?"+query.Encode())
	if err != nil {
		return EventPage{}, false, err
	}
	page := EventPage{Cursor: Cursor(got.header.Get("Cursor"))}
	if page.Cursor == "" {
		return EventPage{}, false, finalError{errors.New("the response has no Cursor header; is this the HTTP address of a Stela node?")}
	}
	page.Position, _ = strconv.ParseInt(got.header.Get("Position"), 10, 64) // The header is optional.
	batch, err := splitArray(got.body)
	if err != nil {
		return EventPage{}, false, finalError{fmt.Errorf("parse events: %w", err)}
	}
	if page.Events, err = decodeTopicEvents(batch); err != nil {
		return EventPage{}, false, err
	}
	return page, nextLink(got.header.Get("Link")) != "", nil
}

// decodeTopicEvents parses events and moves the attributes that locate them out of their
// extensions.
func decodeTopicEvents(batch []json.RawMessage) ([]TopicEvent, error) {
	events := make([]TopicEvent, len(batch))
	for i, raw := range batch {
		event, err := decodeEvent(raw)
		if err != nil {
			return nil, finalError{fmt.Errorf("parse event: %w", err)}
		}
		partition, err := strconv.ParseInt(event.Extension("partition"), 10, 32)
		if err != nil {
			return nil, finalError{fmt.Errorf("parse the partition of event %q: %w", event.ID, err)}
		}
		key := []byte(event.Extension("partitionkey"))
		if encoded := event.Extension("partitionkeybase64"); encoded != "" { // The key is not UTF-8.
			if key, err = base64.StdEncoding.DecodeString(encoded); err != nil {
				return nil, finalError{fmt.Errorf("parse the key of event %q: %w", event.ID, err)}
			}
		}
		event.Extensions = slices.DeleteFunc(event.Extensions, func(a Attribute) bool {
			return a.Name == "partition" || a.Name == "partitionkey" || a.Name == "partitionkeybase64"
		})
		if len(event.Extensions) == 0 {
			event.Extensions = nil // as in a read of the stream
		}
		event.Unchecked = !event.conforms() // A key may contain what an attribute must not.
		events[i] = TopicEvent{Event: event, Key: string(key), Partition: int32(partition)}
	}
	return events, nil
}
