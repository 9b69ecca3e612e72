package framework_test

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

// A single node that is recovered from an old copy keeps its cluster ID, and looks as if it had lost nothing.
func TestTokensAndStatesOfALostHistory(t *testing.T) {
	disk, saved := vfs.NewMem(), vfs.NewMem()
	cluster := testcluster.Embedded(t, 1, func(c *server.Config) { c.Storage = disk })
	with := func(name, data string, use func(*testing.T, *web.Client)) {
		t.Run(name, func(t *testing.T) {
			caller := web.NewClient(serveComponent(t, jars("jars"), cluster, "--data", data), nil)
			defer caller.Close()
			use(t, caller)
		})
	}
	var kept, lost string
	keptState, lostState := t.TempDir(), t.TempDir()
	with("before the copy", keptState, func(t *testing.T, caller *web.Client) {
		kept = wantResponse(t, caller, fillJar("a", "1", `{"Beans":1}`), 200, "")
	})
	cluster.StopAll()
	if _, err := vfs.Clone(disk, saved, "data", "data"); err != nil {
		t.Fatal(err)
	}
	cluster.StartAll()
	with("after the copy", lostState, func(t *testing.T, caller *web.Client) {
		lost = wantResponse(t, caller, fillJar("a", "2", `{"Beans":2}`), 200, "")
	})
	cluster.StopAll()
	disk = saved
	if _, err := server.Recover(server.RecoverConfig{Data: "data", Storage: disk, Accept: true}); err != nil {
		t.Fatal(err)
	}
	cluster.StartAll()
	with("after the recovery", keptState, func(t *testing.T, caller *web.Client) {
		fresh := wantResponse(t, caller, fillJar("a", "3", `{"Beans":4}`), 200, "")
		wantResponse(t, caller, readJar("a", fresh), 200, `{"Beans":5}`)
		wantResponse(t, caller, readJar("a", kept), 200, `{"Beans":5}`)
		wantResponse(t, caller, readJar("a", lost), 410, "restored or recovered")
	})
	if !t.Failed() { // Otherwise the program would serve for ever.
		line := fmt.Sprintf("--brokers %s --http %s --listen 127.0.0.1:0 --log-level error --data %s", cluster.Kafka(1), cluster.HTTP(1), lostState)
		wantRun(t, "jars", line, 1, "restored or recovered")
	}
}
