package backup_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/backup"
)

// withSecret starts a node, and returns a time whose point has an event that is not erased yet.
func withSecret(t *testing.T, adjust ...func(*server.Config)) (*cluster, time.Time) {
	t.Helper()
	c := start(t, 1, adjust...)
	c.append("person", "secret")
	time.Sleep(lossLimit)
	defer time.Sleep(time.Second)
	return c, time.Now()
}

// A restored cluster gives the versions after its point to new events.
func TestErasuresFollowTheLineage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old, at := withSecret(t)
		old.append("s", "lost")
		old.erase("s", 1)
		time.Sleep(lossLimit)
		old.StopAll()
		c := old.restore(at, old.backUp)
		c.append("s", "new")
		c.erase("person", 1)
		time.Sleep(lossLimit)
		c.restore(time.Time{}).want("s", "new")
		c.wantErased(at, "secret")
	})
}

func TestChosenChainGetsTheErasuresOfLaterOnes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := withSecret(t, func(config *server.Config) { config.Backup.Retention = 5 * time.Minute })
		time.Sleep(6 * time.Minute)
		c.erase("person", 1)
		time.Sleep(lossLimit)
		from, err := backup.OpenChain(t.Context(), c.store, c.chains()[0].Name, time.Time{})
		c.check(err)
		disk := vfs.NewMem()
		restored, err := server.Restore(t.Context(), from, server.RestoreConfig{Data: "data", Storage: disk})
		if c.check(err); restored.LaterErasures != 1 {
			t.Errorf("%+v", restored)
		}
		c.wantErasedOn(disk, "secret")
	})
}

func TestMissingErasuresFailTheRestoresThatNeedThem(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, at := withSecret(t)
		c.erase("person", 1)
		time.Sleep(lossLimit)
		for _, key := range c.keys("") {
			if strings.Contains(key, "/erasures/") {
				c.check(c.store.Delete(t.Context(), key))
			}
		}
		if _, err := c.tryRestore(at); !errors.Is(err, backup.ErrDamaged) {
			t.Errorf("before the erasure: %v", err)
		}
		c.wantErased(time.Time{}, "secret")
	})
}

func TestErasureOutlastsItsTopic(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, at := withSecret(t)
		c.erase("person", 1)
		options, err := c.ClientConfig().KafkaOptions()
		c.check(err)
		kafka, err := kgo.NewClient(options...)
		c.check(err)
		defer kafka.Close()
		_, err = kadm.NewClient(kafka).DeleteTopic(t.Context(), "events")
		c.check(err)
		time.Sleep(lossLimit)
		c.wantErased(at, "secret")
		c.wantErased(time.Time{}, "secret")
	})
}
