package client

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
)

const (
	// The limits of a shared request. Proxies often take no longer URL than 8 KiB.
	maxSharedStreams    = 256
	maxSharedQueryBytes = 6 << 10
	// sharedReplayTimeout bounds a shared request. Its callers then go on alone, each with its own context.
	sharedReplayTimeout = 2 * time.Second
)

// StreamReplay says what Stream.Replay visits.
type StreamReplay struct {
	// From is the first version.
	From int64
	// Current makes the replay include every append that was acknowledged before it began. Without it, a
	// node responds from its own replica at once, which is enough before an append with an expected version.
	Current bool
	// Visit gets the records in order, and the version at which a later replay continues. An error ends the replay.
	Visit func(records []Record, next int64) error
}

// Replay visits the stream's records as a reader of the whole topic gets them, but without LeaderEpoch and
// LogAppendTime. Unlike Read it includes truncated events. It leaves out erased ones, and a stream without events is
// no error. Concurrent calls share requests.
func (s *Stream) Replay(ctx context.Context, request StreamReplay) error {
	of := replayTarget{s.topic, request.Current}
	page := &streamPage{key: s.key, next: request.From, more: true, done: make(chan struct{})}
	s.client.sharedReplays.enqueue(s.client, of, page)
	select {
	case <-page.done:
	case <-ctx.Done():
		return fmt.Errorf("replay %s stream %q: %w", s.topic, s.key, context.Cause(ctx))
	}
	for {
		if len(page.records) > 0 {
			if err := request.Visit(page.records, page.next); err != nil {
				return err
			}
		}
		if !page.more {
			return nil
		}
		if err := s.client.readPages(ctx, of, []*streamPage{page}); err != nil {
			return fmt.Errorf("replay %s stream %q: %w", s.topic, s.key, err)
		}
	}
}

// A replayTarget is what the streams of one request have in common.
type replayTarget struct {
	topic   string
	current bool
}

// A streamPage is the last part of a stream that a node has returned.
type streamPage struct {
	key     string
	records []Record
	next    int64
	more    bool
	done    chan struct{} // closed after the shared request, whatever its result
}

// sharedReplays sends the first pages of concurrent replays together, since a request costs much more than a stream in it.
type sharedReplays struct {
	mu sync.Mutex // guards queues
	// queues has an entry for as long as a goroutine sends the target's pages.
	queues map[replayTarget][]*streamPage
}

func (s *sharedReplays) enqueue(c *Client, of replayTarget, page *streamPage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.queues == nil {
		s.queues = map[replayTarget][]*streamPage{}
	}
	queue, running := s.queues[of]
	if s.queues[of] = append(queue, page); !running {
		go s.send(c, of) // ends when the queue is empty
	}
}

func (s *sharedReplays) send(c *Client, of replayTarget) {
	for pages := s.take(of); len(pages) > 0; pages = s.take(of) {
		ctx, cancel := context.WithTimeout(context.Background(), sharedReplayTimeout)
		// A page that stays as it was is read again by its caller, which gets the error. The waiting pages go
		// the same way, or a healthy stream would sit out the timeouts of all requests ahead of it.
		if c.readPages(ctx, of, pages) != nil {
			s.mu.Lock()
			pages, s.queues[of] = append(pages, s.queues[of]...), nil
			s.mu.Unlock()
		}
		cancel()
		for _, page := range pages {
			close(page.done)
		}
	}
}

// take removes the pages of the next request. If there are none, it removes the queue.
func (s *sharedReplays) take(of replayTarget) []*streamPage {
	s.mu.Lock()
	defer s.mu.Unlock()
	queue, n := s.queues[of], 0
	for size := 0; n < min(len(queue), maxSharedStreams); n++ {
		if size += len(queue[n].parameter()); n > 0 && size > maxSharedQueryBytes {
			break
		}
	}
	if s.queues[of] = slices.Clone(queue[n:]); n == 0 {
		delete(s.queues, of)
	}
	return queue[:n]
}

func (p *streamPage) parameter() string {
	return "&stream=" + strconv.FormatInt(p.next, 10) + ":" + url.QueryEscape(p.key)
}

// readPages replaces each page with the next one.
func (c *Client) readPages(ctx context.Context, of replayTarget, pages []*streamPage) error {
	var target strings.Builder
	fmt.Fprintf(&target, "/v1/topics/%s/replay?current=%t", url.PathEscape(of.topic), of.current)
	for _, page := range pages {
		target.WriteString(page.parameter())
	}
	var got httpResponse
	err := c.onCapableNode(ctx, 0, func(address string, _ func()) (err error) {
		got, err = c.getEvents(ctx, address, target.String())
		return err
	})
	if err != nil {
		return err
	}
	b, headers := kbin.Reader{Src: got.body}, headerReader{}
	for _, page := range pages {
		more, next, key := b.Bool(), page.next, []byte(page.key)
		var records []Record
		for n := b.VarintArrayLen(); n > 0 && b.Ok(); n-- {
			next = b.Varlong() + 1
			records = append(records, Record{
				Topic: of.topic, Key: key,
				Partition: b.Varint(), Offset: b.Varlong(), Time: time.UnixMilli(b.Varlong()), Value: b.VarintBytes(), Headers: headers.read(&b),
			})
		}
		if !b.Ok() {
			return errors.New("the response is malformed")
		}
		page.records, page.next, page.more = records, next, more
	}
	return nil
}
