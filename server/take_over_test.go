package server

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/internal/api/admin"
)

const (
	fenced     = "this node is fenced"
	stillWorks = "the cluster still works"
)

// takeOverAt returns the settings of a take-over that runs on a host.
func (tr *trio) takeOverAt(host string) *TakeOver { return &TakeOver{Network: tr.pipes.Host(host)} }

// takeOver recovers a stopped node in place.
func (tr *trio) takeOver(node int32) *Recovery {
	tr.t.Helper()
	found, err := Recover(RecoverConfig{Data: DefaultData, Storage: tr.disks[node], Accept: true, TakeOver: tr.takeOverAt(fmt.Sprint("n", node))})
	if err != nil {
		tr.t.Fatal(err)
	}
	return found
}

// wantFenced checks that running nodes stop, and do not start again even if they reach no other node.
func (tr *trio) wantFenced(nodes ...int32) {
	tr.t.Helper()
	for _, node := range nodes {
		wantErrorText(tr.t, awaitFailure(tr.nodes[node]), fenced)
		tr.stopNode(node)
		config := tr.config(node)
		config.Network = tr.pipes.Host("nowhere")
		if _, err := New(withListenersAt(config, "nowhere")); !isFenced(err) {
			tr.t.Errorf("node %d starts with the error %v", node, err)
		}
	}
}

func withListenersAt(config Config, host string) Config {
	config.Kafka, config.HTTP = []Listener{{Bind: host + ":0"}}, host+":0"
	return config
}

func isFenced(err error) bool {
	_, ok := errors.AsType[*FencedError](err)
	return ok
}

func (tr *trio) wantRunning() {
	tr.t.Helper()
	time.Sleep(8 * time.Second)
	for node, s := range tr.nodes {
		if len(s.failed) > 0 {
			tr.t.Errorf("node %d has stopped: %v", node, <-s.failed)
		}
	}
}

// newSecuredTrio has certificates for four nodes.
func newSecuredTrio(t *testing.T) *trio {
	c, dir := newTrioWithSpare(t), t.TempDir()
	if _, err := certs.Create(dir, certs.Set{Nodes: map[int32][]string{1: {"n1"}, 2: {"n2"}, 3: {"n3"}, 4: {"n4"}}}); err != nil {
		t.Fatal(err)
	}
	c.stop()
	c.also(func(config *Config) { config.Certs = dir })
	c.start(1)
	c.start(2)
	c.start(3)
	c.ready()
	return c
}

var clustersToReplace = map[string]func(*testing.T) *trio{"peers": newTrioWithSpare, "join": newGrown, "secured": newSecuredTrio}

// The standby keeps its flags, which name the old nodes, and those take writes until the network is back.
func TestTakeOverStopsNodesThatWereCutOff(t *testing.T) {
	eachCase(t, clustersToReplace, func(t *testing.T, cluster func(*testing.T) *trio) {
		c := cluster(t)
		c.isolate("n3", 1, 2)
		c.stopNode(3)
		time.Sleep(10 * time.Second)
		end := produce(t, c.leading(), "t", "lost")
		found := c.takeOver(3)
		if !found.Quick || len(found.Superseded) != 1 || found.Ends["t"][0] != end {
			t.Errorf("the take-over has found %+v, want a quick one that ends at %d", found, end)
		}
		c.start(3)
		c.pipes.UnblockAll()
		c.wantFenced(1, 2)
		c.wantRunning()
		if next := produce(t, c.nodes[3], "t", "new"); next != end {
			t.Errorf("a new record has offset %d, want %d", next, end)
		}

		// The operator follows the message.
		preview, err := PreviewRecovery(RecoverConfig{Data: DefaultData, Storage: c.disks[1]})
		noError(t, err)
		if noError(t, preview.Close()); preview.Fence == nil || preview.Ends["t"][0] != end+1 {
			t.Errorf("the fenced node has %+v, want the lost record at %d", preview.Recovery, end)
		}
		_, err = SetAside(c.disks[2], DefaultData)
		noError(t, err)
		c.also(func(config *Config) { config.Peers, config.Cluster, config.Join = nil, "n2:1", []string{"n3:1"} })
		c.start(2)
		c.ready()
	})
}

// The link returns between the command and the start, and the home region has gone on working.
func TestAbandonedTakeOverDoesNotStopTheCluster(t *testing.T) {
	eachCase(t, clustersToReplace, func(t *testing.T, cluster func(*testing.T) *trio) {
		c := cluster(t)
		c.isolate("n3", 1, 2)
		c.stopNode(3)
		time.Sleep(10 * time.Second)
		c.takeOver(3)
		c.pipes.UnblockAll()
		for range 2 {
			wantStaysDown(t, c.config(3), "to call the take-over off")
		}
		c.wantRunning()
		produce(t, c.leading(), "t", "production")

		c.isolate("n3", 1, 2) // The link fails again while a supervisor keeps starting the node.
		refusal := DefaultData + "/take-over-refused"
		wantNoStart(t, c.config(3), "delete "+refusal)
		c.pipes.UnblockAll()

		c.stop() // The operator goes on after all. Only the first start gives way.
		noError(t, c.disks[3].Remove(refusal))
		c.start(3)
		c.stopNode(3)
		c.start(1)
		c.start(2)
		c.ready()
		c.start(3)
		c.wantFenced(1, 2)
	})
}

