package clients

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/tests/testcluster"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// newestKafka is the release whose client, tools, Streams and Connect are tested.
const newestKafka = "4.4.0"

// rollingRestart stops and starts all nodes, one after another, with a pause after each.
func rollingRestart(ctx context.Context, c *testcluster.Cluster, pause time.Duration) {
	for node := range nodes {
		c.Stop(node + 1)
		c.StartAll()
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// A javaProgram runs until it is stopped, by the end of the test at the latest.
type javaProgram struct {
	command *exec.Cmd
	output  *testcluster.Output
	ended   chan error
}

func startJava(t *testing.T, classPath string, env []string, args ...string) *javaProgram {
	t.Helper()
	p := &javaProgram{output: &testcluster.Output{}, ended: make(chan error, 1)}
	p.command = exec.Command("java", append([]string{"-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", classPath}, args...)...)
	p.command.Env = append(os.Environ(), env...)
	p.command.Stdout, p.command.Stderr = p.output, p.output
	if err := p.command.Start(); err != nil {
		t.Fatal(err)
	}
	go func() { p.ended <- p.command.Wait() }()
	t.Cleanup(func() {
		p.stop(t)
		if t.Failed() {
			t.Logf("the end of the output of %s:\n%s", args[0], p.output.Tail(60))
		}
	})
	return p
}

// stop ends the program as an operator would.
func (p *javaProgram) stop(t *testing.T) {
	t.Helper()
	_ = p.command.Process.Signal(syscall.SIGTERM)
	select {
	case err := <-p.ended:
		p.ended <- err
	case <-time.After(time.Minute):
		t.Error("java did not end within a minute of SIGTERM")
		_ = p.command.Process.Kill()
	}
}

// produceNumbered writes values from 0 to count to a topic during about the given time. The keys are k0 to k<keys>.
func produceNumbered(ctx context.Context, t *testing.T, cl *kgo.Client, topic string, count, keys int, during time.Duration) {
	t.Helper()
	const steps = 100
	for i := range count {
		if i%(count/steps) == 0 {
			<-time.After(during / steps)
		}
		record := kgo.KeyStringRecord("k"+strconv.Itoa(i%keys), strconv.Itoa(i))
		record.Topic = topic
		cl.Produce(ctx, record, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Errorf("record %d: %v", i, err)
			}
		})
	}
	if err := cl.Flush(ctx); err != nil {
		t.Fatal(err)
	}
}

// TestStreams counts records with Kafka Streams, exactly once, while the nodes and then the application are restarted. Each key's counts must
// be 1, 2, 3 and so on without a gap or repetition.
func TestStreams(t *testing.T) {
	longTest(t)
	covers(t, "Kafka Streams "+newestKafka, "exactly_once_v2 with a state store, during rolling restarts")
	const in, out, keys, each = "words", "counts", 20, 1000
	classes := compileJava(t, javaLibraries(t, "streams-"+newestKafka), "Count")
	c := startNodes(t)
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
	defer cancel()
	cl := franz(t, kgo.SeedBrokers(c.Brokers()...))
	if _, err := kadm.NewClient(cl).CreateTopics(ctx, 3, 3, nil, in, out); err != nil {
		t.Fatal(err)
	}
	env := []string{"BROKERS=" + bootstrap(c), "IN=" + in, "OUT=" + out, "STATE=" + t.TempDir()}
	application := startJava(t, classes, env, "Count")
	restarted := make(chan struct{})
	go func() {
		defer close(restarted)
		rollingRestart(ctx, c, 5*time.Second)
	}()
	produceNumbered(ctx, t, cl, in, keys*each/2, keys, 20*time.Second)
	<-restarted
	application.stop(t)
	startJava(t, classes, env, "Count")
	produceNumbered(ctx, t, cl, in, keys*each/2, keys, 5*time.Second)

	counts := franz(t, kgo.SeedBrokers(c.Brokers()...), kgo.ConsumeTopics(out), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	reached := map[string]int{}
	for total := 0; total < keys*each; {
		fetches := counts.PollFetches(ctx)
		if ctx.Err() != nil {
			t.Fatalf("%d of %d counts after %s: %v", total, keys*each, smokeTimeout, reached)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			total++
			reached[string(r.Key)]++
			if want := strconv.Itoa(reached[string(r.Key)]); string(r.Value) != want && !t.Failed() {
				t.Errorf("the count of %s is %s after %d records", r.Key, r.Value, reached[string(r.Key)]-1)
			}
		})
	}
	for key, count := range reached {
		if count != each {
			t.Errorf("%s was counted %d times, not %d", key, count, each)
		}
	}
}

