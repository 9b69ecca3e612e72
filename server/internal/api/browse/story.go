package browse

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

// These limit the correlation ids that a story follows. An entity that takes part in more
// conversations, such as a warehouse, would otherwise pull in the whole log.
const (
	maxCorrelations     = 32
	maxCorrelationBytes = 256
)

// backfillPrefix starts the correlation id that the framework of version 0.8 has given to all streams of a backfill.
// Their pending timers still pass it on. It says nothing about one key, so a story does not follow it.
const backfillPrefix = "backfill:"

// A Story is the records of all topics that have an id as their key or correlation id, and those that
// share a correlation id with a record of that key.
type Story struct {
	ID     string
	Topics []StoryTopic // sorted by name
	Open   func(name string) (Topic, error)
}

// A StoryTopic is a topic in which a story is looked for.
type StoryTopic struct {
	Name       string
	ID         string // differs from that of any other topic, also of an earlier one with this name
	Partitions int
	EventStore bool
}

// A story is collected in passes over the topics.
const (
	// passStreams takes the streams of event stores from the index, which is quick.
	passStreams = iota
	// passScan examines all records for the key and for the correlation ids that are known by then.
	passScan
	// passLate examines them again for correlation ids that only passScan has found, if there are any.
	passLate
	passDone
)

// A StoryPosition says where the search for a story continues. The zero value is the start.
type StoryPosition struct {
	Pass    int      `json:"p"`
	Topic   string   `json:"t,omitempty"`
	Offsets []int64  `json:"o,omitempty"` // in Topic; during passStreams, the next version
	Known   []string `json:"k,omitempty"` // correlation ids from passStreams
	Late    []string `json:"l,omitempty"` // correlation ids from passScan and from the tail
	Partial bool     `json:"x,omitempty"` // there were more than maxCorrelations
	Tail    *Tail    `json:"f,omitempty"` // only in a story that is followed
}

// Valid reports whether Read can have returned a position, which may come from a client.
func (p *StoryPosition) Valid() bool {
	return p.Pass >= passStreams && len(p.Known)+len(p.Late) <= maxCorrelations && (p.Tail == nil || p.Tail.Turn >= 0)
}

// HasStreams reports whether the search has returned the streams of all event stores.
func (p *StoryPosition) HasStreams() bool { return p.Pass > passStreams }

// Done reports whether the story is complete.
func (p *StoryPosition) Done() bool { return p.Pass >= passDone }

// A StoryRecord is a record with its topic.
type StoryRecord struct {
	Topic string
	Record
}

// A StoryPage is a part of a story, in no particular order.
type StoryPage struct {
	Records      []StoryRecord
	Next         StoryPosition
	TopicsLeft   int // in the current pass
	Scanned      int64
	ScannedBytes int
	// TopicsBehind have new records that Follow has not examined yet. TopicsUnfollowed are those that it leaves out.
	TopicsBehind, TopicsUnfollowed int
}

// add adds the result of a read, and subtracts its records from the limits of the page's size.
func (p *StoryPage) add(topic string, found *Page, limits *Limits) {
	for _, r := range found.Records {
		p.Records = append(p.Records, StoryRecord{topic, r})
		limits.Records, limits.Bytes = limits.Records-1, limits.Bytes-costOf(&r.Event)
	}
	p.Scanned, p.ScannedBytes = p.Scanned+found.Scanned, p.ScannedBytes+found.ScannedBytes
}

// Read continues the search for a story.
func (s *Story) Read(ctx context.Context, from StoryPosition, limits Limits) (StoryPage, error) {
	page := StoryPage{Next: from}
	at := &page.Next
	for first := true; !at.Done(); first = false {
		i, exists := slices.BinarySearchFunc(s.Topics, at.Topic, func(t StoryTopic, name string) int { return strings.Compare(t.Name, name) })
		if page.TopicsLeft = len(s.Topics) - i; page.TopicsLeft == 0 {
			if at.Pass, at.Topic, at.Offsets = at.Pass+1, "", nil; at.Pass == passLate && len(at.Late) == 0 {
				at.Pass = passDone
			}
			if at.Pass == passScan && len(page.Records) > 0 {
				page.TopicsLeft = len(s.Topics)
				break // These can be shown while the scan runs.
			}
			continue
		}
		if !first && (limits.Records <= 0 || limits.Bytes <= 0 || limits.ScanBytes <= 0 || time.Now().After(limits.Deadline)) {
			break
		}
		if !exists {
			at.Topic, at.Offsets = s.Topics[i].Name, nil
		}
		found, err := s.readTopic(ctx, s.Topics[i], at, limits)
		if err != nil && !errors.Is(err, apierr.ErrUnknownTopicOrPartition) {
			return StoryPage{}, err
		}
		page.add(at.Topic, &found, &limits)
		limits.ScanBytes -= found.ScannedBytes
		if at.Offsets = found.Next.Offsets; found.Remaining == 0 {
			at.Topic, at.Offsets = at.Topic+"\x00", nil
		}
	}
	return page, nil
}

