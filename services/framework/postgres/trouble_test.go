package postgres_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/postgres"
)

// connect returns a session that lasts until the test ends.
func (f *fixture) connect() (exec func(statements string)) {
	conn, err := pgx.Connect(f.Context(), f.url)
	f.check(err)
	f.Cleanup(func() { conn.Close(context.Background()) })
	return func(statements string) {
		f.Helper()
		_, err := conn.Exec(f.Context(), strings.ReplaceAll(statements, "NAME", f.name))
		f.check(err)
	}
}

func badValues(f *fixture) {
	statements := map[string]string{ // by the key that PostgreSQL rejects
		"pots & pans": "select $1::text::ltree",
		"two words":   "select to_tsquery($1)",
		"a=>":         "select $1::text::hstore",
		"klingon":     "select to_tsvector($1::text::regconfig, '')",
		"a.b.c":       "select $1::text::regconfig",
		"nowhere":     "select $1::regclass",
		"custom":      "select reject($1)",
	}
	m := postgres.NewReadModel(f.name, postgres.Config{URL: f.url, Tables: totalsTable + `;
		create extension ltree; create extension hstore;
		create function reject(text) returns void language plpgsql as $$ begin raise sqlstate 'U0001'; end $$`})
	postgres.Project(m, f.name, "added", func(b *postgres.Batch, at framework.Envelope, e added) {
		b.Exec(upsert, at.Key, e.Amount, at.Version)
		if statement := statements[at.Key]; statement != "" {
			b.Exec(statement, at.Key)
		}
	})
	for key := range statements {
		f.add(key, 1)
	}
	f.add("good", 1)
	f.serve(m).await("parked", fmt.Sprint(len(statements), " parked"))
	f.awaitTotals("[good 1]")
}

// generalErrors has errors that come after the statement was prepared, but would hit every event.
func generalErrors(f *fixture) {
	f.exec(`create role clerk login; grant create on database NAME to clerk;
		create function audit() returns trigger language plpgsql
		as 'begin insert into missing values (1); return null; end'`)
	m := postgres.NewReadModel(f.name, postgres.Config{URL: f.url + "&user=clerk", Version: 1, Tables: totalsTable})
	postgres.Project(m, f.name, "added", func(b *postgres.Batch, at framework.Envelope, e added) {
		b.Exec(upsert+" returning t.*", at.Key, e.Amount, at.Version)
	})
	f.add("a", 1)
	i := f.serve(m).ready()
	const alter = "alter table NAME_v1.totals "
	for n, test := range []struct{ trouble, message, cure string }{
		{"revoke insert on NAME_v1.totals from clerk", "permission denied", "grant insert on NAME_v1.totals to clerk"},
		{alter + "rename to away", `"totals" does not exist`, "alter table NAME_v1.away rename to totals"},
		{alter + "drop constraint totals_pkey", "no unique or exclusion constraint", alter + "add primary key (id)"},
		{
			"create trigger audit after update on NAME_v1.totals execute function audit()", `"missing" does not exist`,
			"drop trigger audit on NAME_v1.totals",
		},
		{alter + "add note text", "  ready  ", ""}, // The prepared statement has another result now.
	} {
		f.exec(test.trouble)
		f.add("a", 1)
		i.await("status", test.message)
		f.exec(test.cure)
		f.awaitTotals(fmt.Sprintf("[a %d]", n+2))
	}
}

func foreignTriggers(f *fixture) {
	f.add("a", 1)
	m := f.model(1)
	postgres.OnErase(m, f.name, func(b *postgres.Batch, key string) { b.Exec(`delete from totals where id = $1`, key) })
	f.serve(m).ready()
	f.exec(`create table audit (id text); create role auditor;
		create function audit() returns trigger language plpgsql
		as 'begin insert into audit values (1); return null; end';
		create trigger audit after update on NAME_v1.totals for each row execute function audit()`)
	f.add("a", 1)
	f.awaitRows("select total, (select count(*) from audit) from NAME.totals", "[2 1]")
	f.exec("alter function audit owner to auditor; alter function audit set schema NAME_v1")
	f.add("a", 1)
	f.awaitRows("select total, (select count(*) from audit) from NAME.totals", "[3 2]")
	f.exec(`drop function NAME_v1.audit cascade;
		create table remarks (id text references NAME_v1.totals on delete cascade); insert into remarks values ('a')`)
	_, err := f.log.Stream(f.name, "a").Erase(f.Context(), client.ExpectAny, 3)
	f.check(err)
	f.awaitRows("table NAME.totals; table remarks", "")
}

