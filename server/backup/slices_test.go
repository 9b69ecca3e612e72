package backup_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/backup"
)

// A coldStore is a tier whose downloads fail on request. The probes of an upload still work.
type coldStore struct {
	brokenStore

	hangs, flips atomic.Bool
}

func newColdStore(t *testing.T) *coldStore {
	t.Helper()
	return &coldStore{Store: blob.Directory(t.TempDir())}
}

func (s *coldStore) GetRange(ctx context.Context, key string, offset int64, buffer []byte) error {
	if s.hangs.Load() && len(buffer) > 1 {
		<-ctx.Done()
		return ctx.Err()
	}
	err := s.Store.GetRange(ctx, key, offset, buffer)
	if s.flips.Load() {
		buffer[0] ^= 1
	}
	return err
}

func (s *coldStore) settings() server.Tier {
	return server.Tier{Store: s, Grace: -1, SliceBytes: 1, MarkInterval: 5 * time.Second}
}

func (s *coldStore) use(config *server.Config) { config.Tier = s.settings() }

// startTiered starts a cluster whose topics events and logs move every record to the tier.
func startTiered(t *testing.T, nodes int, adjust ...func(*server.Config)) (*cluster, *coldStore) {
	t.Helper()
	c, cold := &cluster{t: t, store: &brokenStore{Store: blob.Directory(t.TempDir())}}, newColdStore(t)
	c.connect(nodes, append(adjust, c.backUp, cold.use)...)
	time.Sleep(lossLimit)
	events := client.EventStoreTopic("events", 2)
	events.Configs["remote.storage.enable"], events.Configs["local.retention.ms"] = "true", "0"
	c.check(c.client.CreateTopics(t.Context(), events))
	c.createTopic("logs", "remote.storage.enable=true", "local.retention.ms=0")
	c.append("person", "secret")
	c.append("person", "kept")
	c.produceLines(3)
	return c, cold
}

func (c *cluster) produceLines(n int) {
	c.t.Helper()
	kafka := c.kafka()
	for range n {
		c.check(kafka.ProduceSync(c.t.Context(), &kgo.Record{Topic: "logs", Value: []byte("log line")}).FirstErr())
	}
	time.Sleep(lossLimit)
}

// holding returns the keys of the objects below a directory that contain a text.
func (c *cluster) holding(store *brokenStore, dir, text string) []string {
	c.t.Helper()
	return slices.DeleteFunc((&cluster{t: c.t, store: store}).keys(dir), func(key string) bool {
		data, _ := store.Get(c.t.Context(), key, nil) // It may just have been deleted.
		return !bytes.Contains(data, []byte(text))
	})
}

func (c *cluster) restoreInto(disk vfs.FS, to server.Tier, chain string, at time.Time) error {
	from, err := backup.OpenChain(c.t.Context(), c.store.Store, chain, at)
	if err == nil {
		_, err = server.Restore(c.t.Context(), from, server.RestoreConfig{Data: "data", Storage: disk, Tier: to})
	}
	return err
}

// wantTiered restores a point to a new tier, and checks its events, its lines, and how many of those are local.
func (c *cluster) wantTiered(chain string, at time.Time, events string, lines, local int) {
	c.t.Helper()
	disk, cold := vfs.NewMem(), newColdStore(c.t)
	c.check(c.restoreInto(disk, cold.settings(), chain, at))
	if got := bytes.Count(slices.Concat(slices.Collect(maps.Values(c.segments(disk)))...), []byte("log line")); got != local {
		c.t.Errorf("%d lines are on the disk, want %d", got, local)
	}
	if keys := c.holding(&cold.brokenStore, "", "data of secret"); len(keys) != strings.Count(events, "secret") {
		c.t.Errorf("with the events %q, the secret is in %v", events, keys)
	}
	c.wantServed(disk, cold, events, lines)
}

func (c *cluster) wantServed(disk vfs.FS, cold *coldStore, events string, lines int) {
	c.t.Helper()
	restored := &cluster{t: c.t}
	restored.connect(1, cold.use, func(config *server.Config) { config.Storage = disk })
	defer restored.StopAll()
	restored.append("person", "new")
	restored.want("person", events+" new")
	if got := len(restored.read("logs", int64(lines-1))); got != lines {
		c.t.Errorf("read %d of %d lines", got, lines)
	}
}

func (c *cluster) problems() string {
	c.t.Helper()
	result, err := backup.Verify(c.t.Context(), c.store, func(_, _ int64) {})
	c.check(err)
	return strings.Join(result.Problems, "\n")
}

