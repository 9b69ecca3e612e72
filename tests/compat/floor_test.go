package compat

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

// Release 0.5.0 is too old to run beside this one.
const (
	tooOldRelease = "0cf3816c"
	tooOldLevel   = 7
	tooOldNodes   = "testdata/" + tooOldRelease + "-nodes3"
)

// TestUpgradeFromBelowTheFloor first tries to skip releases in a rolling upgrade, and goes back. It then upgrades
// all nodes together.
func TestUpgradeFromBelowTheFloor(t *testing.T) {
	if testing.Short() {
		t.Skip("needs git and the history; runs in `make soak`")
	}
	old := testprogram.Release(t, tooOldRelease)
	n := newNodes(t, 3)
	unpack(t, tooOldNodes+".tar.gz", n.Dir)
	n.startAll(old)
	checkJobs := n.leaveJobs() // The archive has records and groups, but no queue.

	n.Stop(1)
	n.Program = filepath.Join(built, "stela")
	n.Start(1)
	testcluster.Eventually(t, "node 1 refuses its peers", func(context.Context) error {
		said := n.Output(1).String()
		if testcluster.Exited(n.Process(1)) == nil || !strings.Contains(said, "upgrade all nodes to 0.8.0") {
			return fmt.Errorf("it has logged %s", said)
		}
		return nil
	})
	n.startAll(old)
	n.awaitLevel(tooOldLevel)
	n.StopAll()

	n.startAll(built)
	n.awaitLevel(int(server.FeatureLevel))
	checkJobs(n)
	must(t, "delete the queue", n.client().Queue("left").Delete(t.Context()))
	_, err := kadm.NewClient(n.franz()).DeleteTopics(t.Context(), "jobs", "dlq.left")
	must(t, "delete its topics", err)
	want, got := slices.DeleteFunc(readLines(t, tooOldNodes+".txt"), added.MatchString), slices.DeleteFunc(n.describe(), added.MatchString)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("old release (-), this release (+):\n%s", diff)
	}
}

// TestNoClientIsServedBelowTheFloor starts one node of three, which knows its topics but cannot raise the level.
func TestNoClientIsServedBelowTheFloor(t *testing.T) {
	n := newNodes(t, 3)
	unpack(t, tooOldNodes+".tar.gz", n.Dir)
	n.Start(1)
	n.Eventually("the stored level", func(context.Context) error {
		if level, err := n.level(1); level != tooOldLevel {
			return errors.Join(fmt.Errorf("it is %d", level), err)
		}
		return nil
	})
	for path, status := range map[string]string{"/health/live": "200", "/metrics": "200", "/health/ready": "503", "/v1/topics": "503"} {
		if got, err := n.ask(t.Context(), http.MethodGet, path, ""); !strings.HasPrefix(got, status) {
			t.Errorf("%s: %s, %v", path, got, err)
		}
	}
	kafka, err := kgo.NewClient(kgo.SeedBrokers(n.Kafka(1)), kgo.RequestRetries(0))
	must(t, "client", err)
	defer kafka.Close()
	if _, err := kafka.SeedBrokers()[0].Request(t.Context(), kmsg.NewPtrDescribeConfigsRequest()); err == nil {
		t.Error("a Kafka client gets a response")
	}

	n.Start(2) // A majority is enough.
	n.Eventually("topics", func(ctx context.Context) error {
		_, err := get(n.HTTP(1) + "/v1/topics")
		_, kafkaErr := kafka.SeedBrokers()[0].Request(ctx, kmsg.NewPtrDescribeConfigsRequest())
		return errors.Join(err, kafkaErr)
	})
}

// TestNewClusterOfTwoReleases lets each release form the cluster, which node 1 does.
func TestNewClusterOfTwoReleases(t *testing.T) {
	if testing.Short() {
		t.Skip("needs git and the history; runs in `make soak`")
	}
	old := testprogram.Previous(t)
	for _, programs := range [][]string{{old, built, built}, {built, old, old}} {
		n := newNodes(t, 3)
		for i, dir := range programs {
			n.Program = filepath.Join(dir, "stela")
			n.Start(i + 1)
		}
		n.AwaitReady()
		n.awaitLevel(oldLevel)
		n.leaveJobs()
		n.StopAll()
	}
}
