package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

const (
	smallDisk = 160 << 20
	largeDisk = 1 << 30
	// pausedFor is how long TestPausedProcess pauses a process, which is longer than --disk-hang.
	pausedFor = server.DefaultDiskHang + 20*time.Second
)

// ranInNamespace runs the test again in namespaces in which it may mount disks, unless it runs as root already.
func ranInNamespace(t *testing.T) bool {
	t.Helper()
	if os.Geteuid() == 0 || exec.Command("unshare", "--map-root-user", "--mount", "true").Run() != nil {
		return false
	}
	again := exec.CommandContext(t.Context(), "unshare", "--map-root-user", "--mount", os.Args[0], "-test.run=^"+t.Name()+"$")
	if out, err := again.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	return true
}

// mountDisks mounts a file system of the given size for each node. Without the permission to mount, it skips the test, except in CI.
func (c *testCluster) mountDisks(sizes ...int64) {
	c.t.Helper()
	for i, size := range sizes {
		folder := c.Directory(i + 1)
		if err := os.MkdirAll(folder, 0o755); err != nil {
			c.t.Fatal(err)
		}
		if err := syscall.Mount("tmpfs", folder, "tmpfs", 0, fmt.Sprintf("size=%d", size)); err != nil {
			if os.Getenv("CI") == "true" {
				c.t.Fatalf("mount a small disk: %v; allow user namespaces, or run this as root", err)
			}
			c.t.Skipf("NOT TESTED: full disks need a small file system to be mounted, as root: %v", err)
		}
		c.t.Cleanup(func() {
			c.Kill(i + 1)
			if err := syscall.Unmount(folder, syscall.MNT_DETACH); err != nil {
				c.t.Errorf("unmount %s: %v", folder, err)
			}
		})
	}
}

// fillDisks produces until records are refused because a disk is full, and returns how many were accepted.
func (c *testCluster) fillDisks(topic string) int {
	c.t.Helper()
	cl := c.client(kgo.DefaultProduceTopic(topic), kgo.RecordRetries(3), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(100))
	ctx, cancel := context.WithTimeout(c.t.Context(), testTimeout)
	defer cancel()
	value := make([]byte, 100_000)
	for taken := 0; ; {
		var records []*kgo.Record
		for range 10 {
			records = append(records, &kgo.Record{Value: value})
		}
		err := cl.ProduceSync(ctx, records...).FirstErr()
		c.CheckRunning()
		switch {
		case errors.Is(err, kerr.KafkaStorageError):
			c.t.Logf("%s: refused after %d records of 100 kB", topic, taken)
			return taken
		case err == nil:
			taken += 10
		case ctx.Err() != nil || !kerr.IsRetriable(err): // a change of leader on a busy machine may take longer than three attempts
			c.t.Fatalf("produce to %s after %d records: %v", topic, taken, err)
		}
	}
}

// TestFullDisks fills the disks of one, two and three nodes. No process ends, acknowledged records can be read, and records are
// accepted again after a topic is deleted, also if the nodes were restarted on full disks.
func TestFullDisks(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	if ranInNamespace(t) {
		return
	}
	for full, sizes := range map[string][]int64{
		"one":   {smallDisk, largeDisk, largeDisk},
		"two":   {largeDisk, smallDisk, smallDisk},
		"three": {smallDisk, smallDisk, smallDisk},
	} {
		t.Run(full, func(t *testing.T) {
			c := newTestCluster(t, 3, "--segment-bytes", "16MiB", "--retention-check", "1s")
			c.mountDisks(sizes...)
			c.StartAll()
			c.createTopic("kept", 1, nil)
			c.createTopic("big", 1, nil)
			cl := c.client(kgo.DefaultProduceTopic("kept"))
			produce := func(value string) {
				testcluster.Eventually(t, "a record is taken", func(ctx context.Context) error {
					return cl.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr()
				})
			}
			produce("before")
			if taken := c.fillDisks("big"); taken < 200 {
				t.Errorf("only %d records of 100 kB were taken", taken)
			}
			for node, size := range sizes { // another program uses the remaining space
				if size == smallDisk {
					c.exhaust(node + 1)
				}
			}
			if full == "three" {
				for node := 1; node <= 3; node++ {
					c.Kill(node)
				}
				c.startAllFull()
			}
			testcluster.Eventually(t, "deletion of the topic", func(ctx context.Context) error {
				_, err := kadm.NewClient(cl).DeleteTopic(ctx, "big")
				if errors.Is(err, kerr.UnknownTopicOrPartition) { // a previous attempt succeeded
					err = nil
				}
				return err
			})
			start := time.Now()
			produce("after")
			c.createTopic("again", 1, nil)
			value := make([]byte, 100_000)
			for range 500 { // more than fitted before
				testcluster.Eventually(t, "a large record is taken", func(ctx context.Context) error {
					return cl.ProduceSync(ctx, &kgo.Record{Topic: "again", Value: value}).FirstErr()
				})
			}
			t.Logf("as much as before is taken %v after the deletion", time.Since(start))
			c.CheckRunning()
			out := mustStela(t, "", "consume", "kept", "--from-beginning", "--exit", "--brokers", strings.Join(c.Brokers(), ","))
			if !strings.Contains(out, "before") || !strings.Contains(out, "after") {
				t.Errorf("consumed %q", out)
			}
		})
	}
}

// exhaust writes a file that uses all free space on a node's disk.
func (c *testCluster) exhaust(node int) {
	c.t.Helper()
	file, err := os.Create(filepath.Join(c.Directory(node), "of another program"))
	if err != nil {
		c.t.Fatal(err)
	}
	defer file.Close()
	block := make([]byte, 64<<10)
	for err == nil {
		_, err = file.Write(block)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		c.t.Fatal(err)
	}
}

// startAllFull starts all nodes and waits until they serve requests. Nodes with full disks do not become ready.
func (c *testCluster) startAllFull() {
	c.t.Helper()
	for node := 1; node <= c.Size; node++ {
		c.Start(node)
	}
	cl := c.client()
	c.leader(cl, "big", 0)
	c.CheckRunning()
}

// TestPausedProcess pauses the leader's process under load and resumes it. No process ends.
func TestPausedProcess(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	c := newTestCluster(t, 3)
	c.Flags = nil // test the defaults
	c.StartAll()
	c.createTopic("t", 1, nil)
	cl := c.client(kgo.DefaultProduceTopic("t"))
	paused := c.leader(cl, "t", 0)
	taken := 0
	produce := func(until time.Time) {
		for more := true; more; more = time.Now().Before(until) {
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout) // the client retries; sending a second record would break the count
			err := cl.ProduceSync(ctx, kgo.StringRecord(fmt.Sprint(taken))).FirstErr()
			cancel()
			if err != nil {
				t.Fatalf("record %d: %v", taken, err)
			}
			taken++
		}
	}
	produce(time.Now().Add(time.Second))
	c.Process(paused).Signal(syscall.SIGSTOP)
	produce(time.Now().Add(pausedFor))
	c.Process(paused).Signal(syscall.SIGCONT)
	c.AwaitReady()
	produce(time.Now().Add(server.DefaultDiskHang / 4)) // long enough for its watchdogs to check again
	c.CheckRunning()
	out := mustStela(t, "", "consume", "t", "--from-beginning", "--exit", "--brokers", strings.Join(c.Brokers(), ","))
	if n := strings.Count(out, "\n"); n != taken {
		t.Errorf("%d records were acknowledged, %d are there", taken, n)
	}
}
