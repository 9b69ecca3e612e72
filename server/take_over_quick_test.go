package server

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/internal/testkit/crashdisk"
	"github.com/stela-db/stela/log/record"
)

// recoverAlone recovers a disk whose former nodes are all gone.
func recoverAlone(t *testing.T, disk vfs.FS, takeOver bool) *Recovery {
	t.Helper()
	config := RecoverConfig{Data: DefaultData, Storage: disk, Accept: true}
	if takeOver {
		config.TakeOver = &TakeOver{Network: network.NewPipes().Host("alone")}
	}
	found, err := Recover(config)
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// extendAndRebuild adds records to a recovered node, checks that a rebuild of its index keeps all, and returns the earlier ones.
func extendAndRebuild(t *testing.T, disk vfs.FS, node int32) []string {
	t.Helper()
	config := onDisk(disk, network.NewPipes())
	config.Node = node
	s := open(t, config)
	before := values(t, s, "t")
	want := slices.Clone(before)
	for range 3 {
		want = append(want, fmt.Sprint(produce(t, s, "t", "new"), "=new"))
	}
	closeNode(t, s)
	if err := disk.RemoveAll(DefaultData + "/index"); err != nil {
		t.Fatal(err)
	}
	s = open(t, config)
	defer closeNode(t, s)
	if got := values(t, s, "t"); !slices.Equal(got, want) {
		t.Errorf("after a rebuild there is %v, want %v", got, want)
	}
	return before
}

func afterPowerFailure(disk *vfs.MemFS) *vfs.MemFS {
	return disk.CrashClone(vfs.CrashCloneCfg{RNG: rand.New(rand.NewPCG(1, 2))})
}

func TestQuickTakeOverReadsNoOldSegment(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		s := open(t, onDisk(disk, network.NewPipes()))
		if _, err := s.broker.Metadata().AutoCreate(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		for range 20 {
			produce(t, s, "t", strings.Repeat("x", 900<<10))
		}
		for shard := range record.Shard(2) {
			if err := s.replication.Group(shard).Compact(1); err != nil {
				t.Fatal(err)
			}
		}
		produce(t, s, "t", "last")
		closeNode(t, s)
		var reads atomic.Int64
		counted := errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileReadAt && op.Offset > 1<<20 && strings.HasSuffix(op.Path, "000000000001.segment") {
				reads.Add(1)
			}
			return nil
		}))
		if found := recoverAlone(t, counted, true); !found.Quick || reads.Load() > 0 {
			t.Errorf("%d reads of the first segment in %+v", reads.Load(), found)
		}
		closeNode(t, open(t, onDisk(counted, network.NewPipes())))
		if reads.Load() > 0 {
			t.Errorf("%d reads of the first segment at the next start", reads.Load())
		}
		if found := recoverAlone(t, counted, false); found.Quick || reads.Load() == 0 {
			t.Errorf("%d reads of the first segment in %+v", reads.Load(), found)
		}
	})
}

func TestTakeOverOfAnIncompleteDirectoryIsFull(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, older := newTrioWithSpare(t), vfs.NewMem()
		c.stopNode(3)
		clone(t, c.disks[3], older, DefaultData)
		c.start(3)
		c.ready()
		c.check()
		c.stop()
		clone(t, older, c.disks[3], DefaultData+"/log")
		if found := c.takeOver(3); found.Quick || len(found.Records) != 1 || found.Records[0].From != 10 {
			t.Errorf("the take-over has found %+v, want the loss of offset 10", found)
		}
		c.start(3)
		c.ready()
		c.check()
		wantNoStart(t, c.config(1), fenced)
	})
}

// The other nodes have deleted a slice while this one was away for longer than the tier's grace period.
func TestTakeOverWithAMissingSliceIsFull(t *testing.T) {
	data, cold := t.TempDir(), t.TempDir()
	runTiered(t, data, cold, nil, func(t *testing.T, _ *Server, client *kgo.Client) {
		storeCold(t, client, false, []*kgo.Record{{Topic: "t", Key: []byte("k")}})
	})
	config := RecoverConfig{Data: data, Tier: Tier{Store: blob.Directory(cold)}, TakeOver: &TakeOver{}}
	if found, err := Recover(config); err != nil || !found.Quick {
		t.Fatalf("with all slices: %+v, %v", found, err)
	}
	objects, _ := filepath.Glob(filepath.Join(cold, "shard-*/*/*"))
	noError(t, os.Remove(objects[0]))
	if found, err := Recover(config); err != nil || found.Quick {
		t.Errorf("without a slice: %+v, %v", found, err)
	}
}

// The snapshot ends with the entry that begins a term, which the index does not count, and the Raft log begins after it.
func TestRecoverAppliesEntriesAfterAnIdleSnapshot(t *testing.T) {
	eachCase(t, map[string]bool{"quick": true, "full": false}, func(t *testing.T, takeOver bool) {
		disk := vfs.NewCrashableMem()
		config := onDisk(crashdisk.Disk{MemFS: disk}, network.NewPipes())
		s := open(t, config)
		if _, err := s.broker.Metadata().AutoCreate(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		produce(t, s, "t", "before")
		closeNode(t, s)
		s = open(t, config)
		defer closeNode(t, s)
		time.Sleep(time.Second)
		if err := s.replication.Group(1).Compact(1); err != nil {
			t.Fatal(err)
		}
		produce(t, s, "t", "after")
		left := afterPowerFailure(disk)
		recoverAlone(t, left, takeOver)
		if got := extendAndRebuild(t, left, 1); !slices.Equal(got, []string{"0=before", "1=after"}) {
			t.Errorf("the records are %v", got)
		}
	})
}

func TestRecoverDuringTheInstallationOfASnapshot(t *testing.T) {
	var images []*vfs.MemFS // of node 3, before it completes a snapshot or flushes its index
	var want []string
	bubble.Test(t, func(t *testing.T) {
		c := newTrio(t)
		defer c.stop()
		c.stopNode(3)
		for i := range 10 {
			produce(t, c.leading(), "t", fmt.Sprint("late-", i))
		}
		want = values(t, c.leading(), "t")
		time.Sleep(5 * time.Minute) // The leader stops keeping entries for the absent node.
		for _, s := range c.nodes {
			if err := s.replication.Group(1).Compact(1); err != nil {
				t.Fatal(err)
			}
		}
		disk := vfs.NewCrashableMem()
		clone(t, c.disks[3], disk, DefaultData)
		var mu sync.Mutex // guards images
		c.disks[3] = errorfs.Wrap(crashdisk.Disk{MemFS: disk}, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpRename && strings.Contains(op.Path, "shard-001") || op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") {
				mu.Lock()
				defer mu.Unlock()
				images = append(images, disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 2))}))
			}
			return nil
		}))
		c.start(3)
		c.ready()
		time.Sleep(5 * time.Second)
	})
	withLeftovers := 0
	for i, image := range images {
		for _, takeOver := range []bool{true, false} {
			bubble.Test(t, func(t *testing.T) {
				disk := afterPowerFailure(image)
				if found := recoverAlone(t, disk, takeOver); len(found.Leftovers[1]) > 0 {
					withLeftovers++
				}
				if got := extendAndRebuild(t, disk, 3); len(got) < 10 || !slices.Equal(got, want[:len(got)]) {
					t.Errorf("image %d has %v, want at least ten of %v", i, got, want)
				}
			})
		}
	}
	if withLeftovers == 0 {
		t.Errorf("none of %d images has fetched entries without their snapshot", len(images))
	}
}
