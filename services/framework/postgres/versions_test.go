package postgres_test

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/tests/testcluster"
)

// manyKinds are declarations whose objects depend on each other, and all go with their version.
const manyKinds = `create type state as enum ('open'); create domain amount as integer check (value > 0);
	create cast (text as state) with inout;
	create table items (id serial primary key, state state, states state[], amount amount, total text references totals);
	create table days (day date) partition by range (day); create table any_day partition of days default;
	create function twice(n integer) returns integer immutable return 2 * n; create index on items (twice(id));
	create function keep() returns trigger language plpgsql as 'begin return new; end';
	create trigger keep before insert on items for each row execute function keep();
	create view open_items as table items; create materialized view counted as select count(*) from items`

func dependents(f *fixture) {
	f.takeOver(1, manyKinds)
	f.exec("create role guest; create index on NAME_v1.items (amount); create publication items for table NAME_v1.items")
	reset := func() string {
		return run(f.Context(), f.model(2), "reset", "--yes", "--brokers", strings.Join(f.cluster.Brokers(), ","))
	}
	for _, test := range []struct{ create, object string }{
		{"create table mine as select state from NAME.items", "table mine"},
		{"create table mine as select states from NAME.items", "table mine"},
		{"create table mine as select amount from NAME.items", "table mine"},
		{"create table mine (id integer references NAME_v1.items)", "table mine"},
		{"create table mine (id integer default nextval('NAME_v1.items_id_seq'))", "table mine"},
		{"create table mine () inherits (NAME_v1.totals)", "table mine"},
		{"create table mine partition of NAME_v1.days for values from ('2020-01-01') to ('2021-01-01')", "table mine"},
		{"create view mine as table NAME_v1.totals", "view mine"},
		{"create view NAME.mine as table NAME.totals", "view NAME.mine"},
		{"create materialized view mine as table NAME.open_items", "materialized view mine"},
		{"create function mine(NAME_v1.state) returns integer return 1", "function mine"},
		{"create table NAME_v1.mine (); alter table NAME_v1.mine owner to guest", "table NAME_v1.mine"},
	} {
		f.exec(test.create)
		if out := reset(); !strings.Contains(out, "mine") || !strings.HasSuffix(out, "exit 1") {
			f.Fatalf("%s: the reset prints %s", test.create, out)
		}
		f.exec("table NAME.items; drop " + test.object)
	}
	f.contains(reset(), "exit 0")
	f.awaitRows("select nspname from pg_namespace where nspname like 'NAME_%'", "")
}

func keptVersion(f *fixture) {
	if testing.Short() {
		f.Skip("an instance waits 15 seconds for the others")
	}
	f.takeOver(1, manyKinds)
	f.exec("create table mine as select 'open'::NAME_v1.state as state")
	f.takeOver(2, manyKinds)
	f.exec("update NAME_v1.stela_version set seen = now() - interval '2 hours'")
	f.takeOver(3, manyKinds)
	f.exec("update NAME_v2.stela_version set seen = now() - interval '2 hours'; create view report as table NAME.totals")
	i := f.serve(f.model(3, manyKinds)).await("status", "column state of table mine")
	f.awaitRows("select right(nspname, 2) from pg_namespace where nspname like 'NAME_v%' order by 1", "[v1][v3]")
	f.contains(f.exec("table mine; table report"), "[open]")
	i.ready().await("status", "column state of table mine")
}

func blockedTakeover(f *fixture) {
	f.add("a", 1)
	old := f.serve(f.model(1)).ready()
	f.exec("create view report as select total from NAME.totals")
	for i, test := range []struct{ tables, reason string }{
		{otherColumns, "view report depends on"},
		{"alter table totals add check (total > 1)", "fewer parked events"},
	} {
		for _, next := range []*instance{f.serve(f.model(2+i, test.tables)), f.startBeside(f.model(2+i, test.tables))} {
			next.awaitPage("/ops/status", test.reason)
			next.awaitAnnouncement(`"cannotTakeOver":true`)
			f.contains(fmt.Sprint(next.probe(f.Context())), "503")
			next.stop()
		}
	}
	// Without a live older version, waiting would only keep the program from serving.
	next := f.startBeside(f.model(2, otherColumns))
	next.awaitPage("/ops/status", "view report depends on")
	old.stop()
	f.awaitRows("select count(*) from pg_stat_activity where application_name = 'NAME_v1'", "[0]")
	f.exec("update NAME_v1.stela_version set seen = now() - interval '1 hour'")
	next.awaitPage("/metrics", `stela_service_unfolded_view_seconds{service="`+f.name+`"} 36\d\d`)
	next.awaitPage("/ops/status", "no instance has folded the views")
	next.awaitAnnouncement(`"viewsFrozen":true`)
	next.awaitAnnouncement(`"component":true`)
	next.stop()
	next = f.serveBeside(f.model(2, otherColumns))
	f.exec("drop view report")
	next.awaitPage("/metrics", `stela_service_unfolded_view_seconds{service="`+f.name+`"} \d\b`)
	f.serve(f.model(1)).ready().await("status", "version 2 has taken over")
}

// awaitAnnouncement waits until the instance has told the console something.
func (i *instance) awaitAnnouncement(want string) {
	i.Helper()
	testcluster.Eventually(i, "the instance announces "+want, func(ctx context.Context) error {
		end, err := i.log.EndOffsets(ctx, i.name+"-checkpoints")
		if err != nil {
			return err
		}
		var last string
		err = i.log.Replay(ctx, client.ReplayRequest{To: end, Visit: func(r client.Record) error {
			if strings.Contains(string(r.Value), `"address":"`+i.address+`"`) {
				last = string(r.Value)
			}
			return nil
		}})
		if err == nil && !strings.Contains(last, want) {
			err = fmt.Errorf("got %s", last)
		}
		return err
	})
}

// awaitPage requests a path until the response matches a pattern.
func (i *instance) awaitPage(path, pattern string) {
	i.Helper()
	testcluster.Eventually(i, path+" matches "+pattern, func(ctx context.Context) error {
		body, err := testcluster.Get(ctx, client.Security{}, i.address+path)
		if got := fmt.Sprintf("%s %v", body, err); !regexp.MustCompile(pattern).MatchString(got) {
			return fmt.Errorf("got %s", got)
		}
		return nil
	})
}
