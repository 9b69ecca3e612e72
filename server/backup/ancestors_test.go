package backup_test

import (
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/internal/testkit/testoutput"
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

func firstNodeOn(disk vfs.FS) func(*server.Config) {
	return func(config *server.Config) {
		if config.Node == 1 {
			config.Storage = disk
		}
	}
}

// recover starts a single node from the disk of a stopped one.
func (c *cluster) recover(disk vfs.FS) *cluster {
	c.t.Helper()
	_, err := server.Recover(server.RecoverConfig{Data: "data", Storage: disk, Accept: true})
	c.check(err)
	return c.startOn(disk)
}

func (c *cluster) startOn(disk vfs.FS) *cluster {
	started := &cluster{t: c.t, store: c.store}
	started.connect(1, firstNodeOn(disk), c.backUp, shortRetention)
	return started
}

func TestChainsOfTheReplacedClusterExpire(t *testing.T) {
	eachInBubble(t, map[string]bool{"restored": false, "recovered": true}, func(t *testing.T, recovers bool) {
		disk := vfs.NewMem()
		c := start(t, 2, shortRetention, firstNodeOn(disk)) // Only a node with peers gets a new cluster ID in a recovery.
		c.append("person", "secret")
		writeFor(6, c) // The cluster begins a second chain.
		old := c.chains()
		c.createBackup()
		single := c.chains()[len(old)]
		c.StopAll()
		if recovers {
			c = c.recover(disk)
		} else {
			c = c.restore(time.Time{}, c.backUp, shortRetention)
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

func longerRetention(config *server.Config) { config.Backup.Retention = 20 * time.Minute }

func TestAncestorsChainsStayForItsOwnRetention(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old, at := withSecret(t, longerRetention)
		sibling := old.restore(at, old.backUp)
		time.Sleep(lossLimit)
		sibling.StopAll()
		time.Sleep(10 * time.Minute)
		others := old.chains()
		c := old.restore(at, old.backUp, shortRetention)
		c.resumeRetention()
		writeFor(12, c) // The old cluster is idle, so it uploads only the first point of its next chain.
		old.StopAll()
		writeFor(12, c)
		c.wantChains(true, others...)

		// The new cluster's first chain has expired by now, but its later ones name its ancestor.
		writeFor(12, c)
		c.wantChains(false, others[0])
		c.wantChains(true, others[1])
		c.restore(time.Time{}).want("person", "secret") // It is still known to have replaced its sibling.
	})
}

func TestCloneKeepsTheChainsOfProductionAfterItsLoss(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		production, at := withSecret(t, shortRetention)
		id := production.chains()[0].Cluster
		var output testoutput.Buffer
		clone := production.restore(at, production.backUp, shortRetention, func(config *server.Config) {
			config.Logger = slog.New(slog.NewTextHandler(&output, nil))
		})
		clone.resumeRetention()
		writeFor(7, production, clone)
		if strings.Contains(output.String(), "never expire") {
			t.Errorf("the clone calls the chains of a running cluster abandoned:\n%s", &output)
		}
		production.StopAll()
		last := slices.DeleteFunc(production.chains(), func(c backup.Chain) bool { return c.Cluster != id || c.Expired })
		writeFor(12, clone)
		if clone.wantChains(true, last...); len(last) == 0 {
			t.Fatal("production had no chain")
		}
		if want := `--delete'" chain=` + last[len(last)-1].Name; strings.Count(output.String(), want) != 1 {
			t.Errorf("the clone's log must have %q once:\n%s", want, &output)
		}
	})
}

func TestChainThatGoesOnAfterTheForkStays(t *testing.T) {
	// Each function returns a clone that lacks production's last event, once production is lost.
	lose := func(production *cluster) {
		writeFor(1, production)
		production.StopAll()
	}
	clones := map[string]func(production *cluster, disk vfs.FS) *cluster{
		"running beside production": func(production *cluster, _ vfs.FS) *cluster {
			defer lose(production)
			return production.restore(time.Time{}, production.backUp, shortRetention)
		},
		"restored from an earlier point after the loss": func(production *cluster, _ vfs.FS) *cluster {
			at := time.Now()
			time.Sleep(time.Second)
			lose(production)
			return production.restore(at, production.backUp, shortRetention)
		},
		"recovered from an older disk": func(production *cluster, disk vfs.FS) *cluster {
			older := vfs.NewMem()
			production.Stop(1)
			_, err := vfs.Clone(disk, older, "data", "data")
			production.check(err)
			production.Start(1)
			time.Sleep(lossLimit)
			lose(production)
			return production.recover(older)
		},
	}
	eachInBubble(t, clones, func(t *testing.T, makeClone func(*cluster, vfs.FS) *cluster) {
		disk := vfs.NewMem()
		production := start(t, 2, shortRetention, firstNodeOn(disk))
		time.Sleep(lossLimit)
		chain := production.chains()[0]
		clone := makeClone(production, disk)
		clone.resumeRetention()
		time.Sleep(8 * time.Minute)
		clone.wantChains(true, chain)
		abandoned, err := backup.ListAbandoned(t.Context(), clone.store, time.Now())
		if err != nil || !slices.Equal(abandoned, []string{chain.Name}) {
			t.Errorf("the abandoned chains are %q, want %s: %v", abandoned, chain.Name, err)
		}
	})
}