// troubleAtStart starts a program with another component while its read model cannot work.
func troubleAtStart(f *fixture) {
	f.exec("create role teller login; grant create on database NAME to teller")
	teller := *f
	teller.url += "&user=teller"
	teller.takeOver(1)
	exec := f.connect()
	for n, test := range []struct{ trouble, message, cure string }{
		{
			"alter role teller set default_transaction_read_only = on", `read-only transaction \(SQLSTATE 25006\)"`,
			"alter role teller reset all",
		},
		{"revoke insert on NAME_v1.totals from teller", "permission denied", "grant insert on NAME_v1.totals to teller"},
		{
			"insert into NAME_v1.stela_checkpoint table NAME_v1.stela_checkpoint", "drop the schema to rebuild it",
			"drop schema NAME_v1 cascade",
		},
	} {
		exec(test.trouble)
		f.add("a", 1)
		i := teller.serveBeside(teller.model(1))
		i.awaitPage("/ops/status", test.message)
		exec(test.cure)
		f.awaitTotals(fmt.Sprintf("[a %d]", n+1))
		i.stop()
	}
}

// lateMistake finds after the start what would have ended the start.
func lateMistake(f *fixture) {
	i := f.serve(f.model(1)).ready()
	f.exec(`create table saved as table NAME_v1.stela_version; update NAME_v1.stela_version set fingerprint = 'other';
		alter table NAME_v1.stela_checkpoint rename to away`)
	i.await("status", "raise Config.Version")
	f.exec(`update NAME_v1.stela_version set fingerprint = (select fingerprint from saved);
		alter table NAME_v1.away rename to stela_checkpoint`)
	i.ready()
}

func rewrittenTable(f *fixture) {
	f.add("a", 1)
	i := f.serve(f.model(1)).ready()
	exec := f.connect()
	for _, rewrite := range []string{
		"alter table NAME_v1.totals add noise float default random()",
		"create table saved as table NAME_v1.totals; truncate NAME_v1.totals; insert into NAME_v1.totals table saved",
	} {
		exec("begin;" + rewrite)
		var response string
		var query sync.WaitGroup
		query.Go(func() { response = i.get("a", nil) })
		f.awaitRows("select count(*) from pg_locks where relation = 'NAME_v1.totals'::regclass and not granted", "[1]")
		exec("commit")
		query.Wait()
		f.contains(response, "200 1.")
	}
}

// slowBatch ends each transaction at its fourth event, as transaction_timeout and statement_timeout would.
func slowBatch(f *fixture) {
	f.add("a", slices.Repeat([]any{1}, 20)...)
	for version, end := range []string{"pg_terminate_backend", "pg_cancel_backend"} {
		m := postgres.NewReadModel(f.name, postgres.Config{URL: f.url, Version: version, Tables: totalsTable})
		postgres.Project(m, f.name, "added", func(b *postgres.Batch, at framework.Envelope, e added) {
			b.Exec(upsert, at.Key, e.Amount, at.Version)
			b.Exec(`select ` + end + `(pg_backend_pid()), pg_sleep(1)
				where length(set_config('test.events', concat(current_setting('test.events', true), '.'), true)) > 3`)
		})
		i := f.serve(m).ready()
		f.awaitRows("table NAME.totals", "[a 20 19 t]")
		f.contains(i.command("rebuild"), "equal to the live state")
		i.stop()
	}
}

func latin1(f *fixture) {
	f.admin("drop database NAME")
	f.admin("create database NAME encoding 'LATIN1' template template0")
	const read = "set client_encoding = 'UTF8'; select id, total from NAME.totals"
	f.add("Müller", 1)
	i := f.serve(f.model(1)).ready()
	f.contains(f.exec(read), "[Müller 1]")
	f.contains(i.get("Müller", nil), "200 1.")
	i.stop()
	// This is how version 0.8 has left its schemas. Their keys must go on matching those of new events.
	f.exec(`update NAME_v1.stela_version set fingerprint = left(fingerprint, 64);
		update NAME_v1.totals set id = 'Müller'`)
	f.add("Müller", 2)
	i = f.serve(f.model(1)).ready().await("status", "raise Config.Version")
	f.contains(i.get("Müller", nil), "200 3.")
	i = f.serve(f.model(2)).ready()
	f.awaitRows(read, "[Müller 3]")
	f.add("李", 1)
	i.await("parked", "has no equivalent in encoding")
}
