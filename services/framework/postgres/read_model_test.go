package postgres_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/internal/testkit/testpostgres"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/framework/postgres"
	"github.com/stela-db/stela/services/web"
	"github.com/stela-db/stela/tests/testcluster"
)

// The cases share their servers and mostly wait, so they all run at once.
func TestReadModel(t *testing.T) {
	server, cluster := testpostgres.Start(t, "max_connections=300"), testcluster.Embedded(t, 1)
	var cases sync.WaitGroup
	for name, test := range map[string]func(*fixture){
		"instances": twoInstances, "parking": parking, "erasure": erasure, "versions": versions, "rollbacks": rollback,
		"restored": restored, "mistakes": mistakes, "plain": plainTopic, "secrets": personalValues, "drops": dropsReachVersions,
		"frozen": frozenInstance, "chunks": longBatch, "careless": careless, "captured": publication, "extensions": extensions,
		"pooled": pooled, "revoked": revokedGrants, "policies": rowSecurity, "children": foreignKeys,
		"kept": keptVersion, "blocked": blockedTakeover, "rejected": badValues,
		"general": generalErrors, "triggers": foreignTriggers, "troubled": troubleAtStart, "late": lateMistake,
		"rewritten": rewrittenTable, "slow": slowBatch, "latin": latin1,
	} {
		cases.Go(func() { t.Run(name, func(t *testing.T) { test(newFixture(t, name, server, cluster)) }) })
	}
	cases.Wait()
	// A reset deletes its checkpoint topic, which every other program reads at its first start.
	t.Run("resets", func(t *testing.T) { reset(newFixture(t, "resets", server, cluster)) })
	t.Run("dependents", func(t *testing.T) { dependents(newFixture(t, "dependents", server, cluster)) })
	t.Run("outage", func(t *testing.T) { outage(newFixture(t, "outage", server, cluster)) })
}

func twoInstances(f *fixture) {
	both := []*instance{f.serve(f.model(1)), f.serve(f.model(1))}
	i := both[0].ready()
	both[1].ready()
	for n := 1; n <= 20; n++ {
		f.add("a", 1, 2)
		f.contains(both[n%2].getNewest("a"), fmt.Sprintf("200 %d.", 3*n))
	}
	f.awaitRows("table NAME.totals", "[a 60 39 t]")
	f.contains(i.get("b", nil), "404 ")
	f.contains(i.get("a", client.Offsets{f.name: {1000}}), "has not reached the Consistency-Token")
	f.contains(i.command("rebuild"), "rebuilt from 40 events: equal to the live state")
	f.contains(i.command("rebuild --switch"), "switches only to a new version")
	f.exec("update NAME_v1.totals set total = 61")
	f.contains(i.command("rebuild"), "the rebuilt tables differ")
	f.awaitRows("select nspname from pg_namespace where nspname like '%rebuild%'", "")
}

func parking(f *fixture) {
	f.add("check", 5, -1, 2)
	f.add("good", 1, 2, 3)
	f.add("huge", 1<<40, 1)
	f.add("json", `"text"`, 1)
	f.add("panic", panicAmount, 1)
	i := f.serve(f.model(1)).ready()
	f.add("check", 10)
	i.await("parked", "9 parked")
	f.awaitTotals("[check 5][good 6]")
	for _, reason := range []string{"violates check constraint", "greater than maximum", "parse the value", "unlucky (at postgres/fixture_test.go:", "waits behind"} {
		f.contains(i.command("parked"), reason)
	}
	f.contains(i.command("status"), "9 events are parked")
	f.contains(i.command("rebuild"), "equal to the live state")
	f.contains(i.command("parked replay"), "0 replayed, 9 left")
	f.exec("alter table NAME_v1.totals drop constraint totals_total_check")
	f.contains(i.command("parked replay"), "3 replayed, 6 left")
	f.awaitRows("select * from NAME.totals where id = 'check'", "[check 16 3 t]")
	f.contains(i.command("parked drop --all"), "3 dropped, 0 left")
	f.awaitTotals("[check 16][good 6][huge 1][json 1][panic 1]")
	// The drops outlive the schema, and the new one has the constraint again.
	f.exec("drop schema NAME_v1 cascade")
	f.awaitTotals("[check 5][good 6][huge 1][json 1][panic 1]")
}

