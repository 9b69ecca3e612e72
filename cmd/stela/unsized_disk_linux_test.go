package main

import (
	"strings"
	"testing"
)

func TestDiskWithoutASize(t *testing.T) {
	if testing.Short() {
		t.Skip("mounts a file system")
	}
	if ranInNamespace(t) {
		return
	}
	c := newTestCluster(t, 1, "--segment-bytes", "16MiB")
	c.mountDisks(0) // A tmpfs without a limit reports no size.
	c.StartAll()
	c.createTopic("t", 1, nil)
	s := shellAt(t, c.Cluster)
	s.expect(0, "kept\n", "produce t")
	c.Kill(1)
	c.StartAll()
	s.expect(0, "", "consume t --from-beginning --exit", "kept")
	if !strings.Contains(c.Output(1).String(), "file system reports no size") {
		t.Error("the node did not warn that it cannot watch its disk")
	}
}
