package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/tests/testcluster"
)

// testTimeout bounds every wait.
const testTimeout = testcluster.Timeout

// binary returns the stela that TestMain built.
func binary() string { return testprogram.Path("stela") }

func TestMain(m *testing.M) {
	if os.Getenv(serveSlowly) != "" {
		os.Exit(runSlowly(os.Args[2:]))
	}
	if os.Getenv(queueWorker) != "" {
		os.Exit(runQueueWorker(os.Args[1], os.Args[2], os.Args[3:]))
	}
	os.Exit(testprogram.With(m.Run))
}

// rounds returns the number of crashes in a crash test. STELA_ROUNDS overrides it.
func rounds(t *testing.T) int {
	text, ok := os.LookupEnv("STELA_ROUNDS")
	switch {
	case !ok && testing.Short():
		return 3
	case !ok:
		return 20
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		t.Fatalf("STELA_ROUNDS is %q", text)
	}
	return n
}

// A testCluster is a cluster of processes, with the Kafka operations that these tests share.
type testCluster struct {
	*testcluster.Cluster
	t     *testing.T
	seeds []string // for new Kafka clients; default all nodes
}

func newTestCluster(t *testing.T, nodes int, flags ...string) *testCluster {
	t.Helper()
	return &testCluster{Cluster: testcluster.New(t, nodes, flags...), t: t}
}

// loginAs has the cluster's clients connect with the certificates in a folder, and returns the flags with which commands do so.
func (c *testCluster) loginAs(folder string) []string {
	c.t.Helper()
	tls, err := client.ReadCertificates(folder)
	if err != nil {
		c.t.Fatal(err)
	}
	c.Security = client.Security{TLS: tls}
	return []string{"--certs", folder}
}

// client returns a Kafka client that is closed with the test.
func (c *testCluster) client(options ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	dialer := &net.Dialer{Timeout: time.Second}
	security, err := client.Config{Brokers: c.Brokers(), Security: c.Security, Dial: dialer.DialContext}.KafkaOptions()
	if err != nil {
		c.t.Fatal(err)
	}
	if c.seeds != nil {
		security = append(security, kgo.SeedBrokers(c.seeds...))
	}
	cl, err := kgo.NewClient(append(append(security,
		kgo.MetadataMinAge(20*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }),
		kgo.AlwaysRetryEOF(),        // a node that is killed during the handshake looks like one that refuses the connection
		kgo.UnknownTopicRetries(-1), // a node that has just started may not know a topic yet
		kgo.ProduceRequestTimeout(5*time.Second), kgo.RequestTimeoutOverhead(2*time.Second),
	), options...)...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(cl.Close)
	return cl
}

func (c *testCluster) createTopic(name string, partitions int32, configs map[string]*string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), testTimeout)
	defer cancel()
	if _, err := kadm.NewClient(c.client()).CreateTopic(ctx, partitions, -1, configs, name); err != nil {
		c.t.Fatalf("create topic %s: %v", name, err)
	}
}

// leader returns the node that leads a partition.
func (c *testCluster) leader(cl *kgo.Client, topic string, partition int32) int {
	c.t.Helper()
	leader := int32(-1)
	testcluster.Eventually(c.t, "a leader of "+topic, func(ctx context.Context) error {
		metadata, err := kadm.NewClient(cl).Metadata(ctx, topic)
		if err != nil {
			return err
		}
		detail, ok := metadata.Topics[topic].Partitions[partition]
		if !ok || detail.Err != nil || detail.Leader < 1 {
			return fmt.Errorf("partition %d: leader %d, %w", partition, detail.Leader, errors.Join(detail.Err, metadata.Topics[topic].Err))
		}
		leader = detail.Leader
		return nil
	})
	return int(leader)
}

// stela runs a command and returns its output and exit status.
func stela(t *testing.T, stdin string, args ...string) (out, problems string, status int) {
	t.Helper()
	return stelaFrom(t, strings.NewReader(stdin), args...)
}

// stelaFrom is like stela, with the given standard input: a file, or any other reader through a pipe.
func stelaFrom(t *testing.T, stdin io.Reader, args ...string) (out, problems string, status int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, binary(), args...)
	cmd.Env = process.Environment()
	cmd.Stdin = stdin
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	var failed *exec.ExitError
	if err != nil && !errors.As(err, &failed) {
		t.Fatalf("stela %s: %v", strings.Join(args, " "), err)
	}
	return stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()
}

// mustStela runs a command that must succeed.
func mustStela(t *testing.T, stdin string, args ...string) string {
	t.Helper()
	out, problems, status := stela(t, stdin, args...)
	if status != 0 {
		t.Fatalf("stela %s: status %d\n%s", strings.Join(args, " "), status, problems)
	}
	return out
}
