// Package feed lets the services of one process fetch and decode each record once.
//
// A feed reads one topic for all readers that are at the same offsets in it. Feeds that reach the
// same offsets merge, and a reader that falls behind gets a feed of its own, so it delays no other.
package feed

import (
	"context"
	"slices"
	"sync"

	"github.com/stela-db/stela/client"
)

const (
	// maxBacklog is the size of the unread records at which a reader leaves a shared feed.
	maxBacklog = 8 << 20
	// overhead estimates the memory of a record or an error beyond its own bytes.
	overhead = 512
)

// A Source returns records in order per partition, as a client.Reader does.
type Source interface {
	Poll(ctx context.Context, limit int) ([]client.Record, error)
	Close()
}

// A Topic is what a reader wants of one topic.
type Topic struct {
	// Key is equal for topics whose sources return the same records.
	Key string
	// From has the first offset of each partition.
	From []int64
	// Open opens a source at some offsets, without waiting for the network.
	Open func(from []int64) (Source, error)
}

// A Set has the feeds of services that use the same cluster and login. The zero value is ready to use.
type Set struct {
	mu    sync.Mutex // guards the feeds, their members and the readers' batches
	feeds []*feed
}

type contextKey struct{}

// Share returns a context with a new Set, for the services that run under it.
func Share(ctx context.Context) context.Context { return context.WithValue(ctx, contextKey{}, &Set{}) }

// FromContext returns the Set of Share, or nil.
func FromContext(ctx context.Context) *Set {
	set, _ := ctx.Value(contextKey{}).(*Set)
	return set
}

type feed struct {
	key     string
	next    []int64 // every member has been given the records below these offsets
	members []*member
	failing bool          // The last poll has failed, perhaps for good, so no reader joins.
	wanted  chan struct{} // has an element once a member has read all of its batches
	stop    context.CancelFunc
	stopped chan struct{}
}

// A member is one topic of a reader.
type member struct {
	topic   Topic
	reader  *Reader
	feed    *feed
	backlog int // the size of its batches
}

// A batch is the result of one poll. Its records are shared, and are copied when they are read.
type batch struct {
	records []client.Record
	err     error
	size    int
	member  *member
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (f *feed) isAt(key string, next []int64) bool {
	return !f.failing && f.key == key && slices.Equal(f.next, next)
}

// start returns a new feed without members. The caller holds mu.
func (s *Set) start(topic Topic, from []int64) (*feed, error) {
	source, err := topic.Open(slices.Clone(from))
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	f := &feed{key: topic.Key, next: slices.Clone(from), wanted: make(chan struct{}, 1), stop: stop, stopped: make(chan struct{})}
	s.feeds = append(s.feeds, f)
	go func() { // The last member to leave stops it.
		defer close(f.stopped)
		defer source.Close()
		for {
			select {
			case <-ctx.Done():
				return
			case <-f.wanted:
				records, err := source.Poll(ctx, 0)
				s.deliver(f, batch{records: records, err: err, size: sizeOf(records)})
			}
		}
	}()
	return f, nil
}

// move puts a member into a feed, or into none. It stops a feed that becomes empty. The caller holds mu.
func (s *Set) move(m *member, to *feed) {
	if from := m.feed; from != nil {
		if from.members = without(from.members, m); len(from.members) == 0 {
			s.feeds = without(s.feeds, from)
			from.stop()
			m.reader.stopping.Go(func() { <-from.stopped })
		}
	}
	if m.feed = to; to != nil {
		if to.members = append(to.members, m); m.backlog == 0 {
			signal(to.wanted)
		}
	}
}

// without returns a copy, because callers of move iterate over the lists.
func without[T comparable](list []T, element T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(e T) bool { return e == element })
}

// deliver gives a batch to a feed's members, and then splits or merges the feed.
func (s *Set) deliver(f *feed, b batch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-f.wanted: // This batch also satisfies the members that asked during the poll.
	default:
	}
	f.failing = b.err != nil
	for i := range b.records {
		f.next[b.records[i].Partition] = b.records[i].Offset + 1
	}
	for _, m := range f.members {
		isBehind := m.backlog > maxBacklog
		b.member, m.backlog = m, m.backlog+b.size
		m.reader.batches = append(m.reader.batches, b)
		signal(m.reader.ready)
		if isBehind && len(f.members) > 1 {
			if own, err := s.start(m.topic, f.next); err == nil { // Otherwise the next batch tries again.
				s.move(m, own)
			}
		}
	}
	for _, other := range s.feeds {
		if other == f || f.failing || len(f.members) == 0 || !other.isAt(f.key, f.next) {
			continue
		}
		for _, m := range other.members {
			if m.backlog <= maxBacklog/2 {
				s.move(m, f)
			}
		}
	}
}

func sizeOf(records []client.Record) int {
	size := overhead
	for i := range records {
		size += overhead + len(records[i].Key) + len(records[i].Value)
		for _, h := range records[i].Headers {
			size += len(h.Name) + len(h.Value)
		}
	}
	return size
}
