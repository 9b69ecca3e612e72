package feed

import (
	"context"
	"math"
	"slices"
	"sync"

	"github.com/stela-db/stela/client"
)

// A Reader is a Source of several topics. The keys, values and headers of its records must not be changed.
type Reader struct {
	set      *Set
	members  []*member
	batches  []batch        // unread, oldest first
	ready    chan struct{}  // has an element once a batch has arrived
	stopping sync.WaitGroup // the feeds that this reader was the last to leave
}

// Reader opens a reader. The caller closes it.
func (s *Set) Reader(topics ...Topic) (*Reader, error) {
	r := &Reader{set: s, ready: make(chan struct{}, 1)}
	for _, topic := range topics {
		if err := r.join(topic); err != nil {
			r.Close()
			return nil, err
		}
	}
	return r, nil
}

func (r *Reader) join(topic Topic) (err error) {
	s := r.set
	s.mu.Lock()
	defer s.mu.Unlock()
	var to *feed
	if i := slices.IndexFunc(s.feeds, func(f *feed) bool { return f.isAt(topic.Key, topic.From) }); i >= 0 {
		to = s.feeds[i]
	} else if to, err = s.start(topic, topic.From); err != nil {
		return err
	}
	m := &member{topic: topic, reader: r}
	r.members = append(r.members, m)
	s.move(m, to)
	return nil
}

// Poll waits for records and returns at most limit of them (0: no limit).
func (r *Reader) Poll(ctx context.Context, limit int) ([]client.Record, error) {
	if limit <= 0 {
		limit = math.MaxInt
	}
	for {
		if parts, err := r.take(limit); len(parts) > 0 || err != nil {
			return slices.Concat(parts...), err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-r.ready:
		}
	}
}

// take removes either the oldest records or one error.
func (r *Reader) take(limit int) (parts [][]client.Record, err error) {
	r.set.mu.Lock()
	defer r.set.mu.Unlock()
	for len(r.batches) > 0 && limit > 0 && err == nil {
		b := &r.batches[0]
		if n := min(limit, len(b.records)); n > 0 {
			parts, b.records, limit = append(parts, b.records[:n]), b.records[n:], limit-n
		}
		if len(b.records) > 0 || b.err != nil && len(parts) > 0 {
			break
		}
		if b.member.backlog -= b.size; b.member.backlog == 0 {
			signal(b.member.feed.wanted)
		}
		err, *b, r.batches = b.err, batch{}, r.batches[1:]
	}
	return parts, err
}

// Close leaves the feeds, and closes the sources that no other reader uses.
func (r *Reader) Close() {
	r.set.mu.Lock()
	for _, m := range r.members {
		r.set.move(m, nil)
	}
	r.batches = nil
	r.set.mu.Unlock()
	r.stopping.Wait()
}