func TestTakeOverWarnsAboutLeftoverPeers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, logged := newTrioWithSpare(t), &sharedLog{}
		c.stop()
		c.takeOver(3)
		c.also(func(config *Config) { config.Logger = slog.New(slog.NewTextHandler(logged, nil)) })
		c.start(3)
		if c.stopNode(3); !strings.Contains(logged.text.String(), "has taken over with --peers") {
			t.Errorf("the log is %s", &logged.text)
		}
	})
}

func TestRepeatedTakeOverLiftsTheRefusal(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTrioWithSpare(t)
		c.isolate("n3", 1, 2)
		c.stopNode(3)
		c.takeOver(3)
		c.pipes.UnblockAll()
		time.Sleep(10 * time.Second)
		wantNoStart(t, c.config(3), stillWorks)
		c.stop()
		c.takeOver(3)
		c.start(3)
		wantNoStart(t, c.config(1), fenced)
	})
}

func TestTakeOverIsRefusedWhileTheNodeStillCopies(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTrioWithSpare(t)
		for range 8 {
			produce(t, c.leading(), "t", strings.Repeat("x", 500<<10))
		}
		c.stopNode(3)
		for _, host := range []string{"n1", "n2"} {
			c.pipes.SetLink(host, "n3", network.Link{RoundTrip: time.Millisecond, BytesPerSecond: 100 << 10, BufferBytes: 64 << 10})
		}
		c.disks[3] = vfs.NewMem()
		c.start(3)
		time.Sleep(10 * time.Second)
		c.isolate("n3", 1, 2)
		c.stop()
		config := RecoverConfig{Data: DefaultData, Storage: c.disks[3], Accept: true, TakeOver: c.takeOverAt("n3")}
		_, err := Recover(config)
		wantErrorText(t, err, "had not finished copying")

		// The operator follows the message.
		config.TakeOver = nil
		if found, err := Recover(config); err != nil || !slices.Contains(found.Uncopied, 1) {
			t.Fatalf("%+v, %v", found, err)
		}
		if found := c.takeOver(3); len(found.Superseded) != 1 {
			t.Errorf("the take-over has found %+v", found)
		}
	})
}

func TestTakeOverTellsTheAgeOfTheData(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, written := newTrioWithSpare(t), time.Now()
		c.stop()
		time.Sleep(time.Hour)
		found := c.takeOver(3)
		if written.Sub(found.Newest).Abs() > 10*time.Second || !found.NewestByShard[1].Equal(found.Newest) {
			t.Errorf("the newest record is from %v, and in each shard from %v, want %v", found.Newest, found.NewestByShard, written)
		}
	})
}

func TestHealthNamesTopicsThatNeedMoreNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTrioWithSpare(t)
		c.stop()
		c.takeOver(3)
		c.also(func(config *Config) {
			config.Peers, config.Cluster, config.BrokerConfigs = nil, "n3:1", map[string]string{"min.insync.replicas": "2"}
		})
		c.start(3)
		c.ready()
		if h := c.nodes[3].admin.Health(t.Context()); h.Status != admin.Degraded || !strings.HasPrefix(h.Summary, `Topic "t" rejects writes`) {
			t.Errorf("the health is %+v", h.Diagnosis)
		}
	})
}

// The old nodes return between the command and the start of the new node, or afterwards.
func TestTakeOverStopsNodesThatRestart(t *testing.T) {
	eachCase(t, clustersToReplace, func(t *testing.T, cluster func(*testing.T) *trio) {
		c := cluster(t)
		c.stop()
		c.takeOver(3)
		c.start(1)
		c.start(3)
		c.wantFenced(1)
		wantNoStart(t, c.config(2), fenced)
		c.wantRunning()
	})
}

func TestNodeThatHasJoinedFencesToo(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTrioWithSpare(t)
		c.stop()
		c.takeOver(3)
		c.start(3)
		c.disks[1] = vfs.NewMem()
		c.start(1)
		c.start(4)
		c.ready()
		time.Sleep(10 * time.Second)
		c.isolate("n2", 3)
		wantExit(t, c.config(2), fenced)
		c.wantRunning()
		c.check()
	})
}

func TestTakeOverAfterAnOrdinaryRecovery(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTrioWithSpare(t)
		c.stop()
		c.separate(3, false)
		c.start(1)
		c.start(2)
		c.ready()
		wantNoStart(t, c.config(3), "--take-over")
		c.isolate("n3", 1, 2)
		c.takeOver(3)
		c.start(3)
		c.pipes.UnblockAll()
		c.wantFenced(1, 2)
		c.ready()
		c.check()
	})
}

