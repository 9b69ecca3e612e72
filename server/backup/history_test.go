package backup_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
)

// withCopy returns a stopped node, and a function that restarts it from a copy of its present directory.
func withCopy(t *testing.T) (c *cluster, goBack func()) {
	t.Helper()
	disk, copied := vfs.NewMem(), vfs.NewMem()
	c = start(t, 1, func(config *server.Config) { config.Storage = disk })
	c.append("other", "0")
	time.Sleep(lossLimit)
	c.StopAll()
	_, err := vfs.Clone(disk, copied, "data", "data")
	c.check(err)
	return c, func() {
		c.StopAll()
		disk = copied
		_, err := server.Recover(server.RecoverConfig{Data: "data", Storage: disk, Accept: true})
		c.check(err)
		c.store.beforePut.Store(nil)
		c.StartAll()
	}
}

func TestErasuresOfAnAbandonedHistoryAreIgnored(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, goBack := withCopy(t)
		c.StartAll()
		c.append("s", "lost")
		c.erase("s", 1)
		time.Sleep(lossLimit)
		goBack()
		c.append("s", "new")
		time.Sleep(lossLimit)
		c.restore(time.Time{}).want("s", "new")
	})
}

func (c *cluster) failPoints() {
	c.store.beforePut.Store(new(func(key string, _ int) (time.Duration, error) {
		if strings.Contains(key, "/points/") {
			return 0, errors.New("the node fails before the point")
		}
		return 0, nil
	}))
}

// appendWithoutPoint leaves entries in the store that are beyond its newest point.
func (c *cluster) appendWithoutPoint(ids ...string) {
	c.failPoints()
	c.StartAll()
	for _, id := range ids {
		c.append("s", id)
	}
	time.Sleep(5 * time.Second)
}

func TestForkAfterTheNewestPointStartsAChain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, goBack := withCopy(t)
		c.appendWithoutPoint("lost1", "lost2", "lost3", "lost4")
		goBack()
		c.append("s", "new")
		time.Sleep(lossLimit)
		c.restore(time.Time{}).want("s", "new")
	})
}

func TestRestartAfterTheNewestPointKeepsTheChain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := withCopy(t)
		c.appendWithoutPoint("1", "2")
		c.StopAll()
		c.store.beforePut.Store(nil)
		c.StartAll()
		time.Sleep(lossLimit)
		if c.restore(time.Time{}).want("s", "1 2"); len(c.chains()) != 1 {
			t.Errorf("the chains are %v", c.chains())
		}
	})
}

// An erasure is about a stream, so it also covers the events that the successor never had.
func TestErasureOfASuccessorCoversBothHistories(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old, at := withSecret(t)
		old.append("person", "later secret")
		old.append("s", "kept")
		time.Sleep(lossLimit)
		end := time.Now()
		old.StopAll()
		time.Sleep(time.Second) // The successor's points come after the end.
		c := old.restore(at, old.backUp)
		c.append("person", "other secret")
		c.erase("person", 2)
		time.Sleep(lossLimit)
		c.StopAll()
		restored := c.restore(end)
		restored.want("person", "")
		restored.want("s", "kept")
	})
}

func TestRecoveredClusterTakesItsBackupOver(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		useDisk := func(config *server.Config) {
			if config.Node == 1 {
				config.Storage = disk
			}
		}
		c := start(t, 2, useDisk)
		var ids []string
		for _, id := range []string{"new-cluster", "same-cluster"} {
			time.Sleep(lossLimit)
			c.StopAll()
			_, err := server.Recover(server.RecoverConfig{Data: "data", Storage: disk, Accept: true})
			c.check(err)
			c = &cluster{t: t, store: c.store}
			c.connect(1, useDisk, c.backUp)
			c.append("s", id)
			ids = append(ids, id)
			time.Sleep(lossLimit)
			c.wantHealth("healthy")
		}
		c.StopAll()
		restored := c.restore(time.Time{}, c.backUp)
		time.Sleep(lossLimit)
		restored.restore(time.Time{}).want("s", strings.Join(ids, " "))
	})
}