func TestSlicesRestoreWithoutTheTier(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := startTiered(t, 1)
		at := time.Now()
		time.Sleep(time.Second)
		single := c.createBackup()
		c.wantTiered("", at, "secret kept", 3, 0)
		c.erase("person", 1)
		c.produceLines(1)
		c.StopAll()
		if problems := c.problems(); problems != "" {
			t.Error(problems)
		}
		c.wantTiered("", at, "kept", 3, 0)
		c.wantTiered("", time.Time{}, "kept", 4, 0)
		if old := c.holding(c.store, c.chains()[0].Name+"/points/", "STELABAK\x01"); len(old) == 0 || len(c.holding(c.store, single+"/points/", "STELABAK\x02")) != 1 {
			t.Errorf("the points of format 1 are %v", old)
		}
		c.deleteChain("slices")
		c.wantTiered(single, time.Time{}, "kept", 3, 0)
	})
}

func TestVerifyChainReadsSharedSlices(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := startTiered(t, 1)
		shared, single := c.chains()[0].Name, c.createBackup()
		c.StopAll()
		want := func(chain string, problems int) {
			t.Helper()
			result, err := backup.VerifyChain(t.Context(), c.store, chain, func(_, _ int64) {})
			if c.check(err); result.Chains != 1 || len(result.Problems) != problems {
				t.Errorf("chain %s: %+v, want %d problems", chain, result, problems)
			}
		}
		want(shared, 0)
		for _, key := range c.keys("slices/") {
			if strings.Contains(key, "shard-") {
				c.check(c.store.Delete(t.Context(), key))
				break
			}
		}
		want(shared, 1)
		want(single, 0)
	})
}

func TestSlicesExpireWithTheirLastChain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := startTiered(t, 1, shortRetention)
		var copies atomic.Int32
		count := func(key string, _ int) (time.Duration, error) {
			if strings.HasPrefix(key, "slices/shard-") {
				copies.Add(1)
			}
			return 0, nil
		}
		c.store.beforePut.Store(&count)
		time.Sleep(5 * time.Minute)
		c.erase("person", 1)
		time.Sleep(lossLimit)
		c.wantTiered("", time.Time{}, "kept", 3, 0) // The second chain's snapshot names the replaced slice.
		time.Sleep(11 * time.Minute)
		if keys := c.holding(c.store, "", "data of secret"); len(keys) > 0 || copies.Load() != 2 { // the redacted slice, and that of the erasure's event
			t.Errorf("after %d more copies, the secret is in %v", copies.Load(), keys)
		}
		c.wantTiered("", time.Time{}, "kept", 3, 0)
	})
}

func TestSlicesThatCannotBeReadDoNotStopThePoints(t *testing.T) {
	eachInBubble(t, map[string]bool{"outage": true, "damage": false}, func(t *testing.T, hangs bool) {
		c, cold := startTiered(t, 1)
		cold.hangs.Store(hangs)
		cold.flips.Store(!hangs)
		c.append("person", "late")
		c.produceLines(2)
		if health := c.health(); !strings.Contains(health, "the backup lacks slices") {
			t.Errorf("the health is %s", health)
		}
		c.wantTiered("", time.Time{}, "secret kept late", 5, 2)
		c.StopAll()
		cold.hangs.Store(false)
		cold.flips.Store(false)
		c.StartAll()
		time.Sleep(lossLimit)
		c.wantTiered("", time.Time{}, "secret kept late", 5, 0)
	})
}

func TestSlicesThatAreDeletedBeforeTheirCopy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := startTiered(t, 3)
		c.store.down.Store(true)
		c.append("person", "brief")
		c.append("person", "last")
		c.produceLines(1)
		c.erase("person", 3)
		c.store.down.Store(false)
		time.Sleep(lossLimit)
		c.StopAll()
		c.wantTiered("", time.Time{}, "last", 4, 0)
		if problems := c.problems(); problems != "" {
			t.Error(problems)
		}
	})
}

func TestSlicesWithDamagedCopies(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := startTiered(t, 1)
		c.StopAll()
		key := c.holding(c.store, "slices/", "log line")[2]
		object, err := c.store.Get(t.Context(), key, nil)
		c.check(err)
		for _, damaged := range [][]byte{bytes.ReplaceAll(object, []byte("log"), []byte("fog")), nil} {
			if c.check(c.store.Delete(t.Context(), key)); damaged != nil {
				c.check(c.store.Put(t.Context(), key, damaged))
			}
			cold := newColdStore(t)
			err := c.restoreInto(vfs.NewMem(), cold.settings(), "", time.Time{})
			if left := c.holding(&cold.brokenStore, "", ""); !errors.Is(err, backup.ErrDamaged) || len(left) > 0 || !strings.Contains(c.problems(), key) {
				t.Errorf("the restore left %v: %v; verify found %s", left, err, c.problems())
			}
		}
		c.StartAll()
		if time.Sleep(time.Minute); c.problems() != "" {
			t.Errorf("not repaired: %s", c.problems())
		}
	})
}

