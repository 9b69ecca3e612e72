package postgres_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/internal/testkit/testpostgres"
	"github.com/stela-db/stela/internal/testkit/testprogram"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/postgres"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

// TestMain lets the test's program act as a service, for the tests that need real processes.
func TestMain(m *testing.M) {
	if name := os.Getenv("MODEL_NAME"); name != "" {
		version, _ := strconv.Atoi(os.Getenv("MODEL_VERSION"))
		framework.Main(totals(name, postgres.Config{URL: os.Getenv("MODEL_URL"), Version: version, Tables: totalsTable}))
	}
	os.Exit(testprogram.With(m.Run))
}

// The column in_order turns false if an event is repeated, skipped or out of order.
const (
	totalsTable = `create table totals (id text primary key, total integer not null, version bigint, in_order boolean default true)`
	notNegative = `; alter table totals add check (total >= 0);`
	upsert      = `insert into totals as t (id, total, version) values ($1, $2, $3) on conflict (id) do update
		set total = t.total + $2, version = $3, in_order = t.in_order and t.version + 1 = $3`
)

type added struct{ Amount int64 }

const panicAmount = 666

// totals adds up the events of the topic with its name.
func totals(name string, config postgres.Config) *postgres.ReadModel {
	m := postgres.NewReadModel(name, config)
	postgres.Project(m, name, "added", func(b *postgres.Batch, at framework.Envelope, e added) {
		b.Exec(upsert, at.Key, e.Amount, at.Version)
		if e.Amount == panicAmount {
			panic("unlucky")
		}
	})
	postgres.Query(m, "/{id}", func(ctx context.Context, tx pgx.Tx, r *web.Request) (total int, err error) {
		err = tx.QueryRow(ctx, `select total from totals where id = $1`, r.Name("id")).Scan(&total)
		return total, err
	})
	return m
}

// A fixture has a topic, a database and read models, all with the same name.
type fixture struct {
	testing.TB
	name, url string
	server    *testpostgres.Server
	cluster   *testcluster.Cluster
	log       *client.Client
}

func newFixture(t testing.TB, name string, server *testpostgres.Server, cluster *testcluster.Cluster) *fixture {
	log, err := client.New(cluster.ClientConfig())
	f := &fixture{TB: t, name: name, url: server.URL + "&dbname=" + name, server: server, cluster: cluster, log: log}
	f.check(err)
	t.Cleanup(log.Close)
	f.check(log.CreateTopics(t.Context(), client.EventStoreTopic(name, 3)))
	f.admin("create database NAME")
	return f
}

func (f *fixture) check(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) model(version int, moreTables ...string) *postgres.ReadModel {
	return totals(f.name, postgres.Config{URL: f.url, Version: version, Tables: totalsTable + notNegative + strings.Join(moreTables, ";")})
}

// sql runs statements in which NAME stands for the fixture's name, and returns their rows as text.
func (f *fixture) sql(url, statements string) (string, error) {
	conn, err := pgx.Connect(f.Context(), url)
	if err != nil {
		return "", err
	}
	defer conn.Close(f.Context())
	results, err := conn.PgConn().Exec(f.Context(), strings.ReplaceAll(statements, "NAME", f.name)).ReadAll()
	var text strings.Builder
	for _, result := range results {
		for _, row := range result.Rows {
			fmt.Fprintf(&text, "%s", row)
		}
	}
	return text.String(), err
}

func (f *fixture) admin(statement string) {
	f.Helper()
	_, err := f.sql(f.server.URL, statement)
	f.check(err)
}

func (f *fixture) exec(statements string) string {
	f.Helper()
	rows, err := f.sql(f.url, statements)
	f.check(err)
	return rows
}

func (f *fixture) awaitRows(query, want string) {
	f.Helper()
	testcluster.Eventually(f, query+" returns "+want, func(context.Context) error {
		got, err := f.sql(f.url, query)
		if err == nil && got != want {
			err = fmt.Errorf("got %s", got)
		}
		return err
	})
}

func (f *fixture) awaitTotals(want string) {
	f.Helper()
	f.awaitRows("select id, total from NAME.totals order by id", want)
}

func newEvent(amount any) client.Event {
	return client.Event{ID: uuid.NewString(), Type: "added", Source: "/test", Data: json.RawMessage(fmt.Sprintf(`{"Amount":%v}`, amount))}
}

