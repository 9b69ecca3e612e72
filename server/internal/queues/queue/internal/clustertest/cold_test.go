package clustertest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/tests/testtier"
)

// withOutages runs a test with three nodes for each kind of outage. Its client talks to a follower.
func withOutages(t *testing.T, configs []string, test func(*fixture, *testtier.Tier, testtier.Fault)) {
	for _, fault := range []testtier.Fault{testtier.Hangs, testtier.Fails} {
		t.Run(string(fault), func(t *testing.T) {
			tier := &testtier.Tier{Dir: t.TempDir()}
			withQueue(t, 3, configs, func(f *fixture) {
				config := f.ClientConfig()
				config.HTTP = []string{f.HTTP(f.follower())}
				f.queue = f.connect(config).Queue("q")
				test(f, tier, fault)
			}, tier.Configure)
		})
	}
}

func (f *fixture) follower() int { return f.leader()%3 + 1 }

func (f *fixture) soon() context.Context {
	ctx, cancel := context.WithTimeout(f.t.Context(), 8*time.Second)
	f.t.Cleanup(cancel)
	return ctx
}

// expectOutage checks that a receive neither delivers nor says that the queue is empty.
func (f *fixture) expectOutage() {
	f.t.Helper()
	if messages, err := f.queue.Receive(f.soon(), topic, 100, 0); err == nil {
		f.t.Fatalf("got %d messages, want an error", len(messages))
	}
}

func TestColdBacklogLosesNoAttempt(t *testing.T) {
	withOutages(t, []string{"share.record.lock.duration.ms=1000"}, func(f *fixture, tier *testtier.Tier, fault testtier.Fault) {
		f.send("a", "b")
		testtier.Freeze(f.t, f.admin, topic)
		for _, node := range []int{f.leader(), f.follower()} {
			tier.SetFor(node, fault)
			f.expectOutage()
			tier.SetFor(node, testtier.None)
		}
		messages, err := f.queue.Receive(f.t.Context(), topic, 100, 5*time.Second)
		if len(messages) != 2 || messages[0].Deliveries != 1 || messages[1].Deliveries != 1 {
			f.t.Errorf("got %+v (%v), want two first deliveries", messages, err)
		}
	})
}

func TestAcknowledgementsAndStatusIgnoreOutage(t *testing.T) {
	withOutages(t, nil, func(f *fixture, tier *testtier.Tier, fault testtier.Fault) {
		f.send("a")
		receipts := f.expect("a")
		f.send("b", "c")
		testtier.Freeze(f.t, f.admin, topic)
		tier.Set(fault)
		cancelled := make(chan error, 1)
		go func() { cancelled <- f.queue.Cancel(f.t.Context(), topic, 0, 2) }()
		f.expectOutage()
		began := time.Now()
		f.acknowledge(client.Outcomes{Accept: receipts})
		status, err := f.queue.Describe(f.t.Context())
		f.check(err)
		for _, path := range []string{"/metrics", "/v1/cluster/health"} {
			if code, body := f.GetFrom(f.leader(), path); code != 200 {
				f.t.Errorf("%s: %d %s", path, code, body)
			}
		}
		if took := time.Since(began); took >= testtier.RoundTrip || status.Backlog != 2 || status.OldestAgeMs < 8000 {
			f.t.Errorf("after %v: %+v", took, status.QueueCounts)
		}
		tier.Set(testtier.None)
		f.check(<-cancelled)
		f.expect("b")
	})
}

func TestDownloadWakesWorkers(t *testing.T) {
	tier := &testtier.Tier{Dir: t.TempDir()}
	withQueue(t, 3, nil, func(f *fixture) {
		for _, node := range []int{f.leader(), f.follower()} {
			config := f.ClientConfig()
			config.HTTP = []string{f.HTTP(node)}
			f.queue = f.connect(config).Queue("q")
			f.send("a")
			testtier.Freeze(f.t, f.admin, topic)
			began := time.Now()
			if f.acknowledge(client.Outcomes{Accept: f.expect("a")}); time.Since(began) > 7*testtier.RoundTrip {
				f.t.Errorf("node %d took %v", node, time.Since(began))
			}
		}
		f.send("b")
		testtier.Freeze(f.t, f.admin, topic)
		tier.Set(testtier.Hangs)
		c := f.consumer("q", topic)
		defer c.Close()
		early := slices.Concat(c.poll(1), c.poll(1), c.poll(1))
		tier.Set(testtier.None)
		began := time.Now()
		if got := c.poll(1); len(early) != 0 || len(got) != 1 || got[0].DeliveryCount() != 1 || time.Since(began) > 4*testtier.RoundTrip {
			f.t.Errorf("got %v and then %v after %v", early, got, time.Since(began))
		}
	}, tier.Configure)
}

func TestColdKeysKeepTheirOrder(t *testing.T) {
	withOutages(t, []string{"share.key.order.enable=true"}, func(f *fixture, tier *testtier.Tier, fault testtier.Fault) {
		for i := range 3 { // Each pair has a slice of its own.
			f.send(fmt.Sprint("a", i), fmt.Sprint("b", i))
			f.acknowledge(client.Outcomes{Return: f.expect("a0", "b0")})
			testtier.Freeze(f.t, f.admin, topic)
		}
		f.StopAll()
		tier.Set(fault)
		f.StartAll()
		f.send("a3")
		f.expectOutage()
		tier.Set(testtier.None)
		for i := range 3 {
			f.acknowledge(client.Outcomes{Accept: f.expect(fmt.Sprint("a", i), fmt.Sprint("b", i))})
		}
		f.expect("a3")
	})
}

