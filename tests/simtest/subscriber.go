package simtest

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
)

// followedStream is the stream that has a subscription of its own.
const followedStream = "s0"

// A subscriber follows the streams of the appenders through all faults, with the Go client.
type subscriber struct {
	name    string
	streams []string // the streams that it must see completely

	mu   sync.Mutex          // guards the fields below
	seen map[string][]string // event IDs of each stream, in the order of their arrival
	err  error               // the first violation
}

// newClient returns a Go client for the HTTP API, which tries the addresses in order.
func (w *Workload) newClient(addresses ...string) *client.Client {
	c, err := client.New(client.Config{
		HTTP: addresses,
		Dial: func(ctx context.Context, _, address string) (net.Conn, error) { return w.network.Dial(ctx, address) },
	})
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return c
}

// subscribe starts a subscriber of the whole topic and one of a single stream. They run until stop
// is called, which must be after the appenders have stopped.
func (w *Workload) subscribe(ctx context.Context) (subscribers []*subscriber, stop func()) {
	c := w.newClient(w.httpAddresses...)
	topic := &subscriber{name: "the topic's subscriber", seen: map[string][]string{}}
	for i := range streamCount {
		topic.streams = append(topic.streams, fmt.Sprint("s", i))
	}
	stream := &subscriber{name: "the stream's subscriber", seen: map[string][]string{}, streams: []string{followedStream}}
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	group.Go(func() { // ends with ctx
		for page, err := range c.Subscribe(ctx, streamTopic, client.TopicSubscription{}) {
			topic.fail(err)
			for i := range page.Events {
				topic.receive(page.Events[i].Key, &page.Events[i].Event)
			}
		}
	})
	group.Go(func() { // ends with ctx
		for event, err := range c.Stream(streamTopic, followedStream).Subscribe(ctx, client.StreamSubscription{}) {
			if stream.fail(err); err == nil {
				stream.receive(followedStream, &event)
			}
		}
	})
	return []*subscriber{topic, stream}, func() {
		cancel()
		group.Wait()
		c.Close()
	}
}

// fail keeps the first error that is not nil.
func (s *subscriber) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		s.err = err
	}
}

func (s *subscriber) receive(stream string, event *client.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if next := int64(len(s.seen[stream])); event.Version != next && s.err == nil {
		s.err = fmt.Errorf("got version %d of stream %q instead of %d", event.Version, stream, next)
	}
	s.seen[stream] = append(s.seen[stream], event.ID)
}

// check waits until the subscriber has exactly the final events. History.Check shows that these
// include every acknowledged one.
func (s *subscriber) check(final map[string][]string) error {
	for deadline := time.Now().Add(recoverWithin); ; time.Sleep(time.Second) {
		err := s.compare(final)
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
}

func (s *subscriber) compare(final map[string][]string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return s.err
	}
	for _, stream := range s.streams {
		if seen := s.seen[stream]; !slices.Equal(seen, final[stream]) {
			return fmt.Errorf("its %d events of stream %s differ from the %d in the log", len(seen), stream, len(final[stream]))
		}
	}
	return nil
}
