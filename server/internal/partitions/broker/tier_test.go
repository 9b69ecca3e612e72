package broker

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/tier"
)

// A tieredCluster has three nodes and a topic "t" whose records are due at once.
type tieredCluster struct {
	*testCluster

	dir     string
	written []string
}

func newTieredCluster(t *testing.T, dir string, of func(node int32) string, configs ...string) *tieredCluster {
	c := newClusterWithTier(t, dir, of)
	c.create("t", 1, append(configs, "remote.storage.enable", "true", "local.retention.ms", "0", "segment.ms", "1000")...)
	return c
}

func newClusterWithTier(t *testing.T, dir string, of func(node int32) string) *tieredCluster {
	c := newTestCluster(t, 3, func(config *testConfig) {
		config.settings.Tier = tier.Settings{Store: blob.Directory(filepath.Join(dir, of(config.node))), SliceBytes: 50 << 10, MarkInterval: time.Second}
	})
	return &tieredCluster{testCluster: c, dir: dir}
}

func sameTier(int32) string { return "" }

// write adds records whose times are their offsets after an instant.
func (c *tieredCluster) write(count int, after int64) {
	n := c.leader("t", 0)
	for range count {
		i := len(c.written)
		value := fmt.Sprintf("secret-%d-%s", i%2, strings.Repeat("x", 3000))
		n.mustProduce(n.partition("t", 0), testBatch{key: []byte{'a' + byte(i%2)}, values: []string{value}, time: after + int64(i)})
		c.written = append(c.written, fmt.Sprintf("%d=%s", i, value))
	}
}

func (c *tieredCluster) awaitCold() {
	c.t.Helper()
	for _, n := range c.nodes {
		c.eventually("cold records", func() error {
			if start, err := n.partition("t", 0).LocalStart(); int(start) != len(c.written) {
				return errors.Join(err, fmt.Errorf("node %d has records from %d on: %+v", n.id, start, n.Tier().Stats()))
			}
			return nil
		})
	}
}

func (c *tieredCluster) objects() []string {
	paths, _ := filepath.Glob(filepath.Join(c.dir, "shard-*/*/*"))
	return paths
}

func (c *tieredCluster) awaitProblem(text string) {
	c.t.Helper()
	c.eventually(text, func() (err error) {
		for _, n := range c.nodes {
			problem := n.Tier().Stats().Problem
			if strings.Contains(problem, text) {
				return nil
			}
			err = errors.Join(err, errors.New(problem))
		}
		return err
	})
}

func TestTierServesNewReplica(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, began := newTieredCluster(t, t.TempDir(), sameTier, "eventstore.enable", "true"), time.Now().UnixMilli()
		c.write(100, began)
		c.awaitCold()
		for _, n := range c.nodes {
			if err := n.shard(1).group.Snapshot(); err != nil {
				t.Fatal(err)
			}
			if n.stop(); n.id == 1 {
				n.fs = vfs.NewMem()
			} else if err := n.fs.RemoveAll("data/index"); err != nil {
				t.Fatal(err)
			}
			n.start()
			c.awaitReady()
		}
		c.write(10, began)
		n := c.leader("t", 0)
		if got := n.read(n.partition("t", 0), 0); !slices.Equal(got, c.written) {
			t.Errorf("read %d records that differ from the %d written", len(got), len(c.written))
		}
		if found, err := n.ListOffsets(t.Context(), nil, n.partition("t", 0), began+57); found.Offset != 57 {
			t.Errorf("found %+v (%v), want offset 57", found, err)
		}
		read, err := n.Streams().Read(t.Context(), &eventstore.ReadRequest{Topic: "t", Key: []byte("b"), Limit: 100, Until: time.Now().Add(time.Hour)})
		if len(read.Events) != 55 {
			t.Errorf("read %d events (%v), want 55", len(read.Events), err)
		}
	})
}

// The snapshots still name the slices of the trial, whose versions a rebuild would wait for.
func TestRebuildNeedsNoSliceOfADeletedTopic(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const location = "trial"
		c := newTieredCluster(t, t.TempDir(), func(int32) string { return location }, "eventstore.enable", "true")
		c.write(10, time.Now().UnixMilli())
		c.awaitCold()
		for _, n := range c.nodes {
			if err := n.shard(1).group.Snapshot(); err != nil {
				t.Fatal(err)
			}
		}
		c.write(10, time.Now().UnixMilli())
		err := os.Rename(filepath.Join(c.dir, location), filepath.Join(c.dir, "gone"))
		_, deleteErr := c.anyNode().Metadata().DeleteTopics(t.Context(), &meta.DeleteTopics{Topics: []meta.TopicRef{{Name: "t"}}})
		err = errors.Join(err, deleteErr, sleep.For(t.Context(), time.Second))
		for _, n := range c.nodes {
			n.stop()
			if err = errors.Join(err, n.fs.RemoveAll("data/index")); err != nil {
				t.Fatal(err)
			}
			n.start()
			c.awaitReady()
		}
	})
}

func TestTierNeverSkipsDamage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTieredCluster(t, t.TempDir(), sameTier)
		c.write(100, time.Now().UnixMilli())
		c.awaitCold()
		n, path := c.leader("t", 0), c.objects()[0]
		good, err := os.ReadFile(path)
		if err := errors.Join(err, os.WriteFile(path, bytes.Replace(good, []byte("secret"), []byte("public"), 1), 0o600)); err != nil {
			t.Fatal(err)
		}
		fetch := func() error {
			result := n.Fetch(t.Context(), &FetchRequest{MaxWait: time.Hour, MinBytes: 1, Partitions: []FetchPartition{{Partition: n.partition("t", 0)}}})
			defer result.Release()
			return result.Partitions[0].Err
		}
		if err := fetch(); !errors.Is(err, apierr.ErrStorage) {
			t.Fatalf("got %v, want a storage error", err)
		}
		c.awaitProblem("damaged")
		if err := os.WriteFile(path, good, 0o600); err != nil {
			t.Fatal(err)
		}
		c.eventually("the repaired slice", fetch)
	})
}

func TestTierRefusesPrivateDirectories(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTieredCluster(t, t.TempDir(), func(node int32) string { return strconv.Itoa(int(node)) })
		c.write(100, time.Now().UnixMilli())
		c.awaitProblem("shared directory")
		if start, err := c.leader("t", 0).partition("t", 0).LocalStart(); start != 0 {
			t.Errorf("the local records begin at %d (%v), want 0", start, err)
		}
	})
}

func TestTierDeletesNothingBesideCopy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTieredCluster(t, t.TempDir(), sameTier)
		c.write(100, time.Now().UnixMilli())
		c.awaitCold()
		// Uploads do not wait for the leader's first mark, so the directory of marks may not exist yet.
		const mark = "marks/shard-001/other"
		n, before, store := c.leader("t", 0), c.objects(), blob.Directory(c.dir)
		if err := store.Put(t.Context(), mark, nil); err != nil {
			t.Fatal(err)
		}
		c.awaitProblem("a copy")
		_, err := n.DeleteRecords(t.Context(), n.partition("t", 0), 99)
		if err := errors.Join(err, sleep.For(t.Context(), 20*time.Second), store.Delete(t.Context(), mark)); err != nil || !slices.Equal(c.objects(), before) {
			t.Fatalf("%d of %d objects are left (%v)", len(c.objects()), len(before), err)
		}
		c.eventually("the deletion", func() error {
			if left := c.objects(); !slices.Equal(left, before[len(before)-1:]) {
				return fmt.Errorf("got %v, want only the last object", left)
			}
			return nil
		})
	})
}
