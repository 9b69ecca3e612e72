package backup_test

import (
	"errors"
	"fmt"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server/backup"
)

func TestRestoreOfAnEarlierTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := start(t, 3)
		c.append("s", "1")
		c.append("person", "secret")
		c.append("person", "kept")
		time.Sleep(lossLimit)
		at := time.Now()
		c.append("s", "2")
		c.erase("person", 1)
		time.Sleep(lossLimit)
		c.StopAll()
		restored := c.restore(at)
		restored.want("person", "kept")
		restored.append("s", "new")
		restored.want("s", "1 new")
	})
}

// keys returns the keys of all objects below a directory.
func (c *cluster) keys(dir string) (keys []string) {
	entries, err := c.store.List(c.t.Context(), dir)
	c.check(err)
	for _, e := range entries {
		if strings.HasSuffix(e.Name, "/") {
			keys = append(keys, c.keys(dir+e.Name)...)
		} else {
			keys = append(keys, dir+e.Name)
		}
	}
	return keys
}

// wantNamed checks that verification and a restore name an object, and that the restore leaves nothing behind.
func (c *cluster) wantNamed(name string) {
	c.t.Helper()
	result, err := backup.Verify(c.t.Context(), c.store, func(_, _ int64) {})
	if err != nil || !strings.Contains(fmt.Sprint(result.Problems), name) {
		c.t.Errorf("verify without %s: %+v, %v", name, result, err)
	}
	disk, err := c.tryRestore(time.Time{})
	if left, _ := disk.List("data"); !errors.Is(err, backup.ErrDamaged) || !strings.Contains(err.Error(), name) || len(left) > 0 {
		c.t.Errorf("restore without %s: %v, and it left %v", name, err, left)
	}
}

func TestDamagedAndMissingObjectsAreNamed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := start(t, 1)
		for i := range 2 {
			c.append("s", fmt.Sprint(i))
			time.Sleep(lossLimit)
		}
		c.StopAll()
		ctx, tried := t.Context(), 0
		for _, key := range c.keys("") {
			if !strings.Contains(key, "/shard-") {
				continue
			}
			tried++
			object, err := c.store.Get(ctx, key, nil)
			c.check(err)
			object[len(object)/2] ^= 1
			c.check(c.store.Put(ctx, key, object))
			c.wantNamed(key)
			c.check(c.store.Delete(ctx, key))
			first, _, _ := strings.Cut(path.Base(key), "-") // The rest of a missing object's name may be unknown.
			c.wantNamed(path.Dir(key) + "/" + first)
			object[len(object)/2] ^= 1
			c.check(c.store.Put(ctx, key, object))
		}
		if tried < 5 {
			t.Errorf("only %d objects among %v", tried, c.keys(""))
		}
		c.restore(time.Time{}).want("s", "0 1")
		chain := c.chains()[0]
		newest := chain.Name + "/points/" + chain.Points[len(chain.Points)-1].Format("20060102T150405.000Z")
		c.check(c.store.Delete(ctx, newest))
		c.wantNamed(newest)
	})
}
