package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/client"
)

// Streams are chosen by a Zipf distribution: a few get most of the appends.
const (
	zipfSkew   = 1.1
	zipfOffset = 8
)

// An appender runs the clients for conditional appends. Each client has one append in flight. They share one connection to each node, as
// those of NATS do.
type appender struct {
	client    *client.Client
	topic     string
	config    Config
	data      []byte
	versions  []atomic.Int64 // by stream: the next version, as far as the clients know
	appended  atomic.Int64
	conflicts atomic.Int64 // appends that were rejected because another client was faster
}

func newAppender(c *Cluster, topic string, config Config) (*appender, error) {
	a := &appender{topic: topic, config: config, data: eventData(config.RecordBytes), versions: make([]atomic.Int64, config.Keys)}
	var err error
	a.client, err = client.New(client.Config{Brokers: c.Brokers, HTTP: c.HTTP, WithoutUnseen: true})
	return a, err
}

// Run lets all clients append until together they have made count attempts. The latencies go to m, if it is not nil.
func (a *appender) Run(ctx context.Context, m *meter, count int64, progress func(done int64)) error {
	var left atomic.Int64
	left.Store(count)
	failures := make([]error, a.config.Clients)
	var clients sync.WaitGroup
	for number := range a.config.Clients {
		clients.Go(func() {
			random := rand.New(rand.NewPCG(uint64(count), uint64(number)))
			streams := rand.NewZipf(random, zipfSkew, zipfOffset, uint64(a.config.Keys-1))
			for {
				remaining := left.Add(-1)
				if remaining < 0 {
					return
				}
				if number == 0 {
					progress(count - remaining)
				}
				if failures[number] = a.append(ctx, m, number, int(streams.Uint64())); failures[number] != nil {
					return
				}
			}
		})
	}
	clients.Wait()
	return errors.Join(failures...)
}

// append appends one event to a stream, with the condition that the stream still has the last known version.
func (a *appender) append(ctx context.Context, m *meter, number, stream int) error {
	expected := client.ExpectNone
	known := a.versions[stream].Load()
	if known > 0 {
		expected = client.Expected(known - 1)
	}
	event := client.Event{
		ID: strconv.Itoa(number) + "-" + strconv.FormatInt(a.appended.Add(1), 10), Type: eventType, Source: eventSource, Data: a.data,
	}
	due := time.Now()
	got, err := a.client.Stream(a.topic, "s"+strconv.Itoa(stream)).Append(ctx, expected, event)
	if conflict, ok := errors.AsType[*client.ConflictError](err); ok {
		a.conflicts.Add(1)
		a.updateVersion(stream, conflict.Actual+1)
		return nil
	}
	if err != nil {
		return fmt.Errorf("append to stream %d: %w", stream, err)
	}
	if m != nil {
		m.acknowledged(due, len(a.data), nil)
	}
	a.updateVersion(stream, got.LastVersion+1)
	return nil
}

// updateVersion sets the next version of a stream, unless a higher one is known.
func (a *appender) updateVersion(stream int, next int64) {
	for {
		known := a.versions[stream].Load()
		if known >= next || a.versions[stream].CompareAndSwap(known, next) {
			return
		}
	}
}

// appendEvents measures conditional appends and then the replay of all events.
func (r *run) appendEvents(ctx context.Context) error {
	return r.withTopic(ctx, map[string]string{configEventStore: "true"}, func(c *Cluster, topic string) error {
		return r.appendAndReplay(ctx, c, topic)
	})
}

func (r *run) appendAndReplay(ctx context.Context, c *Cluster, topic string) error {
	a, err := newAppender(c, topic, r.config)
	if err != nil {
		return err
	}
	defer a.client.Close()
	if err := a.Run(ctx, nil, r.config.Warm, func(int64) { r.reportProgress("warm up", 0) }); err != nil {
		return err
	}
	a.conflicts.Store(0)
	m := newMeter(r.kernel, r.subject(c))
	start := time.Now()
	if err := m.start(ctx); err != nil {
		return err
	}
	defer m.abandon()
	err = a.Run(ctx, m, r.config.Records, func(done int64) { r.reportProgress("append", float64(done)/float64(r.config.Records)) })
	if err != nil {
		return err
	}
	figures, err := m.end(ctx)
	if err != nil {
		return err
	}
	figures[FigureConflicts] = float64(a.conflicts.Load())
	err = r.report(measurement{
		part: partAppend, started: start, config: r.config, figures: figures, latency: m.latency.Distribution(), timeline: m.Timeline(),
	})
	if err != nil {
		return err
	}
	return r.replay(ctx, c, topic)
}
