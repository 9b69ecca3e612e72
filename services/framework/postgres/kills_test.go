package postgres_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/testpostgres"
	"github.com/stela-db/stela/tests/testcluster"
)

func TestKills(t *testing.T) {
	if testing.Short() {
		t.Skip("kills real processes under load")
	}
	// Without synchronous commits, a crash also loses transactions that the instances saw committed.
	server, cluster := testpostgres.Start(t, "synchronous_commit=off"), testcluster.New(t, 3)
	cluster.StartAll()
	f := newFixture(t, "kills", server, cluster)
	var written atomic.Int64
	stopLoad := startLoad(f, &written)
	defer stopLoad()
	progress := func() { f.awaitRows(fmt.Sprintf("select sum(total) > %d from NAME.totals", written.Load()+200), "[t]") }
	version, instances := 1, []*instance{f.spawn(1), f.spawn(1)}
	for round := range 6 {
		for n := range instances {
			progress()
			instances[n].stop()
			instances[n] = f.spawn(version)
		}
		progress()
		server.Crash()
		server.Restart()
		progress()
		cluster.Kill(1 + round%3)
		progress()
		cluster.Start(1 + round%3)
		cluster.AwaitReady()
		if round == 2 {
			version++
			interrupted := f.spawn(version)
			f.awaitRows("select count(*) > 0 from NAME_v2.totals", "[t]")
			interrupted.stop()
			next := []*instance{f.spawn(version), f.spawn(version)}
			watchTakeover(f, version)
			instances[0].stop()
			instances[1].stop()
			instances = next
		}
	}
	stopLoad()
	f.awaitRows("select sum(total), bool_and(in_order) from NAME.totals", fmt.Sprintf("[%d t]", written.Load()))
	f.contains(instances[0].ready().command("rebuild"), "equal to the live state")
	f.spawn(3).ready()
	if live, fresh := f.exec("table NAME_v2.totals order by id"), f.exec("table NAME_v3.totals order by id"); live != fresh {
		t.Errorf("live rows:\n%s\nfresh rows:\n%s", live, fresh)
	}
	t.Logf("%d events", written.Load())
}

// startLoad appends events with the amount 1, each exactly once, until it is stopped.
func startLoad(f *fixture, written *atomic.Int64) (stop func()) {
	const writers, streams, batch, maxAppends = 4, 25, 10, 20_000
	var stopped atomic.Bool
	var running sync.WaitGroup
	for writer := range writers {
		running.Go(func() {
			pace := time.Tick(20 * time.Millisecond)
			for n := 0; n < maxAppends && !stopped.Load(); n++ {
				<-pace
				events := make([]client.Event, batch)
				for i := range events {
					events[i] = newEvent(1)
				}
				if err := testcluster.Poll(f.Context(), func(ctx context.Context) error {
					_, err := f.log.Stream(f.name, fmt.Sprint(writer*streams+n%streams)).Append(ctx, client.Expected(n/streams*batch-1), events...)
					return err
				}); err != nil {
					f.Error(err)
					return
				}
				written.Add(batch)
			}
		})
	}
	return func() {
		stopped.Store(true)
		running.Wait()
	}
}

// watchTakeover reads the views until they show a version. No read may fail or go back in time.
func watchTakeover(f *fixture, want int) {
	deadline := time.Now().Add(testcluster.Timeout)
	for version, before := 0, 0; version != want; {
		var sum int
		_, err := fmt.Sscanf(f.exec("select sum(total), (select version from NAME.stela_version) from NAME.totals"), "[%d %d]", &sum, &version)
		if err != nil || sum < before || time.Now().After(deadline) {
			f.Fatalf("version %d has the sum %d after %d: %v", version, sum, before, err)
		}
		before = sum
	}
}