func (s *Story) readTopic(ctx context.Context, t StoryTopic, at *StoryPosition, limits Limits) (Page, error) {
	if at.Pass == passStreams && !t.EventStore {
		return Page{}, nil
	}
	topic, err := s.Open(t.Name)
	if err != nil {
		return Page{}, err
	}
	if limits.Decoding != nil {
		limits.Decoding.Topic = t.Name
	}
	if at.Pass == passStreams {
		return s.readStream(ctx, topic, at, limits)
	}
	// Reading backward fixes the end, so the search also ends in a topic that grows quickly.
	from := Position{Offsets: at.Offsets}
	if len(at.Offsets) == 0 || len(at.Offsets) > topic.Partitions() {
		if from, err = End(topic, -1); err != nil {
			return Page{}, err
		}
	}
	return Read(ctx, topic, Request{From: from, Backward: true, Limits: limits, Filter: func(e *subscription.Event) bool {
		if isKey := string(e.Key) == s.ID; isKey || limits.Decoding.isKey(e, s.ID) {
			wanted := at.Pass == passScan && (!t.EventStore || !isKey)
			if wanted {
				s.follow(e, at, &at.Late)
			}
			return wanted
		}
		correlation := correlationOf(e)
		if len(correlation) == 0 {
			return false
		}
		isIt := func(id string) bool { return id == string(correlation) }
		if at.Pass == passLate {
			return slices.ContainsFunc(at.Late, isIt)
		}
		return isIt(s.ID) || slices.ContainsFunc(at.Known, isIt)
	}})
}

func (s *Story) readStream(ctx context.Context, topic Topic, at *StoryPosition, limits Limits) (Page, error) {
	version := int64(0)
	if len(at.Offsets) > 0 {
		version = max(0, at.Offsets[0])
	}
	reader, err := subscription.NewStreamReader(topic, []byte(s.ID), version, func(*subscription.Event) bool { return true })
	if err != nil {
		return Page{}, err
	}
	events, err := reader.Read(ctx, subscription.Limits{Events: limits.Records, Bytes: limits.Bytes})
	if err != nil {
		return Page{}, err
	}
	page := Page{Scanned: int64(len(events.Events))}
	for i := range events.Events {
		e := &events.Events[i]
		s.follow(e, at, &at.Known)
		page.Records, page.ScannedBytes = append(page.Records, limits.CopyOf(e)), page.ScannedBytes+costOf(e)
	}
	if last, err := strconv.ParseInt(events.Position, 10, 64); err == nil && events.More {
		page.Next.Offsets, page.Remaining = []int64{last + 1}, 1
	}
	return page, nil
}

// follow adds a record's correlation id to a list, unless the story has it already.
func (s *Story) follow(e *subscription.Event, at *StoryPosition, list *[]string) {
	switch id := string(correlationOf(e)); {
	case id == "" || id == s.ID || slices.Contains(at.Known, id) || slices.Contains(at.Late, id):
	case strings.HasPrefix(id, backfillPrefix):
	case len(at.Known)+len(at.Late) >= maxCorrelations || len(id) > maxCorrelationBytes || !utf8.ValidString(id):
		at.Partial = true
	default:
		*list = append(*list, id)
	}
}

// correlationOf returns a record's correlation id, or nil.
func correlationOf(e *subscription.Event) []byte {
	if i := slices.IndexFunc(e.Headers, isCorrelation); i >= 0 {
		return e.Headers[i].Value
	}
	return nil
}

// isCorrelation reports whether a header's name ends in "correlationid", in any case and with any
// dashes, dots and underscores. That covers CloudEvents, Spring and the usual HTTP headers.
func isCorrelation(h record.Header) bool {
	rest := "correlationid"
	for i := len(h.Key) - 1; i >= 0 && rest != ""; i-- {
		switch c := h.Key[i]; {
		case c == '-' || c == '_' || c == '.':
		case c|0x20 == rest[len(rest)-1]:
			rest = rest[:len(rest)-1]
		default:
			return false
		}
	}
	return rest == ""
}
