package backup_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/backup"
)

func (c *cluster) wantHealth(want string) {
	c.t.Helper()
	if health := c.health(); !strings.Contains(health, want) {
		c.t.Errorf("the health lacks %q: %.400s", want, health)
	}
}

// eachInBubble runs a subtest for each case.
func eachInBubble[T any](t *testing.T, cases map[string]T, test func(*testing.T, T)) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) { bubble.Test(t, func(t *testing.T) { test(t, c) }) })
	}
}

// delayPuts makes the uploads of the keys that contain a text slow.
func (c *cluster) delayPuts(part string, delay time.Duration) {
	c.store.beforePut.Store(new(func(key string, _ int) (time.Duration, error) {
		if strings.Contains(key, part) {
			return delay, nil
		}
		return 0, nil
	}))
}

func (c *cluster) keysWith(part string) []string {
	return slices.DeleteFunc(c.keys(""), func(key string) bool { return !strings.Contains(key, part) })
}

func TestDamagedChainIsReportedAndReplaced(t *testing.T) {
	type damage struct {
		part    string              // of the key
		change  func([]byte) []byte // nil deletes the object
		restart bool
	}
	flip := func(b []byte) []byte { b[len(b)/2] ^= 1; return b }
	eachInBubble(t, map[string]damage{
		"lost entries":          {part: ".log"},
		"lost during a restart": {part: ".log", restart: true},
		"lost snapshot":         {part: ".state"},
		"lost point":            {part: "/points/"},
		"lost erasures":         {part: "/erasures/"},
		"cut entries":           {part: ".log", change: func(b []byte) []byte { return b[:20] }},
		"flipped snapshot":      {part: ".state", change: flip},
		"flipped erasures":      {part: "/erasures/", change: flip},
	}, func(t *testing.T, d damage) {
		c, _ := withSecret(t)
		c.erase("person", 1)
		c.append("s", "1")
		time.Sleep(lossLimit)
		c.wantHealth("healthy")
		if d.restart {
			c.StopAll()
		}
		key := slices.Max(c.keysWith(d.part))
		object, err := c.store.Get(t.Context(), key, nil)
		c.check(err)
		if c.check(c.store.Delete(t.Context(), key)); d.change != nil {
			c.check(c.store.Put(t.Context(), key, d.change(object)))
		}
		c.delayPuts(".state", 30*time.Second)
		c.StartAll()
		time.Sleep(45 * time.Second)
		c.wantHealth("the backup is damaged")
		time.Sleep(time.Minute)
		c.wantHealth("healthy")
		c.restore(time.Time{}).want("s", "1")
	})
}

func TestBackupWithoutPointIsNotHealthy(t *testing.T) {
	eachInBubble(t, map[string]func(*cluster){
		"slow": func(c *cluster) { c.delayPuts(".state", time.Hour) },
		"down": func(c *cluster) { c.store.down.Store(true) },
	}, func(t *testing.T, fail func(*cluster)) {
		c := startAfter(t, fail, 1)
		time.Sleep(10 * time.Second)
		c.wantHealth("degraded")
	})
}

func TestLocationThatIsNotSharedIsReported(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, dir, shared := &cluster{t: t}, t.TempDir(), false
		c.connect(3, func(config *server.Config) {
			config.Backup = server.Backup{Location: "/mnt/backups", Store: blob.Directory(filepath.Join(dir, fmt.Sprint(config.Node == 1 || shared)))}
		})
		time.Sleep(time.Minute)
		c.wantHealth("not shared")
		c.Stop(1) // Now both directories get a chain.
		time.Sleep(lossLimit)
		c.StartAll()
		time.Sleep(15 * time.Second)
		c.createTopic("new")
		time.Sleep(time.Minute)
		c.wantHealth("not shared")
		c.StopAll()
		shared = true
		c.StartAll()
		time.Sleep(time.Minute)
		c.wantHealth("healthy")
	})
}

func TestLocationInsideTheDataDirectoryIsReported(t *testing.T) {
	const inside = "inside the data directory"
	eachInBubble(t, map[string][2]string{
		"below": {"data/a/b", inside}, "same": {"data", inside}, "link": {"link/b", inside}, "beside": {"data-backups", "healthy"},
	}, func(t *testing.T, test [2]string) {
		c, dir := &cluster{t: t}, t.TempDir()
		c.check(os.MkdirAll(dir+"/data/sub", 0o700))
		c.check(os.Symlink(dir+"/data/sub", dir+"/link"))
		c.connect(1, func(config *server.Config) { config.Data, config.Backup.Location = dir+"/data", dir+"/"+test[0] })
		time.Sleep(5 * time.Second)
		c.wantHealth(test[1])
	})
}

func TestCleanStopAddsAPoint(t *testing.T) {
	eachInBubble(t, map[string][]int{"alone": {1}, "uploader first": {1, 2, 3}, "uploader last": {3, 2, 1}}, func(t *testing.T, order []int) {
		c := start(t, len(order))
		time.Sleep(lossLimit + 5*time.Second)
		for i, node := range order {
			if i == len(order)/2 {
				c.append("s", "last")
			}
			c.Stop(node)
		}
		c.restore(time.Time{}).want("s", "last")
	})
}

