package polyglot

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testpostgres"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/tests/testcluster"
)

const (
	typescript = clients + "typescript/"
	jest       = "node_modules/.bin/jest"
)

// TestTypeScript runs the client's own tests, which cover what the drivers' steps cannot express.
func TestTypeScript(t *testing.T) {
	t.Parallel()
	plain, c := testcluster.New(t, 1), startSecured(t)
	plain.StartAll()
	output(t, "", testprogram.Path("stela"), "--certs", c.certs, "-b", c.Kafka(1), "acl", "allow", "ada", "read", "write", "--topic", "inbox", "--topic", "granted")
	output(t, "", testprogram.Path("stela"), "--certs", c.certs, "-b", c.Kafka(1), "acl", "allow", "ada", "read", "--group", "granted")
	createTopic(t, c.Cluster, c.admin, client.EventStoreTopic("inbox", 1))
	createTopic(t, c.Cluster, c.admin, client.EventStoreTopic("granted", 1))
	queue := c.admin.Queue("granted")
	_, err := queue.Declare(t.Context(), client.QueueConfig{Topics: []string{"granted"}, Configs: map[string]string{"share.record.lock.duration.ms": "3600000"}})
	succeed(t, err)
	t.Log(output(t, typescript, "env", "STELA_HTTP="+plain.HTTP(1), "SECURED_HTTP="+c.HTTP(1), "CERTS="+c.onlyCA, "PASSWORD=pä:ss word of ada",
		jest, "--runInBand", "test/behaviour"))
	if status, err := queue.Describe(t.Context()); status.Accepted != 16 || status.Retried != 0 {
		t.Errorf("got %+v (%v), want the blocking jobs accepted at their first attempt", status.QueueCounts, err)
	}
}

// checkReleasedTypeScript compiles and runs programs that were written for earlier releases. The directory has the
// installed package, and the node has what the present examples have stored.
func checkReleasedTypeScript(t *testing.T, c *testcluster.Cluster, admin *client.Client, dir string) {
	succeed(t, os.CopyFS(dir, os.DirFS("testdata/typescript")))
	const script = `set -e
		cp api.cts api.mts
		"$0/node_modules/.bin/tsc" --strict --skipLibCheck --module node16 --typeRoots "$0/node_modules/@types" --types node *.cts *.mts
		node api.cjs
		node api.mjs
		STELA_HTTP=$1 "$0/node_modules/.bin/jest"`
	output(t, dir, "sh", "-c", script, absolute(t, typescript), c.HTTP(1))

	first, err := os.ReadFile(filepath.Join(dir, "released-first.mjs"))
	succeed(t, err)
	fresh := testcluster.New(t, 1)
	fresh.StartAll()
	if got := output(t, dir, "node", "--input-type=module", "--eval", strings.ReplaceAll(string(first), client.DefaultHTTP, fresh.HTTP(1))); got != "0 100\n1 -30\n" {
		t.Errorf("the released example has printed:\n%s", got)
	}

	succeed(t, admin.Queue("loyalty").Reset(t.Context(), "order-events", "earliest"))
	output(t, "", testprogram.Path("stela"), "-b", c.Kafka(1), "--http", c.HTTP(1), "topic", "delete", "loyalty")
	runLoyalty(t, c, admin, process.Config{Path: "node", Args: []string{"released-loyalty.mjs"}, Dir: dir})
}

// TestTypeScriptProjection runs the README's projection twice, and kills one of the instances in each round.
func TestTypeScriptProjection(t *testing.T) {
	t.Parallel()
	const accounts, rounds, each = 5, 3, 100
	c, db := testcluster.New(t, 1), testpostgres.Start(t)
	admin := startCluster(t, c)
	createTopic(t, c, admin, client.EventStoreTopic("ledger", 3))
	readme, err := os.ReadFile(typescript + "README.md")
	succeed(t, err)
	example := regexp.MustCompile("(?s)```sql\n(.*?)```\n\n```js\n(.*?)```").FindStringSubmatch(string(readme))
	query := func(sql string) string {
		return strings.TrimSpace(output(t, "", filepath.Join(db.Programs, "psql"), "-XAtc", sql, db.URL))
	}
	await := func(sql string, want int) {
		c.Eventually(sql, func(context.Context) error {
			if got := query(sql); got != fmt.Sprint(want) {
				return fmt.Errorf("got %s, want %d", got, want)
			}
			return nil
		})
	}
	start := func(name int) *process.Process {
		instance, _ := testcluster.Run(t, process.Config{
			Path: "node", Args: []string{"--input-type=module", "--eval", strings.ReplaceAll(example[2], client.DefaultHTTP, c.HTTP(1))},
			Dir: typescript, Env: append(process.Environment(), "DATABASE_URL="+db.URL, fmt.Sprint("PGAPPNAME=", name)),
		})
		await(fmt.Sprintf("select count(*) from pg_stat_activity where application_name = '%d'", name), 1)
		return instance
	}
	query(example[1])
	older := start(0)
	for round := 1; round <= rounds; round++ {
		newer := start(round)
		for n := range each {
			moved := client.Event{ID: fmt.Sprint(round, "-", n), Type: "moved", Source: "/test", Data: []byte(`{"amount":3}`)}
			_, err := admin.Stream("ledger", fmt.Sprint(n%accounts)).Append(t.Context(), client.ExpectAny, moved)
			succeed(t, err)
		}
		succeed(t, testcluster.Exited(older))
		older.Signal(syscall.SIGKILL)
		older = newer
		events := round * each / accounts
		await(fmt.Sprintf("select count(*) from balances where balance = %d and version = %d", 3*events, events-1), accounts)
	}
}
