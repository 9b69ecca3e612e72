package subscription

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
)

// A wakeCounter is a subscriber that counts its reads and its events.
type wakeCounter struct {
	mu            sync.Mutex // guards all below
	reads, events int
}

func (c *wakeCounter) Ready(context.Context, time.Duration) (Limits, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reads++
	return Limits{Events: 1 << 20, Bytes: 1 << 30}, nil
}

func (c *wakeCounter) Send(_ context.Context, page *Page) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events += len(page.Events)
	return true, nil
}

func (c *wakeCounter) String() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return fmt.Sprintf("%d in %d", c.events, c.reads)
}

func TestAppendWakesOnlyTheSubscribersOfItsStream(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		topic, scheduler := newFakeTopic(3), NewScheduler(1)
		ctx, stop := context.WithCancel(t.Context())
		var all sync.WaitGroup
		var counters []*wakeCounter
		follow := func(r Reader) {
			to := &wakeCounter{}
			counters = append(counters, to)
			all.Go(func() { _ = scheduler.Follow(ctx, r, to) })
		}
		for _, key := range []string{"a", "ab"} {
			follow(must(NewStreamReader(topic, []byte(key), 0, everything)))
		}
		for _, prefix := range []string{"a", "abc"} {
			r := must(NewTopicReader(topic, "", func(e *Event) bool { return strings.HasPrefix(string(e.Key), prefix) }))
			r.OnlyPrefix(prefix)
			follow(r)
		}
		check := func(want string, keys ...string) {
			t.Helper()
			time.Sleep(2 * restAfterMiss)
			topic.add(keys...)
			synctest.Wait()
			if got := fmt.Sprint(counters); got != want {
				t.Errorf("after %s, the events in reads are %s, want %s", keys[0], got, want)
			}
		}
		check("[0 in 1 0 in 1 0 in 1 0 in 1]", "b")
		check("[0 in 1 1 in 2 1 in 2 0 in 1]", "ab")
		check("[0 in 1 1 in 2 2 in 3 1 in 2]", "abcd")
		check("[1 in 2 1 in 2 3 in 4 1 in 2]", "a")

		topic.add(append(slices.Repeat([]string{"abc"}, 1000), "a")...) // These are too many to examine.
		time.Sleep(2 * restAfterMiss)
		if got := fmt.Sprint(counters); !strings.HasPrefix(got, "[2 in ") || !strings.Contains(got, " 1004 in ") || !strings.Contains(got, " 1001 in ") {
			t.Errorf("after a burst, the events in reads are %s", got)
		}
		stop()
		if all.Wait(); len(scheduler.watches.byPartition) > 0 {
			t.Error("a watch has outlived its subscriptions")
		}
	})
}

// A slowTopic takes a second for each scan.
type slowTopic struct {
	*fakeTopic

	scans atomic.Int32 // in progress
}

func (s *slowTopic) Scan(context.Context, int32, record.Offset, record.Offset, func(*Event) bool) error {
	s.scans.Add(1)
	defer s.scans.Add(-1)
	time.Sleep(time.Second)
	return nil
}

func TestWatchEndsBeforeItsLastSubscription(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		topic := &slowTopic{fakeTopic: newFakeTopic(1)}
		leave := NewScheduler(1).watches.join(topic, 0, interest{key: "a"}, make(signal, 1))
		topic.add("b")
		synctest.Wait()
		before := topic.scans.Load()
		if leave(); before != 1 || topic.scans.Load() != 0 {
			t.Errorf("%d scans before the subscription has left, and %d after it", before, topic.scans.Load())
		}
	})
}
