package devnode

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestMain(m *testing.M) { os.Exit(testprogram.With(m.Run)) }

const serveDev = "stela serve --dev --kafka 127.0.0.1:0 --http 127.0.0.1:0 --exit-with-parent"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// bounded returns a context that turns a hang into a failure.
func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), testcluster.Timeout)
	t.Cleanup(cancel)
	return ctx
}

// shell returns a command that finds stela on its path, and has temp as its temporary directory.
func shell(ctx context.Context, temp, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "bash", "-euc", script)
	cmd.Env = append(process.Environment(), "TMPDIR="+temp, "PATH="+filepath.Dir(testprogram.Path("stela"))+":"+os.Getenv("PATH"))
	return cmd
}

// A node is a development node with the fields of its line.
type node struct {
	Kafka, HTTP, Data string
	Listeners         map[string]string

	cmd    *exec.Cmd
	output io.Closer
	log    strings.Builder // complete after cmd.Wait
}

// start runs a script that starts a node, and waits for the node's line.
func start(t *testing.T, temp, script string) *node {
	t.Helper()
	n := &node{cmd: shell(bounded(t), temp, script)}
	n.cmd.Stderr = &n.log
	output, err := n.cmd.StdoutPipe()
	must(t, err)
	must(t, n.cmd.Start())
	n.output = output
	t.Cleanup(func() { n.cmd.Wait() })
	line, err := bufio.NewReader(output).ReadBytes('\n')
	if err != nil {
		t.Fatalf("the node printed no line: %v\n%s", n.cmd.Wait(), &n.log)
	}
	must(t, json.Unmarshal(line, n))
	return n
}

// stop sends signals and expects a clean exit.
func (n *node) stop(t *testing.T, signals ...syscall.Signal) {
	t.Helper()
	for _, signal := range signals {
		n.cmd.Process.Signal(signal)
	}
	// A signal after the cleanup may still end the process.
	if err := n.cmd.Wait(); err != nil && len(signals) == 1 {
		t.Errorf("after %v: %v\n%s", signals, err, &n.log)
	}
}

func kafkaClient(t *testing.T, address string, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(address), kgo.AllowAutoTopicCreation())...)
	must(t, err)
	t.Cleanup(cl.Close)
	return cl
}

// request returns the status of a request without a body.
func request(t *testing.T, method, url string) int {
	t.Helper()
	r, err := http.NewRequestWithContext(bounded(t), method, url, http.NoBody)
	must(t, err)
	response, err := http.DefaultClient.Do(r)
	must(t, err)
	defer response.Body.Close()
	return response.StatusCode
}

// leftIn returns an error if a directory has the data of development nodes.
func leftIn(temp string) error {
	if left, _ := filepath.Glob(filepath.Join(temp, "stela-dev-*")); len(left) > 0 {
		return fmt.Errorf("directories are left: %v", left)
	}
	return nil
}

// diskUsage returns the bytes that a directory takes on the disk, including reserved ones.
func diskUsage(dir string) (total int64) {
	filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			total += info.Sys().(*syscall.Stat_t).Blocks * 512
		}
		return nil
	})
	return total
}

func TestTwentyNodes(t *testing.T) {
	t.Parallel()
	temp := t.TempDir()
	var nodes []*node
	for range 20 {
		n := start(t, temp, "exec "+serveDev)
		if status := request(t, http.MethodGet, "http://"+n.HTTP+"/health/ready"); status != http.StatusOK {
			t.Errorf("after its line, a node's readiness is %d", status)
		}
		if filepath.Dir(n.Data) != temp || n.Listeners["PLAINTEXT"] != n.Kafka {
			t.Errorf("the line has %q, %q and %v", n.Data, n.Kafka, n.Listeners)
		}
		nodes = append(nodes, n)
	}
	written := make(chan error)
	for _, n := range nodes {
		kafkaClient(t, n.Kafka).Produce(bounded(t), &kgo.Record{Topic: "t", Value: []byte("v")}, func(_ *kgo.Record, err error) { written <- err })
	}
	for range nodes {
		must(t, <-written)
	}
	used := diskUsage(temp)
	t.Logf("%d bytes of disk", used)
	if used == 0 || used > 20*5<<20 {
		t.Errorf("twenty nodes take %d bytes of disk", used)
	}
	endings := [][]syscall.Signal{{syscall.SIGTERM}, {syscall.SIGINT}, {syscall.SIGHUP}, {syscall.SIGINT, syscall.SIGTERM, syscall.SIGINT}}
	for i, n := range nodes {
		n.stop(t, endings[i%len(endings)]...)
		if !strings.Contains(n.log.String(), "its data will be deleted") {
			t.Errorf("the log has no warning:\n%s", &n.log)
		}
	}
	must(t, leftIn(temp))
}

func TestKilledTestRunner(t *testing.T) {
	t.Parallel()
	temp := t.TempDir()
	runner := start(t, temp, serveDev+" --log-level error 2>&1 & wait")
	runner.output.Close()
	must(t, runner.cmd.Process.Kill())
	testcluster.Eventually(t, "the node's exit", func(context.Context) error { return leftIn(temp) })
}

func TestClosedLog(t *testing.T) {
	t.Parallel()
	temp := t.TempDir()
	n := start(t, temp, "exec "+serveDev+" 2> >(true)")
	n.stop(t, syscall.SIGTERM)
	must(t, leftIn(temp))
}