// longBatch has a rejected event in a later chunk, and more different statements than a connection keeps.
func longBatch(f *fixture) {
	amounts := slices.Repeat([]any{1}, 700)
	amounts[690] = -1
	f.add("a", amounts...)
	m := postgres.NewReadModel(f.name, postgres.Config{URL: f.url, Tables: totalsTable + notNegative})
	postgres.Project(m, f.name, "added", func(b *postgres.Batch, at framework.Envelope, e added) {
		b.Exec(fmt.Sprint("select ", at.Version))
		b.Exec(upsert, at.Key, e.Amount, at.Version)
	})
	f.serve(m).await("parked", "10 parked")
	f.awaitRows("table NAME.totals", "[a 690 689 t]")
}

func dropsReachVersions(f *fixture) {
	f.add("a", 1, 50, 2)
	lenient := f.serve(f.model(1)).ready()
	const limit = "alter table totals add check (total < 50)"
	second, third := f.serve(f.model(2, limit)), f.serve(f.model(3, limit))
	second.await("status", "version 1 stays published")
	third.await("status", "version 1 stays published")
	f.contains(f.exec("select total from NAME.totals"), "[53]")
	f.contains(second.command("parked drop --key a"), "1 dropped, 0 left")
	f.awaitRows("select v.version, total from NAME.totals, NAME.stela_version v", "[3 3]")
	lenient.await("status", "was dropped afterwards")
}

func erasure(f *fixture) {
	f.add("a", 1, -5)
	f.add("b", 2)
	f.add("c", 3)
	erase := func(key string, before int64) {
		_, err := f.log.Stream(f.name, key).Erase(f.Context(), client.ExpectAny, before)
		f.check(err)
		f.add(key, 7)
	}
	i := f.serve(f.model(1)).ready()
	erase("a", 2)
	i.await("parked", "declare OnErase for topic erasure\"\n1 parked").stop()
	m := f.model(1)
	postgres.OnErase(m, f.name, func(b *postgres.Batch, key string) {
		b.Exec(`delete from totals where id = @key`, pgx.NamedArgs{"key": key})
	})
	i = f.serve(m).ready()
	erase("b", 1)
	f.contains(i.getNewest("b"), "404 ")
	f.awaitTotals("[c 3]")
	f.awaitRows("select count(*) from NAME_v1.stela_parked", "[0]")
	f.contains(i.command("rebuild"), "equal to the live state")
}

func versions(f *fixture) {
	f.add("a", 1)
	old := f.serve(f.model(1, "create table obsolete ()")).ready()
	f.exec(`create role analyst; grant usage on schema NAME to analyst; grant select on NAME.totals to analyst;
		create view report as select total from NAME.totals`)
	next := f.serve(f.model(2, "alter table totals alter total type bigint")).await("status", "view report depends on")
	f.awaitRows("table NAME.obsolete; table report", "[1]")
	f.exec("drop view report")
	f.awaitRows("set role analyst; select pg_typeof(total), to_regclass('NAME.obsolete') is null from NAME.totals", "[bigint t]")
	f.add("a", 2)
	f.contains(old.getNewest("a"), "200 3.")
	old.await("status", "version 2 has taken over")
	f.exec("drop view NAME.totals")
	f.awaitTotals("[a 3]")
	f.awaitRows("set role analyst; select total from NAME.totals", "[3]")
	next.stop()
	f.awaitRows("select count(*) from pg_stat_activity where application_name = 'NAME_v2'", "[0]")
	f.exec("update NAME_v2.stela_version set seen = now() - interval '10 seconds'")
	old.await("status", "version 2 has the views but no instance")
}

func rollback(f *fixture) {
	if testing.Short() {
		f.Skip("an instance waits 15 seconds for the others")
	}
	f.serve(f.model(2)).ready().stop()
	f.serve(f.model(3)).ready().stop()
	f.exec("update NAME_v2.stela_version set seen = now() - interval '2 hours'; update NAME_v3.stela_version set seen = now() - interval '2 minutes'")
	f.add("a", 1)
	f.add("parked", -1)
	f.serve(f.model(1))
	f.awaitTotals("[a 1]")
	f.awaitRows("select right(nspname, 2) from pg_namespace where nspname like 'NAME_v%' order by 1", "[v1][v3]")
}

