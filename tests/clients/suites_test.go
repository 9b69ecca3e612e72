package clients

import (
	"context"
	"errors"
	"flag"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/tests/testcluster"
)

// suites is set by `make clients`.
var suites = flag.Bool("suites", false, "also run the clients' own test suites, and tests in which nodes are killed or restarted: up to half an hour")

// longTest skips a test that only `make clients` runs.
func longTest(t *testing.T) {
	t.Helper()
	if !*suites {
		t.Skip("runs with -suites, see `make clients`")
	}
	ownCluster(t)
}

// ownCluster ends a test that starts nodes if only those of STELA_BROKERS are there.
func ownCluster(t *testing.T) {
	t.Helper()
	if binary == "" {
		missing(t, "stela", errors.New("STELA_BROKERS is set, and the test needs a cluster of its own"))
	}
}

// startNodes starts a cluster that the test may kill and restart.
func startNodes(t *testing.T) *testcluster.Cluster {
	t.Helper()
	ownCluster(t)
	c := testcluster.New(t, nodes)
	c.StartAll()
	return c
}

// restartInTurn ends one node after another and starts it again, with a pause before each, until
// the returned function is called. That function returns the number of restarts.
func restartInTurn(c *testcluster.Cluster, pause time.Duration, end func(node int)) (stop func() int) {
	ctx, cancel := context.WithCancel(context.Background())
	var restarts int
	var running sync.WaitGroup
	running.Go(func() {
		for ; ; restarts++ {
			select {
			case <-time.After(pause):
			case <-ctx.Done():
				return
			}
			end(restarts%nodes + 1)
			c.StartAll()
		}
	})
	return func() int { cancel(); running.Wait(); return restarts }
}

// franzShareTests must pass in every run of franz-go's suite. They skip themselves if the broker
// does not offer share groups, which would otherwise go unnoticed.
var franzShareTests = []string{"TestShareGroup", "TestShareGroupAckOnClose", "TestShareGroupETL", "TestShareGroupOffsetsAdmin"}

// TestFranzSuite runs the tests of franz-go's client package, first with an undisturbed cluster, then while a node is killed every 20 seconds.
func TestFranzSuite(t *testing.T) {
	longTest(t)
	const client = "github.com/twmb/franz-go/pkg/kgo"
	program := filepath.Join(t.TempDir(), "kgo.test")
	command(t, nil, "", "go", "test", "-c", "-o", program, client)
	folder := strings.TrimSpace(command(t, nil, "", "go", "list", "-f", "{{.Dir}}", client))
	run := func(t *testing.T, brokers, pattern string) {
		t.Helper()
		result := runSuite(pattern, func(pattern string, out io.Writer) error {
			cmd := exec.CommandContext(t.Context(), program, "-test.v", "-test.timeout=15m", "-test.run="+pattern)
			cmd.Dir = folder // for its test data
			cmd.Env = append(os.Environ(), "KGO_SEEDS="+brokers, "KGO_TEST_RF=3", "KGO_LOG_LEVEL=none", "KGO_TEST_RECORDS="+strconv.Itoa(*suiteRecords))
			cmd.Stdout, cmd.Stderr = out, out
			return cmd.Run()
		})
		t.Log(result)
		for _, name := range franzShareTests {
			if !slices.Contains(result.passed, name) {
				t.Errorf("%s did not pass", name)
			}
		}
		if result.err != nil || len(result.failed) > 0 {
			t.Errorf("%v, failed: %s\n%s", result.err, strings.Join(result.failed, ", "), strings.Join(result.problems, "\n"))
		}
	}
	t.Run("undisturbed", func(t *testing.T) {
		covers(t, "franz-go", "its own tests")
		run(t, brokers, *suiteTests)
	})
	// The suite does not expect a kill to interrupt a request. That is the likely cause of a failure
	// here if the nodes' logs show that a leader was elected promptly.
	t.Run("nodes killed", func(t *testing.T) {
		covers(t, "franz-go", "its own tests while nodes are killed")
		c := startNodes(t)
		stop := restartInTurn(c, 20*time.Second, c.Kill)
		run(t, bootstrap(c), *suiteTests)
		t.Logf("killed %d times", stop())
	})
	// The tests of share groups may finish between two kills of the run above, so they run again
	// with shorter pauses, until every node has been killed.
	t.Run("share groups with nodes killed", func(t *testing.T) {
		covers(t, "franz-go", "its own tests of share groups while nodes are killed")
		c := startNodes(t)
		var kills atomic.Int32
		stop := restartInTurn(c, 5*time.Second, func(node int) { c.Kill(node); kills.Add(1) })
		for kills.Load() < nodes && !t.Failed() {
			run(t, bootstrap(c), "^TestShareGroup")
		}
		t.Logf("killed %d times", stop())
	})
}

var (
	suiteRecords = flag.Int("suite-records", 500_000, "how many records the longest tests of franz-go's suite copy")
	suiteTests   = flag.String("suite-tests", "", "run only the tests of franz-go's suite that match this regular expression, which must include those of share groups")
)