func TestUnrelatedClustersAreToldApart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		lost, at := withSecret(t)
		lost.StopAll()
		time.Sleep(time.Hour)
		empty := &cluster{t: t, store: lost.store}
		empty.connect(1, empty.backUp)
		time.Sleep(lossLimit)
		chains := lost.chains()
		empty.wantHealth(chains[0].Name)
		_, err := empty.tryRestore(time.Time{})
		for _, chain := range chains {
			if !strings.Contains(fmt.Sprint(err), chain.Name) {
				t.Errorf("the restore does not offer %s: %v", chain.Name, err)
			}
		}
		lost.restore(at).want("person", "secret")
		if _, restored := lost.restoreChain(chains[0].Name); restored.Topics == 0 {
			t.Error("the named chain has no topics")
		}
		lost.deleteChain(chains[0].Name)
		time.Sleep(lossLimit)
		empty.wantHealth("healthy")
	})
}

func TestRestoreDoesNotChooseBetweenRestoredClusters(t *testing.T) {
	eachInBubble(t, map[string]bool{"siblings side by side": false, "restored from elsewhere": true}, func(t *testing.T, elsewhere bool) {
		first, at := withSecret(t)
		first.StopAll()
		origins := []*cluster{first, first}
		if elsewhere {
			origins[0], at = withSecret(t)
			origins = origins[:1]
			origins[0].StopAll()
		}
		var running []*cluster
		for _, origin := range origins {
			time.Sleep(time.Minute)
			running = append(running, origin.restore(at, first.backUp))
			time.Sleep(lossLimit)
		}
		for _, c := range running {
			c.append("person", "later")
			c.StopAll()
		}
		_, err := first.tryRestore(time.Time{})
		if text := fmt.Sprint(err); !strings.Contains(text, "both backed up") || !strings.Contains(text, "stela backup forget") {
			t.Errorf("the restore returned %v", err)
		}
	})
}

func TestSecondRestoreReplacesTheFirst(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		first, at := withSecret(t)
		first.StopAll()
		for _, id := range []string{"abandoned", "kept"} {
			time.Sleep(time.Second)
			c := first.restore(at, first.backUp)
			c.append("person", id)
			time.Sleep(lossLimit)
			c.StopAll()
		}
		first.restore(time.Time{}).want("person", "secret kept")
		first.restore(time.Time{}).createBackup()
		chains, err := backup.List(t.Context(), first.store)
		first.check(err)
		// Neither a successor nor a sibling is old, because it may be in production.
		for chain, want := range map[string][]string{chains[0].Name: {chains[0].Name}, chains[2].Name: {chains[0].Name, chains[2].Name}} {
			from, err := backup.OpenChain(t.Context(), first.store, chain, time.Time{})
			if first.check(err); !slices.Equal(from.OldChains(), want) {
				t.Errorf("for a restore of %s, the old chains are %v, want %v", chain, from.OldChains(), want)
			}
		}
	})
}

func TestNodeWithOtherFlagsIsReported(t *testing.T) {
	type flags struct {
		change func(config *server.Config, dir string)
		want   string
	}
	eachInBubble(t, map[string]flags{
		"backup":    {func(config *server.Config, dir string) { config.Backup.Location = dir + "/typo" }, "Node 3 has --backup /"},
		"retention": {func(config *server.Config, _ string) { config.Backup.Retention = time.Hour }, "Node 3 has --backup-retention 1h0m0s, but node 1 has 168h0m0s."},
		"tier":      {func(config *server.Config, dir string) { config.Tier.Location = dir + "/typo" }, "Node 3 has --tier /"},
		"spelling": {func(config *server.Config, dir string) {
			config.Backup.Location, config.Tier.Location = dir+"/backup/", "file://"+dir+"/tier"
		}, `"status":"healthy"`},
	}, func(t *testing.T, test flags) {
		c, dir, isOdd := &cluster{t: t}, t.TempDir(), true
		for _, name := range []string{"backup", "tier", "typo"} {
			c.check(os.Mkdir(filepath.Join(dir, name), 0o700))
		}
		c.connect(3, func(config *server.Config) {
			if config.Backup.Location, config.Tier.Location = dir+"/backup", dir+"/tier"; config.Node == 3 && isOdd {
				test.change(config, dir)
			}
		})
		time.Sleep(lossLimit)
		if c.wantHealth(test.want); strings.Contains(c.health(), `"problem"`) {
			t.Errorf("a rolling restart that changes the flag could not go on: %s", c.health())
		}
		c.Stop(3)
		isOdd = false
		c.StartAll()
		time.Sleep(lossLimit)
		c.wantHealth(`"status":"healthy"`)
	})
}

func TestOutageOfTheTierIsAWarningOfTheNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, cold := startTiered(t, 3)
		cold.down.Store(true)
		c.produceLines(1)
		time.Sleep(time.Minute)
		if c.wantHealth(`"warnings":["has a problem with the tier: `); strings.Contains(c.health(), `"problem"`) {
			t.Errorf("the outage holds up a rolling restart: %s", c.health())
		}
	})
}