func TestTakeOverIsRefusedWhileTheClusterWorks(t *testing.T) {
	eachCase(t, clustersToReplace, func(t *testing.T, cluster func(*testing.T) *trio) {
		c := cluster(t)
		c.stopNode(3)
		time.Sleep(10 * time.Second)
		config := RecoverConfig{Data: DefaultData, Storage: c.disks[3], Accept: true, TakeOver: c.takeOverAt("n3")}
		if dir := c.config(3).Certs; dir != "" {
			_, err := Recover(config)
			wantErrorText(t, err, "pass --certs")
			config.TakeOver.Certs = dir
		}
		_, err := Recover(config)
		wantErrorText(t, err, stillWorks)
		c.start(3)
		c.ready()

		c.stopNode(3)
		c.stopNode(2)
		time.Sleep(10 * time.Second)
		if _, err := Recover(config); err != nil {
			t.Errorf("node 1 has no leader, and the take-over says: %v", err)
		}
	})
}

func TestFencedNodeDoesNotTakeOverFromItsSuccessor(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTrioWithSpare(t)
		c.stop()
		c.takeOver(3)
		c.start(3)
		wantNoStart(t, c.config(1), fenced)
		_, err := Recover(RecoverConfig{Data: DefaultData, Storage: c.disks[1], Accept: true, TakeOver: c.takeOverAt("n1"), LiftFence: true})
		wantErrorText(t, err, stillWorks)
	})
}

// The copy even dials the cluster, and the standby is down meanwhile.
func TestDrillDoesNotStopProduction(t *testing.T) {
	eachCase(t, map[string]func(*testing.T) *trio{"peers": newTrioWithSpare, "join": newGrown}, func(t *testing.T, cluster func(*testing.T) *trio) {
		c := cluster(t)
		c.stopNode(3)
		config := c.config(3)
		config.Storage = vfs.NewMem()
		clone(t, c.disks[3], config.Storage, DefaultData)
		c.isolate("copy", 1, 2, 3)
		if _, err := Recover(RecoverConfig{Data: DefaultData, Storage: config.Storage, Accept: true, TakeOver: c.takeOverAt("copy")}); err != nil {
			t.Fatal(err)
		}
		if c.move(&config, "copy:1"); config.Peers != nil {
			config.Peers[3] = "copy:1"
		}
		drill := open(t, config)
		c.pipes.UnblockAll()
		defer closeNode(t, drill)
		c.wantRunning()
		c.also(func(config *Config) { config.Join = append(config.Join, "copy:1") }) // Only a member's address counts.
		c.start(3)
		c.wantRunning()
		c.ready()
		produce(t, c.leading(), "t", "production")
	})
}

func TestRestoreTakesOver(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, store := newTrioWithSpare(t), blob.Directory(t.TempDir())
		c.stop()
		c.also(func(config *Config) { config.Backup = Backup{Location: "bucket", Store: store} })
		c.start(1)
		c.start(2)
		c.ready()
		time.Sleep(time.Minute)
		from, err := backup.Open(t.Context(), store, time.Time{})
		if err != nil {
			t.Fatal(err)
		}
		_, err = SetAside(c.disks[3], DefaultData)
		noError(t, err)
		config := RestoreConfig{Data: DefaultData, Node: 3, Storage: c.disks[3], TakeOver: c.takeOverAt("n3")}
		_, err = Restore(t.Context(), from, config)
		wantErrorText(t, err, stillWorks)

		c.isolate("n3", 1, 2)
		if _, err := Restore(t.Context(), from, config); err != nil {
			t.Fatal(err)
		}
		c.also(func(config *Config) {
			if config.Node == 3 {
				config.Peers, config.Cluster, config.Backup = nil, "n3:1", Backup{}
			}
		})
		c.pipes.UnblockAll()
		wantNoStart(t, c.config(3), stillWorks)
		c.isolate("n3", 1, 2)
		noError(t, c.disks[3].Remove(DefaultData+"/take-over-refused"))
		c.start(3)
		c.pipes.UnblockAll()
		c.wantFenced(1, 2)
		c.wantRunning()
		c.check()
	})
}

// A fenced node keeps dialing until its owner closes it.
func TestHealthNamesAFormerNodeThatKeepsRunning(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTrioWithSpare(t)
		c.stop()
		c.takeOver(3)
		c.isolate("n3", 1, 2)
		c.start(1)
		c.start(2)
		c.start(3)
		c.pipes.UnblockAll()
		time.Sleep(10 * time.Second)
		if h := c.nodes[3].admin.Health(t.Context()); !strings.Contains(h.Summary, "another cluster") || len(c.nodes[3].failed) > 0 {
			t.Errorf("the health is %+v, with %d failures", h.Diagnosis, len(c.nodes[3].failed))
		}
	})
}
