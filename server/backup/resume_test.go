package backup_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/internal/testkit/crashdisk"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/backup"
)

// A limitedStore fails once it has served a number of objects with the entries of the data shard.
type limitedStore struct {
	blob.Store
	left atomic.Int64
}

var errLimit = errors.New("the connection is lost")

func (s *limitedStore) Get(ctx context.Context, key string, buffer []byte) ([]byte, error) {
	if strings.Contains(key, "shard-001") && strings.HasSuffix(key, ".log") && s.left.Add(-1) < 0 {
		return nil, errLimit
	}
	return s.Store.Get(ctx, key, buffer)
}

// restoreSome lets a restore read at most ten such objects.
func (c *cluster) restoreSome(disk vfs.FS, at time.Time) error {
	store := &limitedStore{Store: c.store}
	store.left.Store(10)
	from, err := backup.Open(c.t.Context(), store, at)
	c.check(err)
	_, err = server.Restore(c.t.Context(), from, server.RestoreConfig{Data: "data", Storage: disk})
	return err
}

func TestInterruptedRestoreContinues(t *testing.T) {
	type variant struct{ whole, grows, earlier bool }
	eachInBubble(t, map[string]variant{
		"live records": {}, "whole entries": {whole: true}, "later point": {grows: true},
		"later point of whole entries": {whole: true, grows: true}, "earlier point": {earlier: true},
	}, func(t *testing.T, v variant) {
		if v.whole {
			backup.CopySmallBackupsWhole(t)
		}
		c, early := withSecret(t)
		var ids []string
		grow := func() {
			ids = append(ids, fmt.Sprint(len(ids)))
			c.append("s", ids[len(ids)-1])
			time.Sleep(11 * time.Second)
		}
		for range 15 {
			grow()
		}
		disk, at := vfs.NewMem(), time.Time{}
		err := c.restoreSome(disk, at)
		if !errors.Is(err, errLimit) {
			t.Fatalf("the first attempt returned %v", err)
		}
		if v.earlier {
			at, ids = early, nil
		}
		for attempt := 0; attempt < 10 && errors.Is(err, errLimit); attempt++ {
			if v.grows {
				grow()
			}
			err = c.restoreSome(disk, at)
		}
		c.check(err)
		restored := &cluster{t: t}
		restored.connect(1, func(config *server.Config) { config.Storage = disk })
		restored.want("person", "secret")
		restored.append("s", "new")
		restored.want("s", strings.Join(append(ids, "new"), " "))
	})
}

// The power fails before each sync of a restore in turn.
func TestRestoreContinuesAfterAPowerFailure(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := withSecret(t)
		c.append("s", "1")
		time.Sleep(lossLimit)
		at := time.Now()
		time.Sleep(time.Second)
		c.erase("person", 1)
		c.StopAll()
		disk := vfs.NewCrashableMem()
		var mu sync.Mutex // guards crashes
		var crashes []*vfs.MemFS
		c.check(c.restoreSome(vfs.WithLogging(crashdisk.Disk{MemFS: disk}, func(operation string, _ ...any) {
			if strings.HasPrefix(operation, "sync") {
				mu.Lock()
				defer mu.Unlock()
				crashes = append(crashes, disk.CrashClone(vfs.CrashCloneCfg{}))
			}
		}), at))
		for i, crashed := range crashes {
			if testing.Short() && i%(len(crashes)/5) != 0 {
				continue
			}
			if err := c.restoreSome(crashed, at); err != nil {
				t.Fatalf("after sync %d of %d: %v", i, len(crashes), err)
			}
			c.wantErasedOn(crashed, "secret")
			restored := &cluster{t: t}
			restored.connect(1, func(config *server.Config) { config.Storage = crashed })
			restored.want("s", "1")
			restored.StopAll()
		}
	})
}

func TestInterruptedFirstUploadContinues(t *testing.T) {
	type variant struct {
		nodes int
		lose  string // a part of the keys of objects that vanish meanwhile
	}
	eachInBubble(t, map[string]variant{"restart": {1, "none"}, "takeover": {3, "none"}, "lost object": {1, "shard-000"}}, func(t *testing.T, v variant) {
		c := startAfter(t, func(c *cluster) { c.delayPuts(".state", time.Hour) }, v.nodes)
		c.append("s", "1")
		time.Sleep(8 * time.Second)
		c.Stop(1)
		for _, key := range c.keysWith(v.lose) {
			c.check(c.store.Delete(t.Context(), key))
		}
		c.store.beforePut.Store(new(func(key string, _ int) (time.Duration, error) {
			if strings.Contains(key, "shard-001/000000000001-") {
				t.Errorf("%s is uploaded again", key)
			}
			return 0, nil
		}))
		c.StartAll()
		c.append("s", "2")
		time.Sleep(time.Minute)
		c.restore(time.Time{}).want("s", "1 2")
	})
}
