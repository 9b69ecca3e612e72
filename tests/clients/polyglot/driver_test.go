package polyglot

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/tests/testcluster"
)

const (
	clients = "../../../client/"
	python  = clients + "python/.venv/bin/python"
)

var languages = []string{"go", "typescript", "sync", "asyncio", "java"}

// A step is one call of a client. Times are in milliseconds.
type step struct {
	Op       string         `json:"op"`
	Topic    string         `json:"topic"`
	Key      string         `json:"key"`
	ID       string         `json:"id,omitempty"`
	Expected any            `json:"expected,omitempty"`
	Versions map[string]any `json:"versions,omitempty"`
	Events   []event        `json:"events,omitempty"`
	Query    client.Query   `json:"query,omitempty"`
	Resume   bool           `json:"resume,omitempty"` // after the cursor of the last read
	From     int64          `json:"from,omitempty"`
	Types    []string       `json:"types,omitempty"`
	Backward bool           `json:"backward,omitempty"`
	Count    int            `json:"count,omitempty"`
	Busy     int            `json:"busy,omitempty"`
	Drain    int            `json:"drain,omitempty"`
	Bare     bool           `json:"bare,omitempty"` // with the HTTP library alone

	Via      string   `json:"via,omitempty"` // the test turns it into Nodes
	Nodes    []string `json:"nodes,omitempty"`
	Timeout  int      `json:"timeout"`
	CA       string   `json:"ca,omitempty"`
	Cert     string   `json:"cert,omitempty"`
	User     string   `json:"user,omitempty"`
	Password string   `json:"password,omitempty"`
	Tokens   []string `json:"tokens,omitempty"` // the results of a token function: "" throws, and the last one repeats

	// Want is the result. Its objects may leave out members.
	Want json.RawMessage `json:"want,omitempty"`
}

type event struct {
	ID      string          `json:"id"`
	Type    string          `json:"type"`
	Key     string          `json:"key,omitempty"`
	Tags    []string        `json:"tags,omitempty"`
	Data    json.RawMessage `json:"data,omitempty"`
	Bytes   []byte          `json:"bytes,omitempty"`
	Version *int64          `json:"version,omitempty"`
}

type object = map[string]any

func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == "driver" {
		new(goDriver).serve()
		return
	}
	os.Exit(testprogram.With(m.Run))
}

func succeed(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func absolute(t testing.TB, path string) string {
	path, err := filepath.Abs(path)
	succeed(t, err)
	return path
}

// A driver returns the result of a step, which is an object with the member error after any failure.
type driver func(step) []byte

func startDriver(t testing.TB, language string) driver {
	line := map[string][]string{
		"go":         {os.Args[0], "driver"},
		"typescript": {"node", clients + "typescript/build/test/driver.js"},
		"java":       append([]string{"java"}, javaArguments(javaTarget+"classes:"+javaTarget+"test-classes:"+javaTarget+"lib/compile/*", "Driver")...),
	}[language]
	if line == nil {
		line = []string{python, clients + "python/test/driver.py", language}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*testcluster.Timeout)
	t.Cleanup(cancel)
	command, logged := exec.CommandContext(ctx, line[0], line[1:]...), new(testcluster.Output)
	command.Env, command.Stderr = append(os.Environ(), "PYTHONPATH="+clients+"python"), logged
	in, inErr := command.StdinPipe()
	out, outErr := command.StdoutPipe()
	if err := errors.Join(inErr, outErr, command.Start()); err != nil {
		t.Fatalf("%v; `make polyglot` builds the drivers", err)
	}
	t.Cleanup(func() {
		if ended := command.Wait(); t.Failed() {
			t.Logf("the driver (%v) has logged:\n%s", ended, logged.Tail(25))
		}
	})
	results := bufio.NewReader(out)
	return func(s step) []byte {
		s.Topic, s.Key, s.Timeout = cmp.Or(s.Topic, language), cmp.Or(s.Key, "key"), cmp.Or(s.Timeout, int(testcluster.Timeout.Milliseconds()))
		sendErr := json.NewEncoder(in).Encode(s)
		result, err := results.ReadBytes('\n')
		if err = cmp.Or(sendErr, err); err != nil {
			return fmt.Appendf(nil, `{"error":%q}`, err)
		}
		return result
	}
}

func connected(t testing.TB, language string, c *testcluster.Cluster) driver {
	run := startDriver(t, language)
	expect(t, step{}, run(step{Op: "connect", Nodes: c.HTTPAddresses()}))
	return run
}

func startCluster(t testing.TB, c *testcluster.Cluster) *client.Client {
	c.StartAll()
	config := c.ClientConfig()
	config.Security = c.Security
	admin, err := client.New(config)
	succeed(t, err)
	t.Cleanup(func() { admin.Close() })
	return admin
}

// createTopic returns once all nodes know the topic.
func createTopic(t testing.TB, c *testcluster.Cluster, admin *client.Client, topic client.Topic) {
	succeed(t, admin.CreateTopics(t.Context(), topic))
	for _, address := range c.HTTPAddresses() {
		testcluster.Eventually(t, topic.Name, func(ctx context.Context) error {
			_, err := testcluster.Get(ctx, c.Security, address+"/v1/topics/"+topic.Name+"/events")
			return err
		})
	}
}

func fill(t testing.TB, admin *client.Client, topic string, count int, record func(int) (key, value string)) {
	producer, err := admin.Producer(client.ProducerConfig{})
	succeed(t, err)
	defer producer.Close()
	var records []*client.Record
	for n := range count {
		key, value := record(n)
		if records = append(records, &client.Record{Topic: topic, Key: []byte(key), Value: []byte(value)}); len(records) == 5000 || n == count-1 {
			succeed(t, producer.Produce(t.Context(), records...))
			records = nil
		}
	}
}

func output(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	command := exec.CommandContext(t.Context(), program, args...)
	command.Dir, command.Env = dir, process.Environment()
	text, err := command.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", command, err, text)
	}
	return string(text)
}
