package clients

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/tests/testcluster"
)

const (
	// readyTimeout is for the start of three processes until all are ready.
	readyTimeout = testcluster.Timeout
	// smokeTimeout is for the test of one client.
	smokeTimeout = 5 * time.Minute
	nodes        = 3
)

// brokers are the Kafka addresses of the cluster under test, comma separated; set by TestMain.
var brokers string

// binary is the stela that was built, or empty with STELA_BROKERS; set by TestMain.
var binary string

func TestMain(m *testing.M) {
	if id := os.Getenv(copierVariable); id != "" {
		fmt.Fprintln(os.Stderr, "the copier ended:", runCopier(id))
		os.Exit(1)
	}
	if consume := goRackConsumers[os.Getenv(rackConsumerVariable)]; consume != nil {
		fmt.Fprintln(os.Stderr, "the consumer ended:", consume())
		os.Exit(1)
	}
	if brokers = os.Getenv("STELA_BROKERS"); brokers != "" {
		os.Exit(m.Run())
	}
	os.Exit(testprogram.With(func() int { return run(m) }))
}

// run runs the tests with a cluster that they share.
func run(m *testing.M) int {
	shared := &testcluster.Main{}
	defer shared.Close()
	binary = testprogram.Path("stela")
	c := testcluster.New(shared, nodes, patient...)
	c.StartAll()
	brokers = bootstrap(c)
	code := m.Run()
	if *suites && flag.Lookup("test.run").Value.String() == "" {
		if err := writeCompatibility(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	if code != 0 {
		shared.Errorf("some tests failed") // This prints the end of the nodes' output.
	}
	return code
}

// patient are the flags of nodes that keep their leaders when the machine stalls for a second.
var patient = []string{"--heartbeat", "5s"}

// bootstrap returns the Kafka addresses of a cluster, separated by commas.
func bootstrap(c *testcluster.Cluster) string { return strings.Join(c.Brokers(), ",") }

// missing skips a test that lacks what it needs, or fails it in CI.
func missing(t *testing.T, what string, why error) {
	t.Helper()
	text := fmt.Sprintf("\n*** %s IS MISSING, its test did not run: %v ***\n", strings.ToUpper(what), why)
	if os.Getenv("CI") == "true" {
		t.Fatal(text)
	}
	fmt.Fprint(os.Stderr, text)
	t.Skip(text)
}

// command runs a program and returns its output. If it fails, the test fails.
func command(t *testing.T, env []string, stdin, name string, args ...string) string {
	t.Helper()
	out, err := try(t, env, stdin, name, args...)
	if err != nil {
		t.Fatalf("%s: %v\n%s", name, err, out)
	}
	return out
}

func try(t *testing.T, env []string, stdin, name string, args ...string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(os.Environ(), env...)
	cmd.Stdin = strings.NewReader(stdin)
	var out, problems bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &problems
	err := cmd.Run()
	if err != nil {
		return out.String() + problems.String(), err
	}
	return out.String(), nil
}

// eventually waits until the condition is true: a node may learn of changes a moment later than others.
func eventually(ctx context.Context, t *testing.T, what string, ask func() (bool, error)) {
	t.Helper()
	err := testcluster.Poll(ctx, func(context.Context) error {
		ok, err := ask()
		if !ok && err == nil {
			return errors.New("timed out")
		}
		return err
	})
	if err != nil {
		t.Errorf("%s: %v", what, err)
	}
}

// unique returns a new topic name.
func unique(prefix string) string {
	return prefix + "-" + strconv.FormatInt(time.Now().UnixNano(), 36)
}