func TestKilledNodes(t *testing.T) {
	t.Parallel()
	temp := t.TempDir()
	running, abandoned, rescued := start(t, temp, "exec "+serveDev), start(t, temp, "exec "+serveDev), start(t, temp, "exec "+serveDev)
	must(t, kafkaClient(t, rescued.Kafka).ProduceSync(bounded(t), &kgo.Record{Topic: "t", Value: []byte("kept")}).FirstErr())
	for _, n := range []*node{abandoned, rescued} {
		n.cmd.Process.Kill()
		n.cmd.Wait()
	}
	start(t, temp, "exec "+serveDev+" --data "+rescued.Data).stop(t, syscall.SIGTERM)
	start(t, temp, "exec "+serveDev).stop(t, syscall.SIGTERM)
	if diskUsage(abandoned.Data) > 0 || diskUsage(running.Data) == 0 {
		t.Errorf("the killed node has %d bytes, and the running one %d", diskUsage(abandoned.Data), diskUsage(running.Data))
	}
	again := start(t, temp, "STELA_DATA="+rescued.Data+" exec "+serveDev)
	fetches := kafkaClient(t, again.Kafka, kgo.ConsumeTopics("t")).PollRecords(bounded(t), 1)
	if records := fetches.Records(); len(records) != 1 || string(records[0].Value) != "kept" {
		t.Errorf("the named directory has %v, %v", records, fetches.Err())
	}
	again.stop(t, syscall.SIGINT)
	if diskUsage(rescued.Data) == 0 {
		t.Error("the named directory is gone")
	}
}

func TestRefusedFlags(t *testing.T) {
	t.Parallel()
	temp := t.TempDir()
	for script, want := range map[string]string{
		serveDev + " --peers 1=127.0.0.1:0":     "cannot have --peers",
		serveDev + " --join 127.0.0.1:0":        "cannot have --join",
		serveDev + " --raft 127.0.0.1:0":        "cannot have --raft",
		serveDev + " --backup $TMPDIR/backup":   "cannot have --backup",
		"STELA_TIER=$TMPDIR/tier " + serveDev:   "cannot have --tier",
		serveDev + " --pod-domain stela":        "cannot be a pod",
		serveDev + " --kafka b://0.0.0.0:0":     "--insecure",
		serveDev + " --dev=false":               "add --dev",
		"TMPDIR=$TMPDIR/missing " + serveDev:    "set TMPDIR",
		serveDev + " -c num.partitions=several": "num.partitions",
	} {
		out, err := shell(bounded(t), temp, script).CombinedOutput()
		if err == nil || !strings.Contains(string(out), want) || strings.Count(string(out), "\n") != 1 {
			t.Errorf("%s: got %v and %q, want one line with %q", script, err, out, want)
		}
	}
	if left, _ := os.ReadDir(temp); len(left) > 0 {
		t.Errorf("files are left: %v", left)
	}
}

func TestRebalanceDelay(t *testing.T) {
	t.Parallel()
	const name = "group.initial.rebalance.delay.ms"
	for flags, want := range map[string]string{"": "0", " -c " + name + "=7": "7"} {
		n := start(t, t.TempDir(), "exec "+serveDev+flags)
		described, err := kadm.NewClient(kafkaClient(t, n.Kafka)).DescribeBrokerConfigs(bounded(t), 1)
		must(t, err)
		got := "none"
		for _, config := range described[0].Configs {
			if config.Key == name {
				got = config.MaybeValue()
			}
		}
		if got != want {
			t.Errorf("with the flags %q, the delay is %s", flags, got)
		}
	}
}

func TestAdvertise(t *testing.T) {
	t.Parallel()
	n := start(t, t.TempDir(), "exec "+serveDev+" --kafka second://127.0.0.1:0")
	advertise := func(address string) int {
		return request(t, http.MethodPut, "http://"+n.HTTP+"/v1/cluster/advertised?kafka="+address)
	}
	for _, wrong := range []string{"", "localhost", ":1", "0.0.0.0:1", "localhost:0", "localhost:65536", "a%20b:1", "PLAINTEXT://localhost:1"} {
		if status := advertise(wrong); status != http.StatusBadRequest {
			t.Errorf("%q: status %d", wrong, status)
		}
	}
	mapped := strings.Replace(n.Kafka, "127.0.0.1", "localhost", 1)
	if status := advertise(mapped); status != http.StatusNoContent {
		t.Fatalf("status %d", status)
	}
	for seed, want := range map[string]string{n.Kafka: mapped, n.Listeners["second"]: n.Listeners["second"]} {
		brokers, err := kadm.NewClient(kafkaClient(t, seed)).ListBrokers(bounded(t))
		must(t, err)
		if got := fmt.Sprint(brokers[0].Host, ":", brokers[0].Port); got != want {
			t.Errorf("%s advertises %s, want %s", seed, got, want)
		}
	}
	for _, path := range []string{"/v1/cluster", "/v1/access/self"} {
		r, err := http.NewRequestWithContext(bounded(t), http.MethodGet, "http://"+n.HTTP+path, http.NoBody)
		must(t, err)
		response, err := http.DefaultClient.Do(r)
		must(t, err)
		body, err := io.ReadAll(response.Body)
		must(t, err)
		must(t, response.Body.Close())
		if !strings.Contains(string(body), `"`+mapped+`"`) {
			t.Errorf("%s lacks %s: %s", path, mapped, body)
		}
	}
}
