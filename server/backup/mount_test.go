package backup_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

// wantResponse sends a request to node 1.
func (c *cluster) wantResponse(method, path, want string) {
	c.t.Helper()
	web, _ := c.ClientConfig().HTTPClient()
	defer web.CloseIdleConnections()
	request, err := http.NewRequestWithContext(c.t.Context(), method, "http://"+c.HTTP(1)+path, http.NoBody)
	c.check(err)
	response, err := web.Do(request)
	c.check(err)
	defer response.Body.Close()
	if body, err := io.ReadAll(response.Body); !strings.Contains(string(body), want) {
		c.t.Fatalf("%s %s: got %s, want %q: %v", method, path, body, want, err)
	}
}

func TestEmptyMountPointGetsNoBackup(t *testing.T) {
	type fault struct {
		nodes    int
		restarts bool
	}
	eachInBubble(t, map[string]fault{
		"one of three boots": {3, true}, "the uploader loses it": {3, false}, "a single node boots": {1, true},
	}, func(t *testing.T, f fault) {
		root, share, empty := t.TempDir(), t.TempDir(), t.TempDir()
		c := &cluster{t: t, store: &brokenStore{Store: blob.Directory(share)}}
		c.check(os.Symlink(share, root+"/mount"))
		c.connect(f.nodes, func(config *server.Config) {
			if config.Backup = (server.Backup{Location: "/mnt", Store: blob.Directory(share)}); config.Node == 1 {
				config.Backup.Store = blob.Directory(root + "/mount")
			}
			if f.nodes == 1 { // The other cases show that a node without a memory of its own learns from its peers.
				config.Storage, config.Data = testcluster.RealDisk(), root+"/data"
			}
		})
		c.check(c.client.CreateTopics(t.Context(), client.EventStoreTopic("events", 2)))
		time.Sleep(lossLimit)
		synctest.Wait()
		if c.check(errors.Join(os.Remove(root+"/mount"), os.Symlink(empty, root+"/mount"))); f.restarts {
			c.StopAll()
			c.StartAll()
		}
		c.append("s", "1")
		time.Sleep(lossLimit)
		c.wantHealth("Node 1 reports that the backup is not shared")
		if f.restarts {
			c.wantResponse(http.MethodGet, "/v1/cluster/health", "it has not found the backup")
		}
		var age float64
		_, sample, _ := strings.Cut(c.get("/metrics"), "\nstela_backup_age_seconds ")
		fmt.Sscan(sample, &age)
		if found, _ := os.ReadDir(empty); len(found) > 0 || age < 20 {
			t.Fatalf("the mount point has %v, and the backup's age is %v", found, age)
		}
		if f.nodes > 1 {
			c.wantResponse(http.MethodPut, "/v1/backup/adoption", "which node 1 lacks")
		} else {
			c.wantResponse(http.MethodPut, "/v1/backup/adoption", `"adopted":true`)
			c.store.Store = blob.Directory(empty)
			time.Sleep(lossLimit)
			c.wantHealth("healthy")
		}
		c.restore(time.Time{}).want("s", "1")
	})
}
