package broker

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/erasure"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/tier"
)

// writeCopy writes the secret to a partition of a topic that is no event store.
func (c *testCluster) writeCopy(topic string, partition int32) {
	n := c.leader(topic, partition)
	n.mustProduce(n.partition(topic, partition), testBatch{key: []byte("ann"), values: []string{secret}})
}

// eraseNew appends an event to a new stream, erases it and waits until that is done.
func (c *testCluster) eraseNew(key string, limit time.Duration) {
	c.t.Helper()
	c.appendEvents(key, key)
	c.erase(key, 1)
	c.awaitErasureStatus(key, limit, isDone)
}

func TestErasurePurgesDeletedTopicsOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(c *testConfig) { c.shards = 3 })
		c.create("es", 1, "eventstore.enable", "true")
		c.create("plain", 3)
		c.create("compacted", 1, "cleanup.policy", "compact")
		c.create("kept", 1)
		for partition := range int32(3) {
			c.writeCopy("plain", partition)
		}
		c.writeCopy("compacted", 0)
		c.eventuallyProduces("kept", testBatch{values: []string{"kept"}})
		c.eraseNew("bob", time.Minute) // The next events go to another segment.
		c.wantOnDisks(secret, true)
		c.remove("plain")
		c.remove("compacted")
		// Each erasure copies the segment of its own event, and only the first one that of the deleted topics.
		for i, key := range []string{"ann", "eve", "joe"} {
			if key == "joe" {
				c.rebuild()
			}
			n := c.leader("es", 0)
			before := n.log.Stats().SegmentsPurged
			c.eraseNew(key, time.Minute)
			c.wantOnDisks(secret, false)
			if got, want := n.log.Stats().SegmentsPurged-before, []int64{2, 1, 1}[i]; got != want {
				t.Errorf("the erasure of %s has copied %d segments, want %d", key, got, want)
			}
		}
		if n := c.leader("kept", 0); len(n.read(n.partition("kept", 0), 0)) != 1 {
			t.Error("the live topic has lost its record")
		}
	})
}

// Raft keeps the newest segments for followers, so the cleaner would leave them.
func TestErasureDropsTheSegmentsOfADeletedTopic(t *testing.T) {
	withSecret(t, small, func(t *testing.T, c *testCluster) {
		c.create("plain", 1)
		n := c.leader("plain", 0)
		for range 5 {
			c.writeCopy("plain", 0)
			n.fill(n.partition("plain", 0), 128<<10)
		}
		c.remove("plain")
		c.erase("ann", 1)
		c.awaitErased("ann", secret)
		for id, n := range c.nodes {
			// The first segment has events and is copied for both reasons. The last one is active.
			if stats := n.log.Stats(); stats.SegmentsPurged > 3 || stats.SegmentsRemoved < 4 {
				t.Errorf("node %d has copied %d segments and removed %d", id, stats.SegmentsPurged, stats.SegmentsRemoved)
			}
		}
		c.rebuild()
		c.wantValues("0=", "1=v-other")
	})
}

func TestErasurePurgesATopicThatANodeHasMissed(t *testing.T) {
	withSecret(t, func(c *testConfig) { c.shards = 2 }, func(_ *testing.T, c *testCluster) {
		away := c.other(c.leader("es", 0))
		away.stop()
		c.create("plain", 2)
		c.writeCopy("plain", 0)
		c.writeCopy("plain", 1)
		c.remove("plain")
		away.start()
		c.erase("ann", 1)
		c.awaitErased("ann", secret)
		c.awaitReady()
		c.wantOnDisks(secret, false)
	})
}

// A faultyStore is a tier that a test can break.
type faultyStore struct {
	blob.Store

	down        atomic.Bool // Listings fail.
	hangs       atomic.Bool // Uploads of slices never end.
	unconfirmed atomic.Bool // Uploads of slices succeed, but report an error.
}

var errStore = errors.New("the store is down")

func (s *faultyStore) List(ctx context.Context, dir string) ([]blob.Entry, error) {
	if s.down.Load() {
		return nil, errStore
	}
	return s.Store.List(ctx, dir)
}

func (s *faultyStore) Put(ctx context.Context, key string, data []byte) error {
	isSlice := strings.HasSuffix(key, ".records") || strings.HasSuffix(key, ".events")
	if isSlice && s.hangs.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	if err := s.Store.Put(ctx, key, data); err != nil || !isSlice || !s.unconfirmed.Load() {
		return err
	}
	return errStore
}

