package broker

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/eventstore"
)

func errorUnless(done bool) error {
	if done {
		return nil
	}
	return errors.New("not yet")
}

// createBusyAndQuiet creates topic "short", whose records go after seconds, "plain", and the event store "es".
func (c *testCluster) createBusyAndQuiet() {
	c.create("es", 1, "eventstore.enable", "true")
	c.create("short", 1, "retention.ms", "5000")
	c.create("plain", 1)
}

// appendBetweenFillers appends events from one number to another to three streams in turn, each followed by records that expire.
func (c *testCluster) appendBetweenFillers(from, to int) {
	c.t.Helper()
	for i := from; i < to; i++ {
		n := c.leader("es", 0)
		if _, err := n.append(fmt.Sprint("s", i%3), Expected(i/3-1), fmt.Sprint(i)); err != nil {
			c.t.Fatal(err)
		}
		n.fill(n.partition("short", 0), 4<<10)
	}
}

// awaitRemoval waits until no node has any of the segments between two numbers.
func (c *testCluster) awaitRemoval(first, last int64) {
	c.t.Helper()
	c.within(5*time.Minute, "removal", func() error {
		for id, n := range c.nodes {
			for _, segment := range n.log.Segments() {
				if segment.Number >= first && segment.Number <= last {
					return fmt.Errorf("node %d has segment %d", id, segment.Number)
				}
			}
		}
		return nil
	})
}

// checkStream checks stream s0 after appendBetweenFillers(0, 90): its events, which of them were there at a time, and repeated appends.
func (c *testCluster) checkStream(when string, firstThird time.Time) {
	t, n := c.t, c.leader("es", 0)
	t.Helper()
	var want []string
	for i := 0; i < 90; i += 3 {
		want = append(want, fmt.Sprint("v-", i))
	}
	if got := n.history("s0"); !slices.Equal(got, want) {
		t.Errorf("%s: %v, want %v", when, got, want)
	}
	slice, err := n.Streams().Read(t.Context(), &eventstore.ReadRequest{Topic: "es", Key: []byte("s0"), Limit: 1000, MinVersion: -1, Until: firstThird})
	if err != nil || len(slice.Events) != 10 || slice.Events[9].Version != 9 {
		t.Errorf("%s: %d events until the time of the tenth: %v", when, len(slice.Events), err)
	}
	if result, err := n.append("s0", 0, "3"); err != nil || !result.Duplicate {
		t.Errorf("%s: a repeated append gave %+v, %v", when, result, err)
	}
	if _, err := n.append("s0", ExpectNone, "other"); !errors.Is(err, apierr.ErrVersionConflict) {
		t.Errorf("%s: an append to an empty stream gave %v", when, err)
	}
	if got := n.read(n.partition("es", 0), 0); len(got) != 90 || got[89] != "89=v-89" {
		t.Errorf("%s: a consumer read %v", when, got)
	}
}

// TestEventsLeaveDeadSegments: a few events do not keep the space of a busy topic. Their versions, ids and times of appending go with
// them, also when they move again, to a node with an empty disk and into an index that is built again.
func TestEventsLeaveDeadSegments(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(c *testConfig) {
			relocates(c)
			c.segment = 128 << 10 // all events are less than a quarter of it
		})
		c.createBusyAndQuiet()
		c.appendBetweenFillers(0, 30)
		firstThird := time.Now()
		c.eventually("a later time", func() error { return errorUnless(time.Since(firstThird) > time.Second) })
		c.appendBetweenFillers(30, 90)
		for _, when := range []string{"moved", "moved again"} {
			n := c.leader("es", 0)
			newest := n.log.Active()
			n.fill(n.partition("short", 0), 768<<10)
			c.awaitRemoval(1, newest)
			c.checkStream(when, firstThird)
		}
		c.rebuild()
		c.checkStream("rebuilt", firstThird)

		emptied := c.nodes[c.leader("es", 0).id%3+1]
		emptied.stop()
		if err := emptied.fs.RemoveAll("data"); err != nil {
			t.Fatal(err)
		}
		emptied.start()
		c.awaitReady()
		c.eventually("the new node leads", func() error {
			return c.leader("es", 0).replication.Group(1).TransferLeadershipTo(t.Context(), emptied.id)
		})
		c.eventually("it knows that", func() error { return errorUnless(c.leader("es", 0) == emptied) })
		c.checkStream("on a new node", firstThird)
		if result, err := emptied.append("s0", 29, "next"); err != nil || result.FirstVersion != 30 {
			t.Errorf("the next append gave %+v, %v", result, err)
		}
	})
}

// TestOldestEventMovesAlone: an index that is built again meets the first version of a stream after the later ones.
func TestOldestEventMovesAlone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, relocates)
		c.createBusyAndQuiet()
		n := c.leader("es", 0)
		c.appendBetweenFillers(0, 1)
		for n.log.Active() < 3 {
			n.fill(n.partition("short", 0), 1)
		}
		if _, err := n.append("s0", 0, "1", "2"); err != nil {
			t.Fatal(err)
		}
		for range 2 { // Their segment stays, because more than half of it is live.
			n.mustProduce(n.partition("plain", 0), testBatch{values: []string{strings.Repeat("v", 18<<10)}})
		}
		n.fill(n.partition("short", 0), 384<<10)
		c.awaitRemoval(1, 1)
		c.rebuild()
		n = c.leader("es", 0)
		runs, err := n.index.Runs(n.partition("es", 0).ID(), 0, 10, nil)
		if err != nil || len(runs) != 2 || runs[0].Index < runs[1].Index {
			t.Fatalf("runs %+v: %v", runs, err)
		}
		if _, err := n.append("s0", 0, "stale"); !errors.Is(err, apierr.ErrVersionConflict) {
			t.Errorf("an append after the first version gave %v", err)
		}
		if got := n.history("s0"); len(got) != 3 {
			t.Errorf("%d events", len(got))
		}
	})
}

// The versions of compressed events may be many times as large as their batches. The cleaner counts
// them as live, or it would move segments that are full of them again and again.
func TestEventSummaryCountsVersions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const events, keyBytes = 50, 200
		c := newTestCluster(t, 1, nil)
		c.create("es", 1, "eventstore.enable", "true")
		n := c.leader("es", 0)
		p, b := n.partition("es", 0), record.NewBuilder()
		b.Codec = record.CodecSnappy
		for range events {
			b.Add(time.Now().UnixMilli(), []byte(strings.Repeat("k", keyBytes)), []byte("v"), nil)
		}
		if r := n.produceBuilt(t, p, b); r.Err != nil {
			t.Fatal(r.Err)
		}
		summaries, err := p.state.shard.SummarizeEvents(n.log.Active())
		if got := summaries[p.ID()]; err != nil || got.First != 0 || got.FooterBytes < events*keyBytes {
			t.Errorf("%+v, %v", got, err)
		}
	})
}
