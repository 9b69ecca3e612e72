package backup_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/offline"
)

func TestSlicesInARecovery(t *testing.T) {
	eachInBubble(t, map[string]bool{"with the index": false, "without it": true}, func(t *testing.T, losesIndex bool) {
		c, _ := startTiered(t, 1)
		c.append("person", "last")
		c.produceLines(0)
		c.StopAll()
		disk, cold := vfs.NewMem(), newColdStore(t)
		c.check(c.restoreInto(disk, cold.settings(), "", time.Time{})) // Its log has none of the records.
		if losesIndex {
			c.check(disk.RemoveAll("data/index"))
		}
		config := server.RecoverConfig{Data: "data", Storage: disk, Accept: true}
		for _, config.Tier = range []server.Tier{{}, newColdStore(t).settings()} {
			if _, err := server.Recover(config); !strings.Contains(fmt.Sprint(err), "--tier") {
				t.Errorf("without the right tier: %v", err)
			}
		}
		if _, err := disk.Stat("data/recovering"); err == nil && !losesIndex {
			t.Error("a rejected recovery keeps the node from starting")
		}
		config.Tier, config.Accept = cold.settings(), false
		if found, err := server.Recover(config); err != nil || len(found.Records) > 0 {
			t.Fatalf("with all slices: %+v, %v", found, err)
		}
		for _, key := range append(c.holding(&cold.brokenStore, "", "data of kept"), c.holding(&cold.brokenStore, "", "log line")[2]) {
			c.check(cold.Delete(t.Context(), key))
		}
		config.Accept = true
		found, err := server.Recover(config)
		c.check(err)
		if lost := fmt.Sprint(found.Records); len(found.Records) != 2 || !strings.Contains(lost, " 1 2}") || !strings.Contains(lost, "{logs 0 2 3}") {
			t.Errorf("lost %s", lost)
		}
		c.wantServed(disk, cold, "secret last", 2)
	})
}

func TestSlicesStayAfterARecoveryUntilTheMarksAreDeleted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		c, cold := startTiered(t, 1, func(config *server.Config) { config.Storage = disk })
		c.StopAll()
		c.check(cold.Delete(t.Context(), c.holding(&cold.brokenStore, "", "data of secret")[0]))
		c.check(cold.Delete(t.Context(), c.holding(&cold.brokenStore, "", "log line")[2])) // The log still has this one.
		found, err := server.Recover(server.RecoverConfig{Data: "data", Storage: disk, Tier: cold.settings(), Accept: true})
		if c.check(err); len(found.Records) != 1 {
			t.Errorf("lost %v", found.Records)
		}
		c.connect(1, cold.use, func(config *server.Config) { config.Storage = disk })
		c.want("person", "kept")
		c.trim("logs", 2)
		for _, want := range []int{3, 1} {
			time.Sleep(time.Minute)
			if keys := c.holding(&cold.brokenStore, "", "log line"); len(keys) != want {
				t.Errorf("the tier has %v, want %d slices", keys, want)
			}
			(&cluster{t: t, store: &cold.brokenStore}).deleteChain("marks")
		}
	})
}

func TestSlicesAreReadOfflineFromTheBackup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := startTiered(t, 1)
		from, err := backup.Open(t.Context(), c.store, time.Time{})
		c.check(err)
		c.erase("person", 1)
		c.StopAll()
		disk, scratch := vfs.NewMem(), newColdStore(t)
		_, err = server.Restore(t.Context(), from, server.RestoreConfig{Data: "data", Storage: disk, Tier: scratch.settings(), BorrowSlices: true})
		c.check(err)
		read := func(cold blob.Store) (text string, err error) {
			r, err := offline.Open(offline.Config{FS: disk, Dir: "data", Tier: cold})
			c.check(err)
			_, ends, err := r.Bounds("events")
			for partition, end := range ends {
				err = errors.Join(err, r.Read(t.Context(), offline.OffsetRange{Topic: "events", Partition: int32(partition), To: end}, func(b record.Batch) error {
					text += string(b)
					return nil
				}))
			}
			return text, errors.Join(err, r.Close())
		}
		if _, err := read(nil); !strings.Contains(fmt.Sprint(err), "offsets 0 to 1 are not on the disk") {
			t.Errorf("without a tier: %v", err)
		}
		if text, err := read(from.Lend(scratch)); err != nil || !strings.Contains(text, "data of kept") || strings.Contains(text, "data of secret") {
			t.Errorf("read %q: %v", text, err)
		}
		if keys := c.holding(&scratch.brokenStore, "", "log line"); len(keys) > 0 {
			t.Errorf("the restore has copied %v", keys)
		}
	})
}

func TestSlicesThatAreLostJustAfterTheirRedaction(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		onDisk := func(config *server.Config) { config.Storage = disk }
		c, cold := startTiered(t, 1, onDisk)
		first := func() []string {
			return slices.DeleteFunc(c.holding(&cold.brokenStore, "", ""), func(key string) bool { return !strings.Contains(key, "/00000000000000000000-") })
		}
		before := first()
		// The erasure wakes the leader and the purger at the same instant. If the upload took no time,
		// the purger could already find its order, and clear the log before the node stops.
		slow := func(string, int) (time.Duration, error) { return 5 * time.Millisecond, nil }
		cold.beforePut.Store(&slow)
		_, err := c.client.Stream("events", "person").Erase(t.Context(), client.ExpectAny, 1)
		for c.check(err); slices.Equal(first(), before); {
			time.Sleep(10 * time.Millisecond)
		}
		c.StopAll()
		for _, key := range c.holding(&cold.brokenStore, "", "") {
			if strings.HasSuffix(key, ".events") {
				c.check(cold.Delete(t.Context(), key))
			}
		}
		found, err := server.Recover(server.RecoverConfig{Data: "data", Storage: disk, Tier: cold.settings(), Accept: true})
		if c.check(err); len(found.Records) > 0 {
			t.Fatalf("the log no longer has %v", found.Records)
		}
		(&cluster{t: t, store: &cold.brokenStore}).deleteChain("marks")
		c.connect(1, cold.use, onDisk)
		c.want("person", "kept")
		time.Sleep(3 * time.Minute)
		c.StopAll()
		c.wantErasedOn(disk, "secret")
		if keys := c.holding(&cold.brokenStore, "", "data of secret"); len(keys) > 0 {
			t.Errorf("the secret is in %v", keys)
		}
	})
}
