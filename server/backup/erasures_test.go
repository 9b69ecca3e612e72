package backup_test

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/bubble"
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
		c, _ := withSecret(t, shortRetention)
		time.Sleep(6 * time.Minute)
		c.erase("person", 1)
		time.Sleep(lossLimit)
		disk, restored := c.restoreChain(c.chains()[0].Name)
		if restored.LaterErasures != 1 {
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

func (c *cluster) deleteTopic() {
	c.t.Helper()
	options, err := c.ClientConfig().KafkaOptions()
	c.check(err)
	kafka, err := kgo.NewClient(options...)
	c.check(err)
	defer kafka.Close()
	_, err = kadm.NewClient(kafka).DeleteTopic(c.t.Context(), "events")
	c.check(err)
}

func TestErasureOutlastsItsTopic(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, at := withSecret(t)
		c.erase("person", 1)
		c.deleteTopic()
		time.Sleep(lossLimit)
		c.wantErased(at, "secret")
		c.wantErased(time.Time{}, "secret")
	})
}

// Once the topic and the segment are gone, only the chain that has expired knows of the erasure.
func TestErasureOutlastsItsChain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := withSecret(t, shortRetention, func(config *server.Config) { config.Timing.Retention = 10 * time.Second })
		single := c.createBackup()
		c.erase("person", 1)
		time.Sleep(lossLimit)
		filler := client.Event{Type: "told", Source: "/test", Data: fmt.Appendf(nil, "%q", noise(400<<10))}
		for i := range 220 { // Raft keeps the newest segments.
			filler.ID = fmt.Sprint("filler", i)
			_, err := c.client.Stream("events", "filler").Append(t.Context(), client.ExpectAny, filler)
			c.check(err)
		}
		c.deleteTopic()
		time.Sleep(25 * time.Minute)
		disk, _ := c.restoreChain(single)
		c.wantErasedOn(disk, "secret")
		if first := c.chains()[0]; !first.Expired {
			t.Errorf("the first chain is %+v", first)
		}

		c.deleteChain(single)
		time.Sleep(time.Minute)
		if chains := c.chains(); slices.ContainsFunc(chains, func(c backup.Chain) bool { return c.Expired }) {
			t.Errorf("without the single backup, the chains are %v", chains)
		}
	})
}

// noise returns text that hardly compresses.
func noise(bytes int) string {
	b := make([]byte, bytes)
	_, _ = rand.Read(b) // It never fails.
	return base64.StdEncoding.EncodeToString(b)
}

func TestErasureWithoutPointIsApplied(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := withSecret(t)
		single := c.createBackup()
		time.Sleep(time.Second)
		c.failPoints()
		c.erase("person", 1)
		time.Sleep(lossLimit)
		disk, _ := c.restoreChain(single)
		c.wantErasedOn(disk, "secret")
	})
}
