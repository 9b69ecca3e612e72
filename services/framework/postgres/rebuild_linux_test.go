package postgres_test

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/testpostgres"
	"github.com/stela-db/stela/tests/testcluster"
)

var benchEvents = flag.Int("events", 500_000, "number of events in BenchmarkRebuild")

const (
	eventsPerStream = 10
	plainBatch      = 4000 // as many statements as the read model has in its largest transactions
)

// BenchmarkRebuild compares a rebuild, from the start of the process until it is ready, with a plain
// pgx program that has the same statements in memory. They take turns, and the results are medians.
// The targets are a rate-ratio of at least 0.7, and a memory-ratio of at most 1.5.
func BenchmarkRebuild(b *testing.B) {
	server, cluster := testpostgres.Start(b, "fsync=on"), testcluster.New(b, 1)
	cluster.StartAll()
	small, large := newFixture(b, "small", server, cluster), newFixture(b, "large", server, cluster)
	events := *benchEvents
	small.fill(events / 10)
	large.fill(events)
	results := map[string][]float64{}
	for b.Loop() {
		plain := large.plainRate(events)
		rate, memory := large.rebuildRate(events)
		_, tenth := small.rebuildRate(events / 10)
		b.Logf("plain %.0f/s, rebuild %.0f/s, %.0f MB, %.0f MB with a tenth", plain, rate, memory, tenth)
		for unit, value := range map[string]float64{"plain-events/s": plain, "events/s": rate, "rate-ratio": rate / plain, "peak-MB": memory, "memory-ratio": memory / tenth} {
			results[unit] = append(results[unit], value)
		}
	}
	b.ReportMetric(0, "ns/op")
	for unit, values := range results {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], unit)
	}
}

// nthEvent lets the streams take turns. That is the worst order for the read model, which writes a
// version for each stream in a transaction.
func nthEvent(n, events int) (key string, version int64) {
	streams := events / eventsPerStream
	return fmt.Sprintf("account-%d", n%streams), int64(n / streams)
}

func (f *fixture) fill(events int) {
	producer, err := f.log.Producer(client.ProducerConfig{})
	f.check(err)
	defer producer.Close()
	for n := range events {
		key, _ := nthEvent(n, events)
		producer.ProduceAsync(f.Context(), &client.Record{Topic: f.name, Key: []byte(key), Value: newEvent(1).Data, Headers: []client.Header{
			{Name: "ce_specversion", Value: []byte("1.0")},
			{Name: "ce_type", Value: []byte("added")},
			{Name: "ce_source", Value: []byte("/test")},
			{Name: "ce_id", Value: fmt.Appendf(nil, "%036d", n)},
			{Name: "ce_time", Value: time.Now().AppendFormat(nil, time.RFC3339Nano)},
		}}, func(*client.Record, error) {})
	}
	f.check(producer.Flush(f.Context()))
	if got := f.end().Events(); got != int64(events) {
		f.Fatalf("the topic has %d of %d events", got, events)
	}
}

func (f *fixture) plainRate(events int) float64 {
	f.exec(totalsTable + "; checkpoint")
	conn, err := pgx.Connect(f.Context(), f.url)
	f.check(err)
	defer conn.Close(f.Context())
	started, batch := time.Now(), &pgx.Batch{}
	for n := range events {
		key, version := nthEvent(n, events)
		if batch.Queue(upsert, key, int64(1), version); batch.Len() == plainBatch || n == events-1 {
			f.check(conn.SendBatch(f.Context(), batch).Close())
			batch = &pgx.Batch{}
		}
	}
	rate := float64(events) / time.Since(started).Seconds()
	f.contains(f.exec("select sum(total), bool_and(in_order) from totals; drop table totals"), fmt.Sprintf("[%d t]", events))
	return rate
}

func (f *fixture) rebuildRate(events int) (rate, peakMB float64) {
	f.exec("checkpoint")
	started, i := time.Now(), f.spawn(1)
	for range time.Tick(50 * time.Millisecond) {
		if _, err := testcluster.Get(f.Context(), client.Security{}, i.address+"/readyz"); err == nil || time.Since(started) > 10*time.Minute {
			f.check(err)
			break
		}
	}
	rate = float64(events) / time.Since(started).Seconds()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", i.pid))
	f.check(err)
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	var kibibytes float64
	_, err = fmt.Sscan(peak, &kibibytes)
	f.check(err)
	i.stop()
	f.contains(f.exec("select sum(total), bool_and(in_order) from NAME.totals; drop schema NAME_v1 cascade"), fmt.Sprintf("[%d t]", events))
	return rate, kibibytes * 1024 / 1e6
}
