package polyglot

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/tests/testcluster"
)

// TestPython runs the client's own tests, which cover what the drivers' steps cannot express.
func TestPython(t *testing.T) {
	t.Parallel()
	plain, c := testcluster.New(t, 1), startSecured(t)
	plain.StartAll()
	output(t, "", testprogram.Path("stela"), "--certs", c.certs, "-b", c.Kafka(1), "acl", "allow", "ada", "write", "--topic", "inbox", "--topic", "missing")
	createTopic(t, c.Cluster, c.admin, client.EventStoreTopic("inbox", 1))
	t.Log(output(t, clients+"python", "env", "STELA_HTTP="+plain.HTTP(1), "SECURED_HTTP="+c.HTTP(1), "CERTS="+c.certs, "PASSWORD=pä:ss word of ada",
		absolute(t, python), "-m", "unittest", "discover", "--verbose", "test"))
}

// TestPythonAfterRestore gives a version that the client remembers to another event.
func TestPythonAfterRestore(t *testing.T) {
	t.Parallel()
	c, stela := testcluster.New(t, 1), testprogram.Path("stela")
	createTopic(t, c, startCluster(t, c), client.EventStoreTopic("sync", 1))
	run := connected(t, "sync", c)
	increment := func(id, want string) {
		s := step{Op: "increment", ID: id, Want: []byte(want)}
		expect(t, s, run(s))
	}
	increment("kept", `{"version":0}`)
	output(t, c.Dir, stela, "-b", c.Kafka(1), "--http", c.HTTP(1), "backup", "create", "backups")
	increment("lost", `{"version":1,"duplicate":false}`)
	increment("lost", `{"version":1,"duplicate":true}`)
	c.Kill(1)
	succeed(t, os.RemoveAll(filepath.Join(c.Dir, "node1")))
	output(t, c.Dir, stela, "restore", "--from", "backups", "--data", "node1")
	_, err := startCluster(t, c).Stream("sync", "key").Append(t.Context(), client.ExpectAny, client.Event{ID: "other", Type: "t", Source: "/test", Data: []byte("7")})
	succeed(t, err)
	increment("lost", `{"error":"lost-history"}`)
}

// runPython starts an example, in which it replaces only the node's address.
func runPython(t *testing.T, c *testcluster.Cluster, dir, code string) (*process.Process, *testcluster.Output) {
	return testcluster.Run(t, process.Config{
		Path: absolute(t, python), Args: []string{"-c", strings.ReplaceAll(code, client.DefaultHTTP, c.HTTP(1))}, Dir: dir,
		Env: append(process.Environment(), "PYTHONPATH="+absolute(t, clients+"python"), "STELA_HTTP="+c.HTTP(1)),
	})
}

// startPython returns once an example has printed a text.
func startPython(t *testing.T, c *testcluster.Cluster, dir, code, want string) *process.Process {
	example, printed := runPython(t, c, dir, code)
	c.Eventually(want, func(context.Context) error {
		succeed(t, testcluster.Exited(example))
		if got := printed.String(); !strings.Contains(got, want) {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})
	return example
}

func fileText(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	succeed(t, err)
	return string(text)
}

func pythonExample(t *testing.T, heading string) string {
	return regexp.MustCompile("(?s)## " + heading + "\n.*?```python\n(.*?)```").FindStringSubmatch(fileText(t, clients+"python/README.md"))[1]
}

// TestPythonReleasedExamples runs the examples of 0.4.0, which must never be edited.
func TestPythonReleasedExamples(t *testing.T) {
	t.Parallel()
	c := testcluster.New(t, 1)
	admin := startCluster(t, c)
	for range 2 {
		if first, printed := runPython(t, c, "", fileText(t, "testdata/python/released_first.py")); first.Err() != nil || printed.String() != "0 100\n1 -30\n" {
			t.Errorf("the README's example has printed %q (%v)", printed.String(), first.Err())
		}
	}
	placeOrders(t, c, 3)
	service := startPython(t, c, "", fileText(t, "testdata/python/released_loyalty.py"), "has earned")
	c.Eventually("the badge", func(ctx context.Context) error {
		events, err := admin.Stream("loyalty", "ada").All(ctx)
		if err == nil && (len(events) != 4 || events[3].Type != "badge.awarded") {
			err = fmt.Errorf("got %d events", len(events))
		}
		return err
	})
	testcluster.Stop(t, service)
}

func TestPythonJobsExample(t *testing.T) {
	t.Parallel()
	c := testcluster.New(t, 1)
	c.StartAll()
	testcluster.Stop(t, startPython(t, c, "", pythonExample(t, "Jobs"), "welcome-ada ada en"))
}

// TestPythonProjection runs the README's projection twice, and kills one of the instances in each round.
func TestPythonProjection(t *testing.T) {
	t.Parallel()
	const accounts, rounds, each = 5, 3, 50
	c, dir := testcluster.New(t, 1), t.TempDir()
	admin := startCluster(t, c)
	createTopic(t, c, admin, client.EventStoreTopic("ledger", 3))
	start := func() *process.Process { return startPython(t, c, dir, pythonExample(t, "Projections"), "following") }
	older := start()
	for round := 1; round <= rounds; round++ {
		newer := start()
		for n := range each {
			moved := client.Event{ID: fmt.Sprint(round, "-", n), Type: "moved", Source: "/test", Data: []byte(`{"amount":3}`)}
			_, err := admin.Stream("ledger", fmt.Sprint(n%accounts)).Append(t.Context(), client.ExpectAny, moved)
			succeed(t, err)
		}
		succeed(t, testcluster.Exited(older))
		older.Kill()
		older = newer
		c.Eventually("the balances", func(context.Context) error {
			const query = "import sqlite3\nfor row in sqlite3.connect('balances.db', timeout=60).execute('select balance from balances'): print(*row)"
			if got, want := output(t, dir, absolute(t, python), "-c", query), strings.Repeat(fmt.Sprintln(3*round*each/accounts), accounts); got != want {
				return fmt.Errorf("got %q, want %q", got, want)
			}
			return nil
		})
	}
}
