package browse

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

// maxFollowedPartitions bounds the size of a Tail, which travels with each request.
const maxFollowedPartitions = 2000

// A Tail says where a story that is followed looks for new records.
type Tail struct {
	// Offsets has the topics by their ids. A topic that it lacks was empty or did not exist, and is read from its start.
	Offsets map[string][]int64 `json:"o,omitempty"`
	// Turn is the index of the topic that is read first, so that a busy topic starves no other.
	Turn int `json:"t,omitempty"`
}

// Follow is Read for a story that goes on. It returns the records that were appended since its first call, and then
// continues the search unless onlyNew is set. A record may be returned more than once.
func (s *Story) Follow(ctx context.Context, from StoryPosition, limits Limits, onlyNew bool) (StoryPage, error) {
	limits.ScanBytes = max(1, limits.ScanBytes/2) // The search has the other half.
	topics := s.followedTopics()
	tail := StoryPage{Next: from}
	var err error
	if from.Tail == nil {
		tail.Next.Tail, err = s.startTail(topics)
	} else {
		err = s.readTail(ctx, topics, &tail, &limits)
	}
	if err != nil {
		return StoryPage{}, err
	}
	page := StoryPage{Next: tail.Next}
	if !onlyNew && limits.Records > 0 && limits.Bytes > 0 {
		if page, err = s.Read(ctx, tail.Next, limits); err != nil {
			return StoryPage{}, err
		}
	}
	page.Records = append(tail.Records, page.Records...)
	page.Scanned, page.ScannedBytes = page.Scanned+tail.Scanned, page.ScannedBytes+tail.ScannedBytes
	page.TopicsBehind, page.TopicsUnfollowed = tail.TopicsBehind, len(s.Topics)-len(topics)
	return page, nil
}

// followedTopics returns as many topics as a Tail can have, and prefers event stores.
func (s *Story) followedTopics() (topics []StoryTopic) {
	room := maxFollowedPartitions
	for _, eventStore := range []bool{true, false} {
		for _, t := range s.Topics {
			if t.EventStore == eventStore && t.Partitions <= room {
				topics, room = append(topics, t), room-t.Partitions
			}
		}
	}
	return topics
}

func (s *Story) startTail(topics []StoryTopic) (*Tail, error) {
	tail := &Tail{Offsets: map[string][]int64{}}
	for _, t := range topics {
		topic, err := s.Open(t.Name)
		var end Position
		if err == nil {
			end, err = End(topic, -1)
		}
		if err != nil && !errors.Is(err, apierr.ErrUnknownTopicOrPartition) {
			return nil, err
		}
		tail.set(t, end.Offsets)
	}
	return tail, nil
}

func (t *Tail) set(topic StoryTopic, offsets []int64) {
	if slices.ContainsFunc(offsets, func(offset int64) bool { return offset > 0 }) {
		t.Offsets[topic.ID] = offsets
	}
}

// readTail adds the new records to a page, and subtracts them from the limits of its size.
func (s *Story) readTail(ctx context.Context, topics []StoryTopic, page *StoryPage, limits *Limits) error {
	at := &page.Next
	before, tail := at.Tail, &Tail{Offsets: map[string][]int64{}}
	at.Tail = tail
	if at.Done() { // The next search is only for the ids that are new by then.
		at.Known, at.Late = slices.Concat(at.Known, at.Late), nil
	}
	late := len(at.Late)
	for i := range topics {
		turn := (before.Turn%len(topics) + i) % len(topics)
		t, left := topics[turn], *limits
		if left.ScanBytes -= page.ScannedBytes; i > 0 && (left.Records <= 0 || left.Bytes <= 0 || left.ScanBytes <= 0 || time.Now().After(left.Deadline)) {
			tail.set(t, before.Offsets[t.ID])
			page.TopicsBehind++
			continue
		}
		found, err := s.readNew(ctx, t, before.Offsets[t.ID], at, left)
		if err != nil && !errors.Is(err, apierr.ErrUnknownTopicOrPartition) {
			return err
		}
		page.add(t.Name, &found, limits)
		tail.set(t, found.Next.Offsets)
		if tail.Turn = turn + 1; found.Remaining > 0 {
			page.TopicsBehind++
		}
	}
	// A new correlation id may have records that the tail and the search have passed.
	if len(at.Late) > late && at.Pass >= passLate {
		at.Pass, at.Topic, at.Offsets = passLate, "", nil
	}
	return nil
}

func (s *Story) readNew(ctx context.Context, t StoryTopic, offsets []int64, at *StoryPosition, limits Limits) (Page, error) {
	topic, err := s.Open(t.Name)
	if err != nil {
		return Page{}, err
	}
	if limits.Decoding != nil {
		limits.Decoding.Topic = t.Name
	}
	from := Position{Offsets: make([]int64, topic.Partitions())}
	copy(from.Offsets, offsets)
	return Read(ctx, topic, Request{From: from, Limits: limits, Filter: func(e *subscription.Event) bool {
		if string(e.Key) == s.ID || limits.Decoding.isKey(e, s.ID) {
			s.follow(e, at, &at.Late)
			return true
		}
		correlation := correlationOf(e)
		isIt := func(id string) bool { return id == string(correlation) }
		return len(correlation) > 0 && (isIt(s.ID) || slices.ContainsFunc(at.Known, isIt) || slices.ContainsFunc(at.Late, isIt))
	}})
}
