package clustertest

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const healthy = `"status":"healthy"`

func TestOutdatedCopyGetsNoWrites(t *testing.T) {
	eachSite(t, map[string]func(*site){
		"no second copy": func(*site) {},
		"one partition is behind": func(s *site) {
			s.copy("share", "new")
			s.check(os.Remove(s.glob("new/shard-*/*/*")[1]))
		},
		"interrupted within a file": func(s *site) {
			s.copy("share", "new")
			s.check(os.Truncate(s.glob("new/shard-*/*/*")[1], 10))
		},
	}, func(s *site, spoil func(*site)) {
		s.start(1)
		s.create()
		s.write()
		s.copy("share", "new")
		s.write()
		s.StopAll()
		spoil(s)
		before := s.glob("new/*/*/*")
		s.mount("new", 1)
		s.StartAll()
		s.write()
		s.wantHealth("Node 1", "outdated copy")
		s.adopt("", "--accept-loss")
		if after := s.glob("new/*/*/*"); !slices.Equal(before, after) {
			s.t.Errorf("the objects %v became %v", before, after)
		}
		s.copy("share", "new")
		time.Sleep(settled)
		s.wantSlices("new", 18)
		s.wantAllRecords()
		s.wantHealth(healthy)
	})
}

func TestAcceptedLossOutlastsARestart(t *testing.T) {
	eachSite(t, map[string]string{"slices": "share/shard-*", "everything": "share/*"}, func(s *site, lost string) {
		s.start(1)
		s.create()
		s.write()
		s.StopAll()
		for _, path := range s.glob(lost) {
			s.check(os.RemoveAll(path))
		}
		s.StartAll()
		s.adopt("", "--accept-loss")
		s.adopt("?acceptLoss=true", `"acceptedLosses":6`)
		s.StopAll()
		s.StartAll()
		s.write()
		s.wantSlices("share", 6)
	})
}

func TestNodeWithoutTheTierHandsOver(t *testing.T) {
	eachSite(t, map[string]func(*site){
		"lost mount":      func(s *site) { s.mount("empty", 1) },
		"two lost mounts": func(s *site) { s.mount("empty", 1, 2) },
		"private copy":    func(s *site) { s.copy("share", "private"); s.mount("private", 1) },
		"boot":            func(s *site) { s.StopAll(); s.mount("empty", 1); s.StartAll() },
	}, func(s *site, fail func(*site)) {
		s.start(3)
		s.create()
		s.write()
		fail(s)
		s.write()
		s.wantAllRecords()
		time.Sleep(time.Minute) // The balancer must not give the shards back.
		if health := s.wantHealth("Node 1 has a problem with the tier"); strings.Contains(health, `"leader":1`) {
			s.t.Errorf("node 1 still leads: %s", health)
		}
		s.adopt("?acceptLoss=true", "another node finds")
		if found := s.glob("empty/*"); len(found) > 0 {
			s.t.Errorf("the mount point has %v", found)
		}
		s.mount("share", 1, 2)
		time.Sleep(2 * time.Minute) // The balancer waits half a minute after a transfer that has failed.
		s.wantSlices("share", 12)
		s.wantHealth(healthy, `"leader":1`)
	})
}

func TestOutageMovesNoShard(t *testing.T) {
	eachSite(t, map[string]func(*site){
		"gone":      func(s *site) { s.mount("empty", 1, 2, 3) },
		"read-only": func(s *site) { s.denied.Store(http.MethodPut) },
	}, func(s *site, fail func(*site)) {
		s.start(3)
		s.stagger()
		s.create()
		s.write()
		terms := regexp.MustCompile(`"term":\d+`)
		before := terms.FindAllString(s.wantHealth(healthy, `"term":`), -1)
		fail(s)
		s.write()
		if after := terms.FindAllString(s.wantHealth("problem with the tier"), -1); !slices.Equal(before, after) {
			s.t.Errorf("%v became %v", before, after)
		}
	})
}

func TestWorseningOutageMovesNoShard(t *testing.T) {
	eachSite(t, map[string]string{"read-only, then gone": http.MethodPut}, func(s *site, denied string) {
		s.start(3)
		s.create()
		s.write()
		s.denied.Store(denied)
		s.stagger()
		terms := regexp.MustCompile(`"term":\d+`)
		for range 3 { // Each node is once the first to notice.
			time.Sleep(settled + time.Second/3)
			before := terms.FindAllString(s.wantHealth("problem with the tier", `"term":`), -1)
			s.mount("empty", 1, 2, 3)
			time.Sleep(settled)
			if after := terms.FindAllString(s.wantHealth("owners/"), -1); !slices.Equal(before, after) {
				s.t.Fatalf("%v became %v", before, after)
			}
			s.mount("share", 1, 2, 3)
		}
	})
}