func frozenInstance(f *fixture) {
	if testing.Short() {
		f.Skip("an instance waits 5 seconds for the lock")
	}
	f.serve(f.model(1)).ready()
	frozen, err := pgx.Connect(f.Context(), f.url+"&application_name=frozen_v1")
	f.check(err)
	defer frozen.Close(f.Context())
	_, err = frozen.Exec(f.Context(), "begin; select from frozen_v1.stela_checkpoint for update; insert into frozen_v1.totals values ('a', 1)")
	f.check(err)
	f.add("a", 1)
	f.awaitTotals("[a 1]")
}

func restored(f *fixture) {
	f.add("a", 1)
	f.serve(f.model(1)).ready().stop()
	f.admin("create database backup template NAME")
	f.exec("create table c as table NAME_v1.stela_checkpoint")
	f.add("a", 2)
	i := f.serve(f.model(1)).ready()
	// A restore in place breaks no connection, so only the checkpoint shows it.
	f.exec(`set search_path = NAME_v1; update stela_checkpoint set checkpoint = (table public.c);
		update totals set total = 1, version = 0; update stela_streams set events = 1`)
	if got := i.get("a", nil); got == "200 1." {
		f.Error("a query has gone back in time")
	}
	f.add("a", 4)
	f.awaitRows("table NAME.totals", "[a 7 2 t]")
	for _, template := range []string{"backup", "template1"} {
		f.admin("drop database NAME with (force)")
		i.await("status", `database "restored" does not exist`)
		f.admin("create database NAME template " + template)
		f.awaitRows("table NAME.totals", "[a 7 2 t]")
	}
}

func outage(f *fixture) {
	f.add("parked", -1)
	i := f.serve(f.model(1)).ready()
	beside := f.serveBeside(f.model(1))
	f.server.Crash()
	f.add("a", 1)
	f.contains(i.get("a", nil), "503 ")
	i.await("status", "waiting for PostgreSQL: failed to connect")
	i.awaitPage("/ops/status", `"lagEvents":1,`)
	i.awaitPage("/ops/status", `"lagSeconds":[1-9]`)
	i.awaitPage("/ops/status", `"parked":1,`)
	i.awaitAnnouncement(`"parkedEvents":1,"waitsForDatabase":true`)
	if i.probe(f.Context()) == nil {
		f.Error("a program with only this model is ready")
	}
	f.check(beside.probe(f.Context()))
	late := f.serveBeside(f.model(1))
	f.contains(late.get("a", nil), "503 ")
	late.awaitAnnouncement(`"waitsForDatabase":true,"lag":-1`)
	f.server.Restart()
	f.awaitTotals("[a 1]")
}

func mistakes(f *fixture) {
	f.wantExit(totals(f.name, postgres.Config{}), "is empty: set it, as in postgres://user@host/database")
	f.wantExit(totals("public", postgres.Config{URL: f.url}), "without a version")
	f.wantExit(f.model(1, "create tabel x"), "correct Config.Tables")
	f.wantExit(f.model(1, "create table public.shared ()"), "neither unlogged nor temporary")
	f.wantExit(f.model(1, "create unlogged table lossy ()"), "neither unlogged nor temporary")
	f.add("a", 1)
	const rename = "alter table totals rename total to sum"
	i := f.serve(f.model(1, rename)).await("status", `column "total" of relation "totals" does not exist`)
	f.exec("alter table NAME_v1.totals rename sum to total")
	f.awaitTotals("[a 1]")
	i.stop()
	f.wantExit(f.model(1), "raise Config.Version")
	f.exec(`update NAME_v1.stela_checkpoint set checkpoint = jsonb_set(checkpoint, '{origin,cluster}', '"earlier"')`)
	f.wantExit(f.model(1, rename), "the log has lost: delete the PostgreSQL schema mistakes_v1 to rebuild it")
}

