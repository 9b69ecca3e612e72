package framework_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/tests/testcluster"
)

type (
	billIssued  struct{ Until time.Time }
	billPaid    struct{}
	billExpired struct{}
	billMailed  struct{}
	bill        struct {
		Until                 time.Time
		Paid, Expired, Mailed bool
	}
)

func bills() *framework.Entity[bill] {
	c := framework.NewEntity[bill]("bills")
	framework.Event(c, "issued", func(s *bill, e billIssued) { s.Until = e.Until })
	framework.Event(c, "paid", func(s *bill, _ billPaid) { s.Paid = true })
	framework.Event(c, "expired", func(s *bill, _ billExpired) { s.Expired = true })
	framework.Event(c, "mailed", func(s *bill, _ billMailed) { s.Mailed = true })
	mail := framework.NewCall(c, "mail", func(context.Context, string, string) (billMailed, error) { return billMailed{}, nil },
		func(d *framework.Decider, _ bill, _ string, e billMailed) error { return d.Append(e) })
	expiry := framework.NewTimer(c, "expiry", func(d *framework.Decider, s bill, e billExpired) error {
		if s.Paid {
			return nil
		}
		mail.Start(d, "expired")
		return d.Append(e)
	})
	framework.Command(c, "issue", func(d *framework.Decider, _ bill, e billIssued) error {
		if d.Exists() {
			return framework.Refuse("exists")
		}
		expiry.Start(d, e.Until, billExpired{})
		return d.Append(e)
	})
	framework.Command(c, "panic", func(*framework.Decider, bill, struct{}) error { panic("boom") })
	framework.Command(c, "fail", func(*framework.Decider, bill, struct{}) error { return context.Canceled })
	framework.On(c, "transfers", "", nil, func(d *framework.Decider, _ bill, e billPaid) error { return d.Append(e) })
	c.StartAt("transfers", "", time.Time{})
	return c
}

// runComponent runs a component on an empty state until stop is called or the test ends.
func runComponent(t *testing.T, log *client.Client, c framework.Component, now func() time.Time) (service *framework.Service, stop func()) {
	t.Helper()
	return runDefinition(t, c.Definition(), framework.Config{
		Client: log, Topics: c.Topics(), Address: "127.0.0.1:0", Now: now, State: state.Config{FS: vfs.NewMem(), Dir: "state"},
	})
}

func runDefinition(t *testing.T, definition framework.Definition, config framework.Config) (service *framework.Service, stop func()) {
	t.Helper()
	service = framework.New(definition, config)
	ctx, cancel := context.WithCancel(t.Context())
	var wait sync.WaitGroup
	wait.Go(func() {
		if err := service.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	stop = func() { cancel(); wait.Wait() }
	t.Cleanup(stop)
	testcluster.Eventually(t, "the service is ready", func(context.Context) error { return service.Ready() })
	return service, stop
}

func awaitComponentState(t *testing.T, service *framework.Service, c framework.Component, stream string, want any) {
	t.Helper()
	testcluster.Eventually(t, "the state of "+stream, func(context.Context) error {
		return service.Read(func(tx *state.Tx) error {
			if got, _ := c.State(tx, stream); got != want {
				return fmt.Errorf("got %+v, want %+v", got, want)
			}
			return nil
		})
	})
}

// The transfers come from a transactional Kafka producer, so their topic has aborted records and
// ends with a marker.
func TestTypedServiceAfterAnOutage(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cluster, ctx := testcluster.Embedded(t, 1), t.Context()
	log, err := client.New(cluster.ClientConfig())
	must(err)
	t.Cleanup(func() { log.Close() })
	must(log.CreateTopics(ctx, client.Topic{Name: "transfers", Partitions: 1, Configs: keepsAll}))
	var offset atomic.Int64 // of the services' clock; the log rejects events from the future
	offset.Store(int64(-2 * time.Hour))
	now := func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
	c, until := bills(), now().Add(time.Hour).UTC().Truncate(time.Second)
	service, stop := runComponent(t, log, c, now)
	send := func(name, stream, body string) (framework.Result, error) {
		in, err := c.NewCommand(name, stream, "", []byte(body))
		must(err)
		return service.Command(ctx, in)
	}
	for _, name := range []string{"panic", "fail"} {
		if _, err := send(name, "paid", ""); err == nil {
			t.Errorf("command %s succeeded", name)
		}
	}
	issue := fmt.Sprintf(`{"Until":%q}`, until.Format(time.RFC3339))
	for _, step := range [][2]string{{"paid", ""}, {"aborted", ""}, {"paid", "exists"}} {
		if result, err := send("issue", step[0], issue); err != nil || result.Refusal != step[1] {
			t.Fatalf("%v: %+v, %v", step, result, err)
		}
	}
	stop()

	bank, err := kgo.NewClient(kgo.SeedBrokers(cluster.Brokers()...), kgo.TransactionalID("bank"), kgo.DefaultProduceTopic("transfers"))
	must(err)
	defer bank.Close()
	for _, key := range []string{"paid", "aborted"} {
		must(bank.BeginTransaction())
		must(bank.ProduceSync(ctx, &kgo.Record{Key: []byte(key), Value: []byte("{}"), Timestamp: now()}).FirstErr())
		must(bank.EndTransaction(ctx, key == "paid"))
	}
	offset.Store(0)
	service, stop = runComponent(t, log, c, now)
	awaitComponentState(t, service, c, "aborted", bill{Until: until, Expired: true, Mailed: true})
	awaitComponentState(t, service, c, "paid", bill{Until: until, Paid: true})

	m := framework.NewReadModel[int]("totals")
	framework.Project(m, "transfers", "", func(string, billPaid) string { return "all" }, func(n *int, _ billPaid) { *n++ })
	framework.Project(m, "bills", "issued", func(string, billIssued) string { return "all" }, func(n *int, _ billIssued) { *n += 10 })
	service, _ = runComponent(t, log, m, now)
	awaitComponentState(t, service, m, "all", 21)

	// A new state starts at the oldest transfer that is left, and its timers do not wait for others.
	stop()
	end, err := log.EndOffsets(ctx, "transfers")
	must(err)
	var before kadm.Offsets
	before.AddOffset("transfers", 0, end.Offset("transfers", 0), -1)
	deleted, err := kadm.NewClient(bank).DeleteRecords(ctx, before)
	must(errors.Join(err, deleted.Error()))
	service, _ = runComponent(t, log, c, now)
	_, err = send("issue", "late", issue)
	must(err)
	awaitComponentState(t, service, c, "late", bill{Until: until, Expired: true, Mailed: true})
}
