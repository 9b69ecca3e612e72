package postgres_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/testport"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/postgres"
	"github.com/stela-db/stela/tests/testcluster"
)

// otherColumns makes a version create its view anew.
const otherColumns = "alter table totals alter total type bigint"

// takeOver runs a version until it is published.
func (f *fixture) takeOver(version int, moreTables ...string) {
	f.Helper()
	defer f.serve(f.model(version, moreTables...)).stop()
	f.awaitRows("select version from NAME.stela_version", fmt.Sprintf("[%d]", version))
}

func (f *fixture) wantDenied(statements string) {
	f.Helper()
	rows, err := f.sql(f.url, statements)
	f.contains(fmt.Sprint(rows, err), "permission denied")
}

func publication(f *fixture) {
	const keyless = "create table keyless as select 0 as n"
	f.exec("create publication everything for all tables")
	f.add("a", 1)
	f.takeOver(1, keyless)
	f.exec("update NAME_v1.keyless set n = 1")
	// This is how version 0.4 has left its tables.
	f.exec("alter table NAME_v1.stela_version replica identity default; alter table NAME_v1.stela_checkpoint replica identity default")
	f.add("a", 2)
	f.serve(f.model(1, keyless))
	f.awaitTotals("[a 3]")
}

func extensions(f *fixture) {
	const tables = "CREATE EXTENSION pg_trgm; create index on totals using gin (id gin_trgm_ops); alter table totals add mail citext"
	f.exec(`create role app login; grant create on database NAME to app; create schema addons; grant usage on schema addons to app;
		create extension citext schema addons; alter database NAME set search_path = public, addons`)
	app := *f
	app.url += "&user=app"
	app.takeOver(1, tables)
	app.takeOver(2, tables)
	f.contains(f.exec("drop schema NAME_v1 cascade; select count(*) from pg_indexes where indexdef like '%trgm%'"), "[1]")
	// This is where version 0.4 has left an extension.
	f.exec("alter extension pg_trgm set schema NAME_v2")
	app.wantExit(app.model(3, tables), "run as a superuser: alter extension pg_trgm set schema public")
	f.exec("alter extension pg_trgm set schema public")
	app.takeOver(3, tables)
}

func pooled(f *fixture) {
	through := func(mode string) framework.Component {
		return totals(f.name, postgres.Config{URL: f.server.Pooler(f, mode) + "&dbname=" + f.name, Tables: totalsTable})
	}
	f.wantExit(through("transaction"), "use pool_mode = session, or connect directly")
	i := f.serve(through("session")).ready()
	f.add("a", 1, 2)
	f.contains(i.getNewest("a"), "200 3.")
	f.contains(i.command("rebuild"), "equal to the live state")
}

func revokedGrants(f *fixture) {
	const salaries = "create table salaries ()"
	f.add("a", 1)
	f.exec(`create role intern; create schema NAME; grant usage on schema NAME to intern;
		alter default privileges in schema NAME grant select, delete on tables to intern`)
	f.takeOver(1, salaries)
	f.exec(`revoke all on NAME.totals, NAME.salaries from intern; grant select (id) on NAME.totals to intern;
		alter view NAME.totals set (security_barrier)`)
	f.takeOver(2, otherColumns, "create table news ()")
	f.contains(f.exec("set role intern; table NAME.news; select id from NAME.totals"), "[a]")
	f.wantDenied("set role intern; select total from NAME.totals")
	f.wantDenied("set role intern; delete from NAME.totals")
	f.takeOver(3, otherColumns, salaries)
	f.wantDenied("set role intern; table NAME.salaries")
	f.contains(f.exec("select reloptions from pg_class where oid = 'NAME.totals'::regclass"), "security_barrier")
	f.exec("drop schema NAME_v3 cascade")
	f.takeOver(3)
	f.wantDenied("set role intern; select total from NAME.totals")
}

func rowSecurity(f *fixture) {
	const tables = `alter table totals enable row level security; create policy own on totals using (id = current_user);
		grant select on totals to ann; create view names as select id from totals`
	f.add("ann", 1)
	f.add("bob", 2)
	f.exec("create role ann")
	f.takeOver(1, tables)
	f.exec("grant usage on schema NAME to ann; grant select on all tables in schema NAME to ann")
	f.wantDenied("set role ann; table NAME.names")
	f.serve(f.model(2, otherColumns, tables)).ready()
	f.awaitRows("set role ann; select id, pg_typeof(total) from NAME.totals", "[ann bigint]")
	// This is how version 0.4 has left its views.
	f.exec("alter view NAME.totals reset (security_invoker)")
	f.awaitRows("set role ann; select id from NAME.totals", "[ann]")
	f.serve(f.model(3)).await("status", "table totals would lose its row security")
}

func foreignKeys(f *fixture) {
	f.check(f.log.CreateTopics(f.Context(), client.EventStoreTopic("owners", 1)))
	model := func(version int) framework.Component {
		m := f.model(version, "create table owners (id text primary key); alter table totals add foreign key (id) references owners")
		postgres.Project(m, "owners", "added", func(b *postgres.Batch, at framework.Envelope, _ added) {
			b.Exec(`insert into owners values ($1)`, at.Key)
		})
		return m
	}
	f.add("a", 1, 2)
	f.add("orphan", 1)
	i := f.serve(model(1)).await("parked", "3 parked")
	_, err := f.log.Stream("owners", "a").Append(f.Context(), client.ExpectAny, newEvent(0))
	f.check(err)
	f.awaitRows("table NAME.totals", "[a 3 1 t]")
	f.contains(i.command("rebuild"), "equal to the live state")
	f.contains(f.serve(model(2)).ready().get("a", nil), "200 3.")
}

func reset(f *fixture) {
	f.takeOver(1)
	f.takeOver(2)
	f.exec("create schema NAME_v9") // It is not a read model's.
	f.contains(run(f.Context(), f.model(2, otherColumns), "reset", "--yes", "--brokers", strings.Join(f.cluster.Brokers(), ",")), "exit 0")
	f.awaitRows("select right(nspname, 2) from pg_namespace where nspname like 'NAME_%'", "[v9]")
	f.takeOver(2, otherColumns)
}

// startBeside runs a model in one program with a component that does not use PostgreSQL.
func (f *fixture) startBeside(m framework.Component) *instance {
	other := framework.NewReadModel[int](f.name + "-other")
	framework.Project(other, f.name, "added", nil, func(*int, added) {})
	ctx, cancel := context.WithCancel(f.Context())
	var running sync.WaitGroup
	i := &instance{fixture: f, address: testport.Address(f), stop: func() {
		cancel()
		running.Wait()
	}}
	args := append(f.flags(i.address), "--data", f.TempDir())
	f.Cleanup(i.stop)
	program := framework.Program{Name: "test", Out: f.Output(), Err: f.Output(), Getenv: os.Getenv}
	running.Go(func() { program.RunAll(ctx, "both", []framework.Component{m, other}, args) })
	return i
}

// serveBeside is startBeside, and waits until the program is ready.
func (f *fixture) serveBeside(m framework.Component) *instance {
	i := f.startBeside(m)
	testcluster.Eventually(f, "the program is ready", i.probe)
	return i
}

func (i *instance) probe(ctx context.Context) error {
	_, err := testcluster.Get(ctx, client.Security{}, i.address+"/readyz")
	return err
}
