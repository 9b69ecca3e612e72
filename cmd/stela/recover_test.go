package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/cmd/internal/localcluster"
	"github.com/stela-db/stela/tests/testcluster"
)

// fill writes count records to a topic, one by one.
func (c *testCluster) fill(cl *kgo.Client, topic string, count int) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), testTimeout)
	defer cancel()
	for i := range count {
		if err := cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: fmt.Append(nil, i)}).FirstErr(); err != nil {
			c.t.Fatal(err)
		}
	}
}

// TestRecoverNode removes the log of a single node. The node refuses to start until the loss is accepted.
func TestRecoverNode(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1)
	c.StartAll()
	c.createTopic("t", 1, nil)
	c.fill(c.client(), "t", 20)
	c.Stop(1)
	if err := os.RemoveAll(filepath.Join(c.Directory(1), "log")); err != nil {
		t.Fatal(err)
	}
	checkCommandFails(t, c.Arguments(1), c.Directory(1), "the whole log", "stela recover")
	for _, args := range [][]string{{}, {"--accept-loss"}} {
		out := mustStela(t, "", append([]string{"recover", "--data", c.Directory(1)}, args...)...)
		if !strings.Contains(out, "LOST RECORDS") || !strings.Contains(out, "20") {
			t.Errorf("recover %v says %s", args, out)
		}
		t.Log(out)
	}
	c.StartAll()
	if out := mustStela(t, "", "topic", "describe", "t", "-b", c.Brokers()[0]); !strings.Contains(out, "20") {
		t.Errorf("the topic is %s", out)
	}
	c.fill(c.client(), "t", 1)
	checkCommandFails(t, []string{"recover", "--data", c.Directory(1)}, "in use by another process", "stop the other process")
	checkCommandFails(t, []string{"recover", "--data", t.TempDir()}, "no identity")
}

// TestLostLogWhileOneIsDown removes the log of one node while another is down that may be the only one with all records. The
// cluster waits for it, names it, and then repairs itself.
func TestLostLogWhileOneIsDown(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.StartAll()
	c.createTopic("t", 1, nil)
	cl := c.client()
	c.fill(cl, "t", 20)
	leader := c.leader(cl, "t", 0)
	lost, late := leader%3+1, (leader+1)%3+1
	c.Kill(late)
	c.fill(cl, "t", 20) // on the leader and the node that will lose its log
	c.Kill(leader)
	c.Kill(lost)
	if err := os.RemoveAll(filepath.Join(c.Directory(lost), "log")); err != nil {
		t.Fatal(err)
	}
	c.Start(lost)
	c.Start(late)
	want := fmt.Sprintf("node %d is needed and does not answer", leader)
	testcluster.Eventually(t, "the node that is needed", func(ctx context.Context) error {
		if err := localcluster.Readiness(ctx, c.HTTP(late), c.Security); err == nil || !strings.Contains(err.Error(), want) {
			return fmt.Errorf("node %d says %w, not %q", late, err, want)
		}
		return nil
	})
	out, problems, _ := stela(t, "", "cluster", "status", "-b", c.Kafka(late), "--http", c.HTTP(late))
	if !strings.Contains(out, want) {
		t.Errorf("the status is %s%s", out, problems)
	}
	c.Start(leader)
	c.AwaitReady()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	consumer := c.client(kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	for read := 0; read < 40; {
		fetches := consumer.PollFetches(ctx)
		if ctx.Err() != nil {
			t.Fatalf("%d of 40 records are there", read)
		}
		read += fetches.NumRecords()
	}
	testcluster.Eventually(t, "nothing set aside", func(context.Context) error {
		left, err := filepath.Glob(filepath.Join(c.Directory(lost), "*", "former-*"))
		if err == nil && len(left) > 0 {
			err = fmt.Errorf("%v", left)
		}
		return err
	})
}
