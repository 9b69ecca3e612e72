package compat

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/server"
)

// TestRollingUpgrade upgrades a cluster node by node under load, and downgrades the second node once in between. No
// acknowledged record is lost and no client gets an error. New features are enabled only after the last node is
// upgraded. A queue, a tier and a continuous backup run throughout, each restart meets an unfinished erasure, and the
// backups of the old release restore.
func TestRollingUpgrade(t *testing.T) {
	if testing.Short() {
		t.Skip("needs git and the history; runs in `make ci`")
	}
	old := testprogram.Previous(t)
	n := newNodes(t, 3)
	store := t.TempDir()
	n.Flags = append(n.Flags, "--backup", store, "--tier", filepath.Join(n.Dir, "tier"))
	n.checkRetentionOften()
	n.startAll(old)
	l := n.load()
	n.moveToTier(old, "load")
	n.awaitSlices("records", 1)
	person := n.storeSecret()
	worked := n.work("load")
	checkJobs := n.leaveJobs()
	single := t.TempDir()
	n.run(old, "backup", "create", single, "--http", n.HTTP(1))
	n.deleteTopicWithSecret()
	var erased []*client.Stream
	l.whileDown = func() { erased = append(erased, n.beginErasure(fmt.Sprint("leaver-", len(erased)))) }
	l.upgrade(old, func() { checkJobs(n) })
	l.whileDown = func() {}
	checkJobs(n)
	n.finishErasures(erased)
	l.finish(person, worked)

	n.StopAll()
	checkJobs(restore(t, single))
	l.nodes = restore(t, store) // Both releases have uploaded parts of this backup.
	l.check()
}

// replace restarts a node with other programs.
func (l *load) replace(node int, programs string) {
	l.nodes.t.Helper()
	l.goOn()
	l.nodes.Stop(node)
	l.goOn()
	l.whileDown()
	l.nodes.startAll(programs)
	l.goOn()
}

// upgrade replaces the old programs on all nodes. It calls mixed while only node 3 still runs them.
func (l *load) upgrade(old string, mixed func()) {
	n := l.nodes
	l.replace(1, built)
	l.replace(2, built)
	for node := 1; node <= 2; node++ {
		if level, err := n.level(node); level != oldLevel || err != nil {
			n.t.Errorf("node %d is at feature level %d with a node of the old release, %v", node, level, err)
		}
	}
	mixed()
	l.replace(2, old)
	l.replace(2, built)
	l.replace(3, built)
	n.awaitLevel(int(server.FeatureLevel))
}

// finish erases what the old release has written to a stream, and checks the results of all clients.
func (l *load) finish(person *client.Stream, worked func() int) {
	l.nodes.eraseSecret(person)
	l.replace(1, built) // By now all clients have used the new release.
	l.check()
	l.nodes.Eventually("a queue has delivered the records of both releases", func(context.Context) error {
		if count := worked(); count != l.sent {
			return fmt.Errorf("%d of %d records", count, l.sent)
		}
		return nil
	})
}

// A load runs clients until check is called.
type load struct {
	nodes   *nodes
	done    context.CancelFunc // stops the writers
	writers sync.WaitGroup
	written atomic.Int64 // acknowledged records
	booked  atomic.Int64 // acknowledged events

	whileDown func() // is called while replace has stopped a node

	mu   sync.Mutex // guards seen
	seen map[string]bool
	sent int // number of records sent; for check
}

const loadStreams = 4

