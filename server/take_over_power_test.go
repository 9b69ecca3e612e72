package server

import (
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/internal/testkit/crashdisk"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/backup"
)

// imagesDuring runs a command on a disk, and returns what a power failure would leave before each sync, and at the end.
func imagesDuring(disk *vfs.MemFS, command func(vfs.FS)) (images []*vfs.MemFS) {
	var mu sync.Mutex // guards images
	command(errorfs.Wrap(crashdisk.Disk{MemFS: disk}, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData {
			mu.Lock()
			defer mu.Unlock()
			images = append(images, disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rand.New(rand.NewPCG(1, uint64(len(images))))}))
		}
		return nil
	})))
	return append(images, afterPowerFailure(disk))
}

// wantNoUncheckedFence starts node 3 with each image that would fence the other nodes, while those have a leader.
func (tr *trio) wantNoUncheckedFence(images []*vfs.MemFS) {
	t := tr.t
	t.Helper()
	for i, image := range images {
		config := tr.config(3)
		config.Storage, config.Peers, config.Cluster, config.Backup = afterPowerFailure(image), nil, "n3:1", Backup{}
		if known, err := replication.ReadRegistry(config.Storage, DefaultData); err != nil || len(known.Superseded) == 0 {
			continue
		}
		if s, err := New(config); err == nil {
			closeNode(t, s)
			t.Fatalf("the node starts with image %d of %d", i, len(images))
		}
	}
	tr.wantRunning()
}

func TestPowerFailureDuringATakeOver(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, disk := newTrioWithSpare(t), vfs.NewCrashableMem()
		want := values(t, c.leading(), "t")
		c.stopNode(3)
		c.isolate("n3", 1, 2)
		clone(t, c.disks[3], disk, DefaultData)
		disk = disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 2))})
		images := imagesDuring(disk, func(fs vfs.FS) {
			c.disks[3] = fs
			c.takeOver(3)
		})
		c.pipes.UnblockAll()
		time.Sleep(10 * time.Second)
		c.wantNoUncheckedFence(images)

		c.stop()
		for i, image := range images {
			c.disks[3] = image
			if found := c.takeOver(3); len(found.Superseded) == 0 || len(found.Records) > 0 {
				t.Fatalf("after image %d, the repeated take-over has found %+v", i, found)
			}
			if got := extendAndRebuild(t, image, 3); !slices.Equal(got, want) {
				t.Fatalf("image %d has %v, want %v", i, got, want)
			}
		}
	})
}

func TestPowerFailureDuringARestoreThatTakesOver(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, store := newTrioWithSpare(t), blob.Directory(t.TempDir())
		c.stop()
		c.also(func(config *Config) { config.Backup = Backup{Location: "bucket", Store: store} })
		c.start(1)
		c.start(2)
		c.ready()
		time.Sleep(time.Minute)
		from, err := backup.Open(t.Context(), store, time.Time{})
		noError(t, err)
		c.isolate("n3", 1, 2)
		images := imagesDuring(vfs.NewCrashableMem(), func(fs vfs.FS) {
			_, err := Restore(t.Context(), from, RestoreConfig{Data: DefaultData, Node: 3, Storage: fs, TakeOver: c.takeOverAt("n3")})
			noError(t, err)
		})
		c.pipes.UnblockAll()
		c.wantNoUncheckedFence(images)
	})
}
