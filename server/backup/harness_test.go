package backup_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/tests/testcluster"
)

// lossLimit is how much a disaster may lose.
const lossLimit = 30 * time.Second

// A brokenStore is a directory whose uploads fail on request.
type brokenStore struct {
	blob.Store
	down      atomic.Bool
	beforePut atomic.Pointer[func(key string, bytes int) (time.Duration, error)]
}

func (s *brokenStore) Put(ctx context.Context, key string, data []byte) error {
	if s.down.Load() {
		return errors.New("the bucket is down")
	}
	if before := s.beforePut.Load(); before != nil {
		delay, err := (*before)(key, len(data))
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		}
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
	}
	return s.Store.Put(ctx, key, data)
}

// A cluster runs in virtual time, with a continuous backup and a topic of events.
type cluster struct {
	*testcluster.Virtual
	t      *testing.T
	store  *brokenStore
	client *client.Client
}

func start(t *testing.T, nodes int, adjust ...func(*server.Config)) *cluster {
	t.Helper()
	return startAfter(t, func(*cluster) {}, nodes, adjust...)
}

// startAfter lets prepare break the store before any node can use it.
func startAfter(t *testing.T, prepare func(*cluster), nodes int, adjust ...func(*server.Config)) *cluster {
	t.Helper()
	c := &cluster{t: t, store: &brokenStore{Store: blob.Directory(t.TempDir())}}
	prepare(c)
	c.connect(nodes, append(adjust, c.backUp)...)
	c.check(c.client.CreateTopics(t.Context(), client.EventStoreTopic("events", 2)))
	return c
}

func (c *cluster) backUp(config *server.Config) {
	config.Backup.Location, config.Backup.Store = "bucket", c.store
}

func (c *cluster) connect(nodes int, adjust ...func(*server.Config)) {
	c.t.Helper()
	var err error
	c.Virtual = testcluster.NewVirtual(c.t, nodes, adjust...)
	c.client, err = client.New(c.ClientConfig())
	c.check(err)
	c.t.Cleanup(c.client.Close)
}

func (c *cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) append(stream, id string) {
	c.t.Helper()
	_, err := c.client.Stream("events", stream).Append(c.t.Context(), client.ExpectAny, client.Event{ID: id, Type: "told", Source: "/test", Data: fmt.Appendf(nil, "%q", "data of "+id)})
	c.check(err)
}

func (c *cluster) erase(stream string, before int64) {
	c.t.Helper()
	_, err := c.client.Stream("events", stream).Erase(c.t.Context(), client.ExpectAny, before)
	c.check(err)
	c.check(c.client.Stream("events", stream).AwaitErasure(c.t.Context(), func(client.Erasure) {}))
}

// want checks the ids of the events that a stream still has.
func (c *cluster) want(stream, want string) {
	c.t.Helper()
	events, err := c.client.Stream("events", stream).All(c.t.Context())
	var ids []string
	for _, e := range events {
		if e.Type == "told" { // An erasure adds an event of its own.
			ids = append(ids, e.ID)
		}
	}
	if got := strings.Join(ids, " "); got != want || err != nil {
		c.t.Errorf("stream %s has %q, want %q: %v", stream, got, want, err)
	}
}

// tryRestore restores the point at a time to a new disk.
func (c *cluster) tryRestore(at time.Time) (vfs.FS, error) {
	disk := vfs.NewMem()
	from, err := backup.Open(c.t.Context(), c.store, at)
	if err == nil {
		_, err = server.Restore(c.t.Context(), from, server.RestoreConfig{Data: "data", Storage: disk})
	}
	return disk, err
}

// restore starts a single node from the point at a time.
func (c *cluster) restore(at time.Time, adjust ...func(*server.Config)) *cluster {
	c.t.Helper()
	disk, err := c.tryRestore(at)
	c.check(err)
	restored := &cluster{t: c.t, store: c.store}
	restored.connect(1, append(adjust, func(config *server.Config) { config.Storage = disk })...)
	return restored
}

// wantErased checks that no segment of a restore has the data of the events whose ids begin with a text.
func (c *cluster) wantErased(at time.Time, id string) {
	c.t.Helper()
	disk, err := c.tryRestore(at)
	c.check(err)
	c.wantErasedOn(disk, id)
}

func (c *cluster) wantErasedOn(disk vfs.FS, id string) {
	c.t.Helper()
	names, err := disk.List("data/log")
	c.check(err)
	for _, name := range names {
		f, err := disk.Open("data/log/" + name)
		c.check(err)
		data, err := io.ReadAll(f)
		if c.check(errors.Join(err, f.Close())); bytes.Contains(data, []byte("data of "+id)) {
			c.t.Errorf("%s has the erased event %s", name, id)
		}
	}
}

// createBackup adds a single backup to the store, and returns the name of its chain.
func (c *cluster) createBackup() string {
	c.t.Helper()
	name, _, err := backup.StoreArchive(c.t.Context(), c.store, strings.NewReader(c.get("/v1/backup")), func(int64) {})
	c.check(err)
	return name
}

// restoreChain restores the newest point of a chain to a new disk.
func (c *cluster) restoreChain(name string) (vfs.FS, *server.Restored) {
	c.t.Helper()
	from, err := backup.OpenChain(c.t.Context(), c.store, name, time.Time{})
	c.check(err)
	disk := vfs.NewMem()
	restored, err := server.Restore(c.t.Context(), from, server.RestoreConfig{Data: "data", Storage: disk})
	c.check(err)
	return disk, restored
}

func (c *cluster) deleteChain(name string) {
	c.t.Helper()
	for _, key := range c.keys(name + "/") {
		c.check(c.store.Delete(c.t.Context(), key))
	}
}

func shortRetention(config *server.Config) { config.Backup.Retention = 5 * time.Minute }

func (c *cluster) chains() []backup.Chain {
	c.t.Helper()
	chains, err := backup.List(c.t.Context(), c.store)
	c.check(err)
	return chains
}
