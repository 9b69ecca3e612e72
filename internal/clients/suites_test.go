package clients

import (
	"bytes"
	"context"
	"errors"
	"flag"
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

	"github.com/stela-db/stela/internal/testkit/testcluster"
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
	run := func(t *testing.T, brokers string, args ...string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), program, append([]string{"-test.v", "-test.timeout=15m", "-test.run=" + *suiteTests}, args...)...)
		cmd.Dir = folder // for its test data
		cmd.Env = append(os.Environ(), "KGO_SEEDS="+brokers, "KGO_TEST_RF=3", "KGO_LOG_LEVEL=none", "KGO_TEST_RECORDS="+strconv.Itoa(*suiteRecords))
		var out suiteOutput
		cmd.Stdout, cmd.Stderr = &out, &out
		err := cmd.Run()
		t.Logf("%d tests passed, %d failed", len(out.passed), len(out.failed))
		for _, name := range franzShareTests {
			if !slices.Contains(out.passed, name) {
				t.Errorf("%s did not pass", name)
			}
		}
		if err != nil || len(out.failed) > 0 {
			t.Errorf("%v, failed: %s\n%s", err, strings.Join(out.failed, ", "), strings.Join(out.problems, "\n"))
		}
	}
	t.Run("undisturbed", func(t *testing.T) {
		covers(t, "franz-go", "its own tests")
		run(t, brokers)
	})
	t.Run("nodes killed", func(t *testing.T) {
		covers(t, "franz-go", "its own tests while nodes are killed")
		c := startNodes(t)
		stop := restartInTurn(c, 20*time.Second, c.Kill)
		run(t, bootstrap(c))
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
			run(t, bootstrap(c), "-test.run=^TestShareGroup")
		}
		t.Logf("killed %d times", stop())
	})
}

var (
	suiteRecords = flag.Int("suite-records", 500_000, "how many records the longest tests of franz-go's suite copy")
	suiteTests   = flag.String("suite-tests", "", "run only the tests of franz-go's suite that match this regular expression, which must include those of share groups")
)

// A suiteOutput takes the output of `go test -v` and keeps what matters. A test that fails may print gigabytes.
type suiteOutput struct {
	passed   []string // the names of top-level tests
	failed   []string // the names of top-level tests
	problems []string // lines that tell why tests failed
	rest     []byte   // of an incomplete line
}

func (o *suiteOutput) Write(b []byte) (int, error) {
	o.rest = append(o.rest, b...)
	for {
		line, rest, complete := bytes.Cut(o.rest, []byte("\n"))
		if !complete {
			return len(b), nil
		}
		o.add(string(line[:min(len(line), 1000)]))
		o.rest = rest
	}
}

func (o *suiteOutput) add(line string) {
	const mostProblems = 200
	if result, passed := strings.CutPrefix(line, "--- PASS: "); passed {
		name, _, _ := strings.Cut(result, " ")
		o.passed = append(o.passed, name)
	} else if name, failed := strings.CutPrefix(line, "--- FAIL: "); failed {
		o.failed = append(o.failed, name)
	} else if (strings.Contains(line, "_test.go:") && !strings.Contains(line, "deleting ") || strings.HasPrefix(line, "panic")) && len(o.problems) < mostProblems {
		o.problems = append(o.problems, line)
	}
}
