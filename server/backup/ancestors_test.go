package backup_test

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/backup"
)

func (c *cluster) resumeRetention() {
	c.t.Helper()
	_, err := c.admin().AlterBrokerConfigs(c.t.Context(), []kadm.AlterConfig{{Name: "log.retention.paused", Value: new("false")}})
	c.check(err)
}

// writeFor appends an event to each cluster once a minute.
func writeFor(minutes int, clusters ...*cluster) {
	for range minutes {
		for _, c := range clusters {
			c.append("ticks", strconv.FormatInt(time.Now().UnixNano(), 10))
		}
		time.Sleep(time.Minute)
	}
}

// wantChains checks whether each of some chains can still be restored.
func (c *cluster) wantChains(want bool, chains ...backup.Chain) {
	c.t.Helper()
	for _, chain := range chains {
		if got := slices.ContainsFunc(c.chains(), func(stored backup.Chain) bool { return stored.Name == chain.Name && !stored.Expired }); got != want {
			c.t.Errorf("the chain %s is stored: %v, want %v", chain.Name, got, want)
		}
	}
}

func TestChainsOfTheReplacedClusterExpire(t *testing.T) {
	eachInBubble(t, map[string]bool{"restored": false, "recovered": true}, func(t *testing.T, recovers bool) {
		disk := vfs.NewMem()
		useDisk := func(config *server.Config) {
			if config.Node == 1 {
				config.Storage = disk
			}
		}
		c := start(t, 2, shortRetention, useDisk) // Only a node with peers gets a new cluster ID in a recovery.
		c.append("person", "secret")
		time.Sleep(lossLimit)
		at := time.Now()
		writeFor(6, c) // The restored point is not in the last chain.
		old := c.chains()
		c.createBackup()
		single := c.chains()[len(old)]
		c.StopAll()
		if recovers {
			_, err := server.Recover(server.RecoverConfig{Data: "data", Storage: disk, Accept: true})
			c.check(err)
			c = &cluster{t: t, store: c.store}
			c.connect(1, useDisk, c.backUp, shortRetention)
		} else {
			c = c.restore(at, c.backUp, shortRetention)
		}
		c.resumeRetention()
		c.erase("person", 1)
		writeFor(4, c)
		c.wantChains(true, old...)
		writeFor(3, c)
		c.wantChains(false, old...)
		c.wantChains(true, single)

		// The single backup makes neither this restore ambiguous, nor one of the next cluster.
		c.StopAll()
		time.Sleep(time.Second)
		c = c.restore(time.Time{}, c.backUp)
		time.Sleep(lossLimit)
		c.wantErased(time.Time{}, "secret")
	})
}

func TestDrillDeletesNoChainsOfOtherClusters(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		production, at := withSecret(t, func(config *server.Config) { config.Backup.Retention = 20 * time.Minute })
		sibling := production.restore(at, production.backUp)
		time.Sleep(lossLimit)
		sibling.StopAll()
		time.Sleep(time.Second)
		others := production.chains()
		drill := production.restore(at, production.backUp, shortRetention)
		drill.resumeRetention()
		writeFor(12, drill) // Production is idle, and so uploads nothing.
		drill.wantChains(true, others...)

		// Production's own retention ends. The drill's first chain has expired by then, but its later ones name its ancestor.
		production.StopAll()
		writeFor(12, drill)
		drill.wantChains(false, others[0])
		drill.wantChains(true, others[1])
		drill.restore(time.Time{}).want("person", "secret") // It is still known to have replaced its sibling.
	})
}