func careless(f *fixture) {
	running := func(statement string) framework.Component {
		m := postgres.NewReadModel(f.name, postgres.Config{URL: f.url, Version: 2, Tables: totalsTable})
		postgres.Project(m, f.name, "added", func(b *postgres.Batch, _ framework.Envelope, _ added) { b.Exec(statement) })
		return m
	}
	f.add("a", 1)
	f.serve(f.model(1)).ready().stop()
	f.exec("create table public.shared as select 1 as n")
	for _, statement := range []string{"update shared set n = 2", "truncate shared", "update careless.totals set total = 2"} {
		f.wantExit(running(statement), "name it without a schema")
	}
	f.wantExit(f.model(3, `create function leak() returns trigger language plpgsql
		as 'begin update shared set n = 2; return null; end';
		create trigger leak after insert on totals execute function leak()`), "name it without a schema")
	f.awaitRows("select n, total from shared, NAME.totals", "[1 1]")
	f.serve(running("select $1::int from shared")).await("status", "1 parameters and 0 arguments").stop()
}

// plainTopic covers what only Kafka producers and administrators do.
func plainTopic(f *fixture) {
	ctx, topic := f.Context(), client.Topic{Name: "clicks", Partitions: 1}
	f.check(f.log.CreateTopics(ctx, topic))
	connect := func() *kgo.Client {
		kafka, err := kgo.NewClient(kgo.SeedBrokers(f.cluster.Brokers()...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.TransactionalID("clicks"))
		f.check(err)
		f.Cleanup(kafka.Close)
		return kafka
	}
	produce := func(partition int32, value string, end kgo.TransactionEndTry) {
		kafka := connect()
		f.check(kafka.BeginTransaction())
		f.check(kafka.ProduceSync(ctx, &kgo.Record{Topic: topic.Name, Partition: partition, Value: []byte(value)}).FirstErr())
		f.check(kafka.EndTransaction(ctx, end))
	}
	m := f.model(1)
	postgres.Project(m, topic.Name, "", func(b *postgres.Batch, at framework.Envelope, n int) { b.Exec(upsert, "all", n, at.Version) })
	produce(0, "1", kgo.TryCommit)
	produce(0, "10", kgo.TryAbort)
	i, admin := f.serve(m).ready(), kadm.NewClient(connect())
	_, err := admin.CreatePartitions(ctx, 1, topic.Name)
	f.check(err)
	produce(1, "2", kgo.TryCommit)
	f.awaitRows("select total, version from NAME.totals", "[3 -1]")
	i.stop()
	_, err = admin.DeleteTopic(ctx, topic.Name)
	f.check(err)
	f.check(f.log.CreateTopics(ctx, topic))
	f.wantExit(m, "another cluster: delete the PostgreSQL schema plain_v1 to rebuild it")
}

// personalValues also runs the model beside another component.
func personalValues(f *fixture) {
	type joined struct {
		Mail personal.Value[string] `personal:"stream"`
	}
	ctx, keys := f.Context(), personal.NewKeys(f.log, personal.DefaultTopic)
	f.check(f.log.CreateTopics(ctx, keys.Topic()))
	sealed, err := keys.Marshal(ctx, "ann", joined{personal.Of("ann@example.org")})
	f.check(err)
	for key, data := range map[string][]byte{"ann": sealed, "bob": []byte(`{"Mail":"bob@example.org"}`)} {
		_, err = f.log.Stream(f.name, key).Append(ctx, client.ExpectAny, client.Event{ID: "1", Type: "joined", Source: "/test", Data: data})
		f.check(err)
	}
	m := f.model(1, "create table members (mail jsonb)")
	postgres.Project(m, f.name, "joined", func(b *postgres.Batch, _ framework.Envelope, e joined) {
		b.Exec(`insert into members values ($1)`, e.Mail)
	})
	postgres.Query(m, "/all/members", func(ctx context.Context, tx pgx.Tx, _ *web.Request) ([]joined, error) {
		rows, _ := tx.Query(ctx, `table members`)
		return pgx.CollectRows(rows, pgx.RowToStructByName[joined])
	})
	i := f.serveBeside(m)
	f.contains(i.get("all/members", nil), `200 [{"Mail":"ann@example.org"}]`)
	if stored := f.exec("table NAME.members"); strings.Contains(stored, "example.org") {
		f.Errorf("the table has plaintext: %s", stored)
	}
	f.awaitRows("select convert_from(record, 'UTF8')::jsonb ? 'value' from NAME_v1.stela_parked", "[f]")
}