// TestConnect runs Kafka Connect with a source that writes numbers exactly once, and a sink that reads them, while the nodes are restarted.
func TestConnect(t *testing.T) {
	longTest(t)
	covers(t, "Kafka Connect "+newestKafka, "distributed, a source with exactly-once support and a sink, during a rolling restart")
	const topic, count = "sequence", 10_000
	libraries := kafkaTools(t)
	classes := compileJava(t, libraries, "Sequence")
	c := startNodes(t)
	port := testport.Reserve(t, 1)
	dir := t.TempDir()
	settings, lines := filepath.Join(dir, "worker.properties"), filepath.Join(dir, "lines")
	address := "http://" + net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
	text := []string{
		"bootstrap.servers=" + bootstrap(c), "listeners=" + address, "group.id=connect", "exactly.once.source.support=enabled",
		"offset.storage.topic=offsets", "config.storage.topic=configs", "status.storage.topic=status",
		"key.converter=org.apache.kafka.connect.storage.StringConverter", "value.converter=org.apache.kafka.connect.storage.StringConverter",
	}
	if err := os.WriteFile(settings, []byte(strings.Join(text, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	startJava(t, classes, nil, "org.apache.kafka.connect.cli.ConnectDistributed", settings)
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
	defer cancel()
	for name, config := range map[string]string{
		"source": fmt.Sprintf(`{"connector.class": "Sequence$Source", "topic": %q, "count": "%d"}`, topic, count),
		"sink":   fmt.Sprintf(`{"connector.class": "Sequence$Sink", "topics": %q, "file": %q, "consumer.override.isolation.level": "read_committed"}`, topic, lines),
	} {
		eventually(ctx, t, "connect takes the "+name, func() (bool, error) {
			request, err := http.NewRequestWithContext(ctx, http.MethodPut, address+"/connectors/"+name+"/config", strings.NewReader(config))
			if err != nil {
				return false, err
			}
			request.Header.Set("Content-Type", "application/json")
			response, err := http.DefaultClient.Do(request)
			if err != nil {
				return false, err
			}
			defer response.Body.Close()
			body, err := io.ReadAll(response.Body)
			return response.StatusCode < 300, errors.Join(err, refusal(response, body))
		})
	}
	rollingRestart(ctx, c, 5*time.Second)

	var sunk [][]byte
	eventually(ctx, t, "the sink has all numbers", func() (bool, error) {
		text, err := os.ReadFile(lines)
		sunk = bytes.Fields(text)
		if len(sunk) < count {
			return false, errors.Join(err, fmt.Errorf("%d of %d", len(sunk), count))
		}
		return true, err
	})
	seen := map[string]int{}
	for _, line := range sunk {
		seen[string(line)]++
	}
	if len(seen) != count || len(sunk) != count {
		t.Errorf("the sink got %d numbers, %d of them different, instead of %d", len(sunk), len(seen), count)
	}
	brokers := kgo.SeedBrokers(c.Brokers()...)
	if stored := readTopic(ctx, t, topic, kgo.ReadCommitted(), brokers); len(stored) != count {
		t.Errorf("the source wrote %d numbers instead of %d", len(stored), count)
	}
}

func refusal(response *http.Response, body []byte) error {
	if response.StatusCode < 300 {
		return nil
	}
	return fmt.Errorf("%s: %s", response.Status, body)
}