// load starts an idempotent producer, a group of two consumers, and writers that append to streams.
func (n *nodes) load() *load {
	t := n.t
	t.Helper()
	admin := kadm.NewClient(n.franz())
	_, err := admin.CreateTopic(t.Context(), 6, -1, nil, "load")
	must(t, "create", err)
	_, err = admin.CreateTopic(t.Context(), 3, -1, map[string]*string{"eventstore.enable": new("true")}, "ledger")
	must(t, "create", err)
	ctx, cancel := context.WithCancel(t.Context())
	l := &load{nodes: n, done: cancel, seen: map[string]bool{}, whileDown: func() {}}
	producer, err := kgo.NewClient(kgo.SeedBrokers(n.Brokers()...), kgo.DefaultProduceTopic("load"))
	must(t, "producer", err)
	l.writers.Go(func() { l.produce(ctx, producer) }) // ends with ctx
	for range 2 {
		member := n.franz(kgo.ConsumerGroup("load"), kgo.ConsumeTopics("load"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
		go l.consume(member) // ends when the test closes the client
	}
	c := n.client()
	for i := range loadStreams {
		l.writers.Go(func() { l.book(ctx, c.Stream("ledger", fmt.Sprint("s", i))) }) // ends with ctx
	}
	return l
}

func (l *load) produce(ctx context.Context, producer *kgo.Client) {
	defer producer.Close()
	pace := time.NewTicker(2 * time.Millisecond)
	defer pace.Stop()
	for ; ctx.Err() == nil; l.sent++ {
		// Without ctx, so that the last records are not cancelled.
		producer.Produce(context.Background(), &kgo.Record{Value: fmt.Append(nil, l.sent)}, func(r *kgo.Record, err error) {
			if err != nil {
				l.nodes.t.Errorf("record %s: %v", r.Value, err)
				return
			}
			l.written.Add(1)
		})
		<-pace.C
	}
	flushing, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	if err := producer.Flush(flushing); err != nil {
		l.nodes.t.Errorf("flush: %v", err)
	}
}

func (l *load) consume(member *kgo.Client) {
	for {
		fetches := member.PollFetches(context.Background())
		if fetches.IsClientClosed() {
			return
		}
		fetches.EachError(func(topic string, partition int32, err error) {
			if _, rejoins := errors.AsType[*kgo.ErrGroupSession](err); rejoins { // not an error: its coordinator was stopped
				l.nodes.t.Logf("a consumer joins again: %v", err)
				return
			}
			l.nodes.t.Errorf("consume %s/%d: %v", topic, partition, err)
		})
		l.mu.Lock()
		fetches.EachRecord(func(r *kgo.Record) { l.seen[string(r.Value)] = true })
		l.mu.Unlock()
	}
}

func (l *load) book(ctx context.Context, s *client.Stream) {
	pace := time.NewTicker(5 * time.Millisecond)
	defer pace.Stop()
	for version := int64(0); ctx.Err() == nil; version++ {
		bounded, cancel := context.WithTimeout(context.Background(), testTimeout)
		_, err := s.Append(bounded, client.Expected(version-1), client.Event{ID: fmt.Sprint(version), Type: "booked", Source: "/load", Data: []byte("{}")})
		cancel()
		if err != nil {
			l.nodes.t.Errorf("event %d: %v", version, err)
			return
		}
		l.booked.Add(1)
		<-pace.C
	}
}

// goOn waits until every kind of client has made progress.
func (l *load) goOn() {
	l.nodes.t.Helper()
	progress := func() [3]int64 {
		l.mu.Lock()
		defer l.mu.Unlock()
		return [3]int64{l.written.Load(), l.booked.Load(), int64(len(l.seen))}
	}
	before := progress()
	l.nodes.Eventually("clients get on", func(context.Context) error {
		now := progress()
		for i := range now {
			if now[i] < before[i]+50 {
				return fmt.Errorf("records written, events appended, records read: %d, before %d", now, before)
			}
		}
		return nil
	})
}

// check stops the writers and reads all records.
func (l *load) check() {
	n, t := l.nodes, l.nodes.t
	t.Helper()
	l.done()
	l.writers.Wait()
	n.Eventually("consumers have read everything", func(context.Context) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.seen) < l.sent {
			return fmt.Errorf("%d of %d records", len(l.seen), l.sent)
		}
		return nil
	})
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	c := n.client()
	end, err := c.EndOffsets(ctx, "load")
	must(t, "ends", err)
	times := map[string]int{}
	must(t, "read everything", c.Replay(ctx, client.ReplayRequest{To: end, Visit: func(r client.Record) error {
		times[string(r.Value)]++
		return nil
	}}))
	for i := range l.sent {
		if count := times[fmt.Sprint(i)]; count != 1 {
			t.Errorf("record %d is there %d times", i, count)
		}
	}
	events := int64(0)
	for i := range loadStreams {
		all, err := c.Stream("ledger", fmt.Sprint("s", i)).All(ctx)
		must(t, "stream", err)
		for version, e := range all {
			if e.Version != int64(version) || e.ID != fmt.Sprint(version) {
				t.Errorf("stream %d: version %d has the event %s", i, e.Version, e.ID)
			}
		}
		events += int64(len(all))
	}
	if events != l.booked.Load() {
		t.Errorf("%d events are there, %d were acknowledged", events, l.booked.Load())
	}
	t.Logf("%d records and %d events", l.sent, events)
}