func (f *fixture) add(key string, amounts ...any) {
	f.Helper()
	var events []client.Event
	for _, amount := range amounts {
		events = append(events, newEvent(amount))
	}
	_, err := f.log.Stream(f.name, key).Append(f.Context(), client.ExpectAny, events...)
	f.check(err)
}

func (f *fixture) end() client.Offsets {
	end, err := f.log.EndOffsets(f.Context(), f.name)
	f.check(err)
	return end
}

func (f *fixture) flags(address string) []string {
	return []string{"--listen", address, "--brokers", strings.Join(f.cluster.Brokers(), ","), "--http", strings.Join(f.cluster.HTTPAddresses(), ",")}
}

// run runs a command line, and returns its output and its exit status as text.
func run(ctx context.Context, model framework.Component, args ...string) string {
	var out testcluster.Output
	status := framework.Program{Name: "test", Out: &out, Err: &out, Getenv: os.Getenv}.Run(ctx, model, args)
	return fmt.Sprintf("%sexit %d", &out, status)
}

type instance struct {
	*fixture
	address string
	stop    func()
	pid     int
}

// serve runs an instance inside the test.
func (f *fixture) serve(model framework.Component) *instance {
	ctx, cancel := context.WithCancel(f.Context())
	i, ended := &instance{fixture: f, address: testport.Address(f)}, make(chan string)
	go func() { ended <- run(ctx, model, f.flags(i.address)...) }()
	i.stop = sync.OnceFunc(func() {
		cancel()
		if out := <-ended; !strings.HasSuffix(out, "exit 0") || f.Failed() {
			f.Error(out)
		}
	})
	f.Cleanup(i.stop)
	return i
}

// spawn runs an instance as a process, which stop kills.
func (f *fixture) spawn(version int) *instance {
	address := testport.Address(f)
	p, _ := testcluster.Run(f, process.Config{
		Args: f.flags(address),
		Env:  append(process.Environment(), "MODEL_NAME="+f.name, "MODEL_URL="+f.url, "MODEL_VERSION="+strconv.Itoa(version)),
	})
	return &instance{fixture: f, address: address, pid: p.ID(), stop: func() {
		f.check(testcluster.Exited(p))
		p.Kill()
	}}
}

func (f *fixture) contains(got, want string) {
	f.Helper()
	if !strings.Contains(got, want) {
		f.Fatalf("got %q, want %q in it", got, want)
	}
}

func (f *fixture) wantExit(model framework.Component, want string) {
	f.Helper()
	ctx, cancel := context.WithTimeout(f.Context(), testcluster.Timeout)
	defer cancel()
	f.contains(run(ctx, model, f.flags(testport.Address(f))...), want+"\nexit 1")
}

func (i *instance) command(line string) string {
	return run(i.Context(), i.model(0), append(strings.Fields(line), "--service", i.address)...)
}

// await repeats a command until its output contains want.
func (i *instance) await(line, want string) *instance {
	i.Helper()
	testcluster.Eventually(i, line+" prints "+want, func(context.Context) error {
		if got := i.command(line); !strings.Contains(got, want) {
			return fmt.Errorf("got %s", got)
		}
		return nil
	})
	return i
}

func (i *instance) ready() *instance {
	i.Helper()
	return i.await("status", "  ready  ")
}

// get returns the status and the body of a query.
func (i *instance) get(path string, token client.Offsets) string {
	request, err := http.NewRequestWithContext(i.Context(), http.MethodGet, "http://"+i.address+"/"+i.name+"/"+path, nil)
	i.check(err)
	request.Close = true
	request.Header.Set("Consistency-Token", token.String())
	response, err := http.DefaultClient.Do(request)
	i.check(err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	i.check(err)
	return fmt.Sprintf("%d %s.", response.StatusCode, strings.TrimSpace(string(body)))
}

// getNewest is get with a token for the end of the log. Like a client, it retries only after a 503.
func (i *instance) getNewest(path string) (response string) {
	token := i.end()
	testcluster.Eventually(i, "the instance reaches the token", func(context.Context) error {
		if response = i.get(path, token); strings.HasPrefix(response, "503") {
			return fmt.Errorf("got %s", response)
		}
		return nil
	})
	return response
}