func TestSlicesNeedAnUnusedTierAndResume(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, original := startTiered(t, 1)
		c.StopAll()
		disk, cold := vfs.NewMem(), newColdStore(t)
		for want, to := range map[string]server.Tier{
			"with --tier": {}, "already holds": original.settings(), "data directory": {Location: "data/tier"},
			"backup overlap": {Location: fmt.Sprint(c.store.Store, "/tier")},
		} {
			if err := c.restoreInto(disk, to, "", time.Time{}); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %s", err, want)
			}
		}
		var puts atomic.Int32
		failOnce := func(key string, _ int) (time.Duration, error) {
			if strings.HasPrefix(key, "shard-") && puts.Add(1) == 3 {
				return 0, errors.New("the tier is down")
			}
			return 0, nil
		}
		cold.beforePut.Store(&failOnce)
		if c.restoreInto(disk, cold.settings(), "", time.Time{}) == nil || c.restoreInto(vfs.NewMem(), cold.settings(), "", time.Time{}) == nil {
			t.Fatal("the restore was not interrupted, or another one took its tier")
		}
		if c.check(c.restoreInto(disk, cold.settings(), "", time.Time{})); puts.Load() != 6 {
			t.Errorf("%d uploads for 5 slices and one failure", puts.Load())
		}
		c.wantServed(disk, cold, "secret kept", 3)
	})
}

func TestSlicesOfASnapshotAreAwaited(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, cold := startTiered(t, 1)
		c.check(cold.Delete(t.Context(), c.holding(&cold.brokenStore, "", "log line")[0]))
		_, _, err := backup.StoreArchive(t.Context(), c.store, strings.NewReader(c.get("/v1/backup")), func(int64) {})
		if !strings.Contains(fmt.Sprint(err), "lacks offsets 0 to 0 of topic logs") {
			t.Errorf("with a lost slice: %v", err)
		}
		c.trim("logs", 1)
		c.check(c.restoreInto(vfs.NewMem(), newColdStore(t).settings(), c.createBackup(), time.Time{}))
	})
}

func TestRestoreWithoutSlicesLeavesTheOriginalsTier(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		original, cold := newColdStore(t), newColdStore(t)
		c := start(t, 1, original.use)
		time.Sleep(lossLimit)
		c.createTopic("logs", "remote.storage.enable=true", "local.retention.ms=0")
		time.Sleep(lossLimit)
		c.restore(time.Time{}, cold.use).produceLines(1)
		old, now := c.holding(&original.brokenStore, "owners/", ""), c.holding(&cold.brokenStore, "owners/", "")
		if len(old) != 1 || slices.Equal(old, now) || len(c.holding(&cold.brokenStore, "", "log line")) != 1 {
			t.Errorf("the owners are %v and %v", old, now)
		}
	})
}

func TestSlicesAreRepairedOffline(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, cold := startTiered(t, 1)
		c.StopAll()
		keys := c.holding(c.store, "slices/", "data of")
		c.check(errors.Join(c.store.Delete(t.Context(), keys[0]), c.store.Put(t.Context(), keys[1], []byte("damage"))))
		found, err := backup.Verify(t.Context(), c.store, func(_, _ int64) {})
		c.check(err)
		if n, err := found.RepairCopies(t.Context(), c.store, cold); n != 2 || err != nil || len(found.Problems) > 0 {
			t.Errorf("repaired %d and left %v: %v", n, found.Problems, err)
		}
		c.wantTiered("", time.Time{}, "secret kept", 3, 0)
	})
}

func TestSlicesOfAMovedChainStay(t *testing.T) {
	eachInBubble(t, map[string]bool{"at rest": false, "during an upload": true}, func(t *testing.T, leavesHead bool) {
		c, _ := startTiered(t, 1, shortRetention)
		name := c.chains()[0].Name
		c.trim("logs", 3)
		head, err := c.store.Get(t.Context(), name+"/chain", nil)
		c.check(errors.Join(err, os.Rename(fmt.Sprint(c.store.Store, "/", name), filepath.Join(t.TempDir(), name))))
		if leavesHead {
			c.check(c.store.Put(t.Context(), name+"/chain", head))
		}
		time.Sleep(12 * time.Minute)
		for _, want := range []int{3, 0} {
			keys, health := c.holding(c.store, "slices/", "log line"), c.health()
			if len(keys) != want || strings.Contains(health, "stela backup forget "+name) != (want > 0) {
				t.Fatalf("got %v, want %d copies; the health is %s", keys, want, health)
			}
			if want > 0 {
				c.wantResponse(http.MethodDelete, "/v1/backup/chains/"+name, `"deleted":false`)
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestSlicesExpireAfterTheLossOfAList(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := startTiered(t, 1, shortRetention)
		chain, list, _ := strings.Cut(filepath.Base(c.keys("slices/chains/")[0]), "_")
		c.check(c.store.Delete(t.Context(), chain+"/slice-lists/"+list))
		c.trim("logs", 3)
		time.Sleep(12 * time.Minute)
		if keys, health := c.holding(c.store, "slices/", "log line"), c.health(); len(keys) > 0 || strings.Contains(health, "moved") {
			t.Errorf("%v are left; the health is %s", keys, health)
		}
	})
}