func TestOnlyAMovedMajorityIsACopy(t *testing.T) {
	eachSite(t, map[string]bool{"one at a time": false, "all at once": true}, func(s *site, together bool) {
		s.onDisk = true
		s.start(3)
		s.create()
		s.write()
		for node := 1; node <= 3; node++ {
			s.Stop(node)
			s.check(os.Rename(s.path("data", node), s.path("old", node)))
			if s.copy(fmt.Sprint("old", node), fmt.Sprint("data", node)); !together || node == 3 {
				s.StartAll()
				time.Sleep(settled)
			}
		}
		if s.deleteTopic(); together {
			s.wantHealth("stela tier adopt")
			s.wantSlices("share", 6)
			s.adopt("", "removedMarks")
			time.Sleep(settled)
		}
		s.wantSlices("share", 0)
		s.wantHealth(healthy)
	})
}

func TestTierWithoutSlicesIsReplacedOrRemoved(t *testing.T) {
	type change struct {
		location   string
		keepsTopic bool
	}
	eachSite(t, map[string]change{
		"new name": {"real", false}, "same name": {"tier", false}, "empty topic": {"real", true}, "removed": {"", false},
	}, func(s *site, c change) {
		s.onDisk, s.grace = true, time.Hour
		s.start(3)
		s.create()
		if time.Sleep(settled); !c.keepsTopic {
			s.write()
			s.deleteTopic()
		}
		s.location = c.location
		for node := 1; node <= 3; node++ {
			if found := s.glob("real/*"); len(found) > 0 {
				s.t.Fatalf("while node %d has the old location, the new one has %v", node, found)
			}
			s.Stop(node)
			s.mount("real", node)
			s.StartAll()
			if time.Sleep(settled); strings.Contains(s.wantHealth(), "has not found") {
				s.t.Fatalf("the rolling restart stops at node %d", node)
			}
		}
		if s.wantHealth(healthy); c.location == "" {
			return
		}
		if !c.keepsTopic {
			s.create()
		}
		s.write()
		s.wantSlices("real", 6)
	})
}

func TestMountPointDoesNotReplaceATierInUse(t *testing.T) {
	eachSite(t, map[string]bool{"running": false, "boot": true}, func(s *site, restarts bool) {
		s.onDisk = true
		s.start(1)
		s.create()
		if time.Sleep(settled); restarts {
			s.StopAll()
		}
		s.mount("empty", 1)
		s.StartAll()
		s.write()
		s.wantSlices("empty", 0)
		s.adopt("", `"claimed":true`)
		time.Sleep(settled)
		s.wantSlices("empty", 6)
	})
}

func TestMissingPermissionStopsARollingRestart(t *testing.T) {
	eachSite(t, map[string]string{"put": http.MethodPut, "delete": http.MethodDelete}, func(s *site, method string) {
		s.denied.Store(method)
		s.start(1)
		time.Sleep(settled)
		s.wantHealth("permission denied", "cannot write there")
		s.denied.Store("")
		if time.Sleep(settled); strings.Contains(s.wantHealth(healthy), "cannot write") || len(s.glob("share/*")) > 0 {
			s.t.Errorf("the doubt or the objects %v remain", s.glob("share/*"))
		}
	})
}

func TestSteadyDeletionsShareListings(t *testing.T) {
	eachSite(t, map[string]int{"one slice at a time": 100}, func(s *site, count int) {
		s.grace = 16 * time.Minute
		s.start(1)
		s.create()
		c := s.kafka()
		for offset := range int64(count) {
			s.check(c.ProduceSync(s.t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
			time.Sleep(2 * time.Second)
			_, err := kadm.NewClient(c).DeleteRecords(s.t.Context(), kadm.Offsets{"t": {0: {Topic: "t", At: offset + 1}}})
			s.check(err)
		}
		uploaded := len(s.glob("share/shard-*/*/*.records"))
		time.Sleep(s.grace + 90*time.Second)
		s.wantSlices("share", 0)
		if got := int(s.listings.Load()); got > uploaded/3 {
			s.t.Errorf("%d slices took %d listings", uploaded, got)
		}
	})
}
