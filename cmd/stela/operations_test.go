package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stela-db/stela/tests/testcluster"
)

// Procedures from docs/operations.md and docs/backup.md that no other test covers.

// wantRecords checks the number of records that can be read from a topic.
func (c *testCluster) wantRecords(topic string, want int) {
	c.t.Helper()
	testcluster.Eventually(c.t, "read everything", func(context.Context) error { // the client may have to find a new leader
		out, problems, status := stela(c.t, "", "consume", topic, "--from-beginning", "--exit", "-b", strings.Join(c.Brokers(), ","))
		if got := strings.Count(out, "\n"); status != 0 || got != want {
			return fmt.Errorf("%d of %d records, status %d: %s", got, want, status, problems)
		}
		return nil
	})
}

// TestAddNodes turns a single node into a cluster of three, and then loses that node.
func TestAddNodes(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.Size = 1
	c.StartAll()
	c.createTopic("t", 2, nil)
	c.fill(c.client(), "t", 20)
	c.Stop(1)
	c.Size = 3
	c.StartAll()
	c.Kill(1)
	c.wantRecords("t", 20)
	c.fill(c.client(), "t", 1)
}

// TestRestoreBackup copies the directory of a stopped node, and restores it as a new cluster and as a single node.
func TestRestoreBackup(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.StartAll()
	c.createTopic("t", 2, nil)
	c.fill(c.client(), "t", 20)
	c.Stop(2)
	backup := t.TempDir()
	copyFolder(t, c.Directory(2), backup)
	c.Start(2)
	c.AwaitReady()
	c.fill(c.client(), "t", 5)
	for node := 1; node <= 3; node++ {
		c.Kill(node)
		if err := os.RemoveAll(c.Directory(node)); err != nil {
			t.Fatal(err)
		}
	}

	copyFolder(t, backup, c.Directory(2))
	if out := mustStela(t, "", "recover", "--data", c.Directory(2), "--accept-loss"); !strings.Contains(out, "repeat recent revocations") {
		t.Errorf("the report does not say that revoked access may return:\n%s", out)
	}
	c.StartAll()
	c.Kill(2)
	c.wantRecords("t", 20)
	c.fill(c.client(), "t", 1)

	alone := newTestCluster(t, 1, "--node", "2", "--data", backup)
	mustStela(t, "", "recover", "--data", backup, "--accept-loss")
	alone.StartAll()
	status := mustStela(t, "", "cluster", "status", "-b", alone.Brokers()[0])
	for _, other := range c.Brokers() {
		if strings.Contains(status, other) {
			t.Errorf("clients of the backup are told of %s, which is of the cluster that it came from:\n%s", other, status)
		}
	}
	alone.wantRecords("t", 20)
}

func copyFolder(t *testing.T, from, to string) {
	t.Helper()
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
}