func TestColdRetryHoldsUpOnlyItsKey(t *testing.T) {
	withOutages(t, []string{"share.key.order.enable=true"}, func(f *fixture, tier *testtier.Tier, fault testtier.Fault) {
		f.send("a1")
		f.acknowledge(client.Outcomes{Release: f.expect("a1")})
		testtier.Freeze(f.t, f.admin, topic)
		tier.Set(fault)
		f.expectOutage()
		f.send("a2", "b")
		f.acknowledge(client.Outcomes{Accept: f.expect("b")})
		tier.Set(testtier.None)
		f.acknowledge(client.Outcomes{Accept: f.expect("a1")})
		f.expect("a2")
	})
}

func TestColdDeadLettersAndRedrive(t *testing.T) {
	withOutages(t, nil, func(f *fixture, tier *testtier.Tier, fault testtier.Fault) {
		f.send("a", "b")
		receipts := f.expect("a", "b")
		testtier.Freeze(f.t, f.admin, topic)
		tier.Set(fault)
		f.acknowledge(client.Outcomes{Reject: receipts})
		time.Sleep(10 * time.Second)
		if got := f.status(); got.Dying != 2 || !strings.Contains(got.Problem, "tier") {
			f.t.Errorf("during the outage: %+v", got.QueueCounts)
		}
		tier.Set(testtier.None)
		if letters := f.letters(); len(letters) != 2 || string(letters[1].Value) != "b" {
			f.t.Fatalf("got %+v, want both copies", letters)
		}
		f.StopAll() // That empties the caches.
		tier.Set(fault)
		f.StartAll()
		if got, err := f.queue.Redrive(f.t.Context(), 10); got.Postponed != 2 || !strings.Contains(got.Problem, "tier") {
			f.t.Errorf("during the outage: %+v, %v", got, err)
		}
		tier.Set(testtier.None)
		testtier.Freeze(f.t, f.admin, deadTopic)
		if got, err := f.queue.Redrive(f.t.Context(), 10); got != (client.Redriven{Returned: 2}) {
			f.t.Errorf("after the outage: %+v, %v", got, err)
		}
		f.expect("a", "b")
	})
}

func TestFilterAndResetOnColdRecords(t *testing.T) {
	withOutages(t, []string{"share.event.types=c"}, func(f *fixture, tier *testtier.Tier, fault testtier.Fault) {
		f.send("a")
		time.Sleep(2 * time.Second)
		from := time.Now().Format(time.RFC3339)
		for _, name := range []string{"b", "c"} {
			f.check(f.producer.Produce(f.t.Context(), &client.Record{Topic: topic, Value: []byte(name), Headers: []client.Header{{Name: "ce_type", Value: []byte(name)}}}))
		}
		testtier.Freeze(f.t, f.admin, topic)
		tier.Set(fault)
		f.expectOutage()
		if listed, err := f.queue.Peek(f.soon(), topic, 0, 0, 10); err == nil {
			f.t.Errorf("listed %v, want an error", listed)
		}
		time.AfterFunc(time.Second, func() { tier.Set(testtier.None) })
		f.check(f.queue.Reset(f.t.Context(), topic, from))
		f.expect("c")
		if got := f.status(); got.Skipped != 1 || got.Removed != 0 {
			f.t.Errorf("got %+v, want one skipped record", got.QueueCounts)
		}
	})
}

func TestLargeColdBatchesAreDownloadedAboutOnce(t *testing.T) {
	const partitions, jobs, jobBytes = 80, 8, 60_000
	tier := &testtier.Tier{Dir: t.TempDir()}
	withQueue(t, 1, nil, func(f *fixture) {
		_, err := f.admin.UpdatePartitions(f.t.Context(), partitions, topic)
		f.check(err)
		options, err := f.ClientConfig().KafkaOptions()
		f.check(err)
		producer, err := kgo.NewClient(append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ManualFlushing(),
			kgo.ProducerBatchCompression(kgo.NoCompression()))...)
		f.check(err)
		defer producer.Close()
		value := make([]byte, jobBytes)
		for i := range int32(partitions * jobs) {
			producer.Produce(f.t.Context(), &kgo.Record{Topic: topic, Partition: i % partitions, Value: value}, nil)
		}
		f.check(producer.Flush(f.t.Context()))
		testtier.Freeze(f.t, f.admin, topic)
		for range partitions * jobs / 4 {
			messages, err := f.queue.Receive(f.t.Context(), topic, 1, 5*time.Second)
			if len(messages) != 1 {
				f.t.Fatalf("got %d messages: %v", len(messages), err)
			}
			f.acknowledge(client.Outcomes{Accept: []string{messages[0].Receipt}})
			time.Sleep(time.Second)
		}
		// The rest of the open batches has been downloaded too.
		if got, most := tier.Downloaded.Load(), int64(partitions*jobs*jobBytes/4+9<<20); got > most {
			f.t.Errorf("downloaded %d bytes, want at most %d", got, most)
		}
	}, tier.Configure)
}