// withFaultyTier runs a test on a cluster with an untiered event store "es" and a tiered topic "t".
func withFaultyTier(t *testing.T, tune func(*testConfig), configs []string, test func(*tieredCluster, *faultyStore)) {
	bubble.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		store := &faultyStore{Store: blob.Directory(dir)}
		c := &tieredCluster{dir: dir, testCluster: newTestCluster(t, 3, func(config *testConfig) {
			config.settings.Tier = tier.Settings{Store: store, SliceBytes: 50 << 10, MarkInterval: time.Second, Grace: 24 * time.Hour}
			if tune != nil {
				tune(config)
			}
		})}
		c.create("es", 1, "eventstore.enable", "true")
		c.create("t", 1, append(configs, "remote.storage.enable", "true", "local.retention.ms", "0", "segment.ms", "1000")...)
		test(c, store)
	})
}

func (c *tieredCluster) wantNoSlices() {
	c.t.Helper()
	for _, path := range c.objects() {
		if !strings.Contains(path, ".unused-since-") {
			c.t.Fatalf("the tier still has %s", path)
		}
	}
}

func TestErasurePurgesADeletedTopicFromTheTierOnce(t *testing.T) {
	for name, shards := range map[string]int{"same shard": 1, "another shard": 2} {
		t.Run(name, func(t *testing.T) {
			withFaultyTier(t, func(c *testConfig) { c.shards = shards }, nil, func(c *tieredCluster, store *faultyStore) {
				c.write(3, time.Now().UnixMilli())
				c.awaitCold()
				c.remove("t")
				store.down.Store(true)
				c.appendEvents("ann", "first")
				c.erase("ann", 1)
				c.awaitErasureStatus("ann", time.Minute, func(s erasure.Status) bool { return !s.Done && strings.Contains(s.Detail, "tier") })
				store.down.Store(false)
				c.awaitErased("ann", "secret-")
				c.wantNoSlices()

				_ = sleep.For(c.t.Context(), 2*time.Second) // The sweep records that the objects are gone.
				store.down.Store(true)
				c.rebuild()
				c.eraseNew("bob", 10*time.Second)
			})
		})
	}
}

func TestErasurePurgesAnUploadThatWasNeverCommitted(t *testing.T) {
	withFaultyTier(t, nil, nil, func(c *tieredCluster, store *faultyStore) {
		store.unconfirmed.Store(true)
		c.write(3, time.Now().UnixMilli())
		c.eventually("an upload", func() error { return errorUnless(len(c.objects()) > 0) })
		c.remove("t")
		c.eraseNew("ann", time.Minute)
		c.wantNoSlices()
	})
}

func TestErasurePurgesATopicThatWasDeletedBeforeTheUpgrade(t *testing.T) {
	old := true
	hold := func(c *testConfig) {
		if old {
			c.settings.HeldLevel = meta.FloorLevel
		}
	}
	withFaultyTier(t, hold, nil, func(c *tieredCluster, _ *faultyStore) {
		c.write(3, time.Now().UnixMilli())
		c.awaitCold()
		c.remove("t")
		old = false
		for _, n := range c.nodes {
			c.restart(n)
		}
		c.awaitLevel()
		c.eraseNew("ann", time.Minute)
		c.wantOnDisks("secret-", false)
		c.wantNoSlices()
	})
}

func TestUntieredTopicsDoNotWaitForTheTier(t *testing.T) {
	withFaultyTier(t, nil, []string{"eventstore.enable", "true"}, func(c *tieredCluster, store *faultyStore) {
		c.write(2, time.Now().UnixMilli())
		c.awaitCold()
		request := eventstore.TruncateRequest{Topic: "t", Key: []byte("a"), Before: 1, Erase: true, Expected: ExpectAny}
		if _, err := c.leader("t", 0).Streams().Truncate(c.t.Context(), &request); err != nil {
			c.t.Fatal(err)
		}
		c.within(time.Minute, "the cold erasure", func() error { return errorUnless(c.leader("t", 0).ErasureStats().Completed == 1) })

		// The earlier erasure in the tiered topic is no reason to wait for its upload.
		store.hangs.Store(true)
		c.write(2, time.Now().UnixMilli())
		n := c.leader("t", 0)
		c.eventually("an upload", func() error { return errorUnless(n.Tier().IsUploading(n.partition("t", 0).ID())) })
		c.eraseNew("ann", 10*time.Second)

		store.down.Store(true)
		for _, configs := range [][]string{nil, {"eventstore.enable", "true"}} {
			c.create("local", 1, configs...)
			c.writeCopy("local", 0)
			c.remove("local")
			c.eraseNew("bob"+strings.Join(configs, ""), 10*time.Second)
			c.wantOnDisks(secret, false)
		}
	})
}
