package scripts

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/sleep"
)

var producerPerfScript = script{
	name: "kafka-producer-perf-test", summary: "measure how fast records are sent",
	options: []option{
		{name: "topic", value: "TOPIC", help: "the topic to send to"},
		{name: "num-records", value: "NUMBER", help: "how many records"},
		{name: "record-size", value: "BYTES", help: "the size of each; or give --payload-file or --payload-monotonic"},
		{name: "payload-file", value: "FILE", help: "a file with values, from which each record has one at random"},
		{name: "payload-delimiter", value: "TEXT", help: `what separates them; the default is \n`},
		{name: "payload-monotonic", help: "the values are 0, 1, 2 and so on"},
		{name: "throughput", value: "NUMBER", help: "how many records a second; -1 is as many as possible"},
		{name: "bootstrap-server", value: "HOST:PORT,...", help: "brokers to connect to"},
		{name: "command-property", value: "NAME=VALUE ...", help: "settings of the producer, such as bootstrap.servers, acks or linger.ms"},
		{name: "producer-props", alias: "command-property"},
		{name: "command-config", value: "FILE", help: "a properties file with such settings"},
		{name: "producer.config", alias: "command-config"},
		{name: "warmup-records", value: "NUMBER", help: "also print totals that leave out the first NUMBER records"},
		{name: "reporting-interval", value: "MS", help: "how often to print a line; the default is 5000"},
		{name: "print-metrics", help: noEffect},
		{name: "transactional-id", value: "ID", help: "send in transactions with this id"},
		{name: "transaction-duration-ms", value: "MS", help: "how long a transaction takes; the default is 3000"},
	},
	run: runProducerPerf,
}

func runProducerPerf(ctx context.Context, c *call) error {
	if err := c.require("topic", "num-records", "throughput"); err != nil {
		return err
	}
	records, err := c.number("num-records", 0)
	if err != nil {
		return err
	}
	rate, err := strconv.ParseFloat(c.text("throughput"), 64)
	if err != nil || records <= 0 {
		return command.Usagef("--throughput and --num-records must be numbers, and there must be a record to send")
	}
	warmup, err := c.number("warmup-records", 0)
	if err != nil {
		return err
	}
	interval, err := c.number("reporting-interval", 5000)
	if err != nil || interval <= 0 || warmup < 0 || warmup >= records {
		return cmp.Or(err, command.Usagef("--reporting-interval must be above 0, and --warmup-records below --num-records"))
	}
	next, err := c.payloads()
	if err != nil {
		return err
	}
	settings, err := readProperties(c.text("command-config"), c.texts("command-property"))
	if err != nil {
		return err
	}
	options, err := settings.producer()
	if err != nil {
		return err
	}
	options = append(options, kgo.DefaultProduceTopic(c.text("topic")))
	transactions, err := c.transactions(settings)
	if err != nil {
		return err
	}
	if transactions != nil {
		options = append(options, kgo.TransactionalID(transactions.id))
	}
	cl, err := c.connect(ctx, settings, options...)
	if err != nil {
		return err
	}
	defer cl.Close()

	start := time.Now()
	stats := &latencyStats{out: c.out, interval: time.Duration(interval) * time.Millisecond, warmup: warmup, windowStart: start}
	stats.all = latencies{start: start, sampling: max(records/maxLatencySamples, 1)}
	for i := range records {
		if rate > 0 {
			if err := sleep.For(ctx, time.Until(start.Add(time.Duration(float64(i)/rate*float64(time.Second))))); err != nil {
				break
			}
		}
		if err := transactions.next(ctx, cl); err != nil {
			return err
		}
		value := next(i)
		sent := time.Now()
		cl.Produce(ctx, &kgo.Record{Value: value}, func(_ *kgo.Record, err error) { stats.add(time.Since(sent), len(value), err) })
	}
	err = cmp.Or(cl.Flush(ctx), transactions.commit(ctx, cl))
	return cmp.Or(stats.finish(), err)
}

// perfTransactions commits after some time. Its methods do nothing on nil, without transactions.
type perfTransactions struct {
	id       string
	duration time.Duration
	began    time.Time // of the present one; zero: there is none
}

func (c *call) transactions(settings properties) (*perfTransactions, error) {
	id := cmp.Or(c.text("transactional-id"), settings["transactional.id"])
	if id == "" && !c.has("transaction-duration-ms") {
		return nil, nil //nolint:nilnil // none are wanted
	}
	duration, err := c.number("transaction-duration-ms", 3000)
	if err != nil || duration <= 0 {
		return nil, cmp.Or(err, command.Usagef("--transaction-duration-ms must be above 0"))
	}
	id = cmp.Or(id, fmt.Sprintf("performance-producer-%x", rand.Uint64()))
	return &perfTransactions{id: id, duration: time.Duration(duration) * time.Millisecond}, nil
}

// next begins a transaction, if the present one has lasted long enough or there is none.
func (t *perfTransactions) next(ctx context.Context, cl *kgo.Client) error {
	if t == nil || !t.began.IsZero() && time.Since(t.began) < t.duration {
		return nil
	}
	if err := t.commit(ctx, cl); err != nil {
		return err
	}
	t.began = time.Now()
	return cl.BeginTransaction()
}

func (t *perfTransactions) commit(ctx context.Context, cl *kgo.Client) error {
	if t == nil || t.began.IsZero() {
		return nil
	}
	t.began = time.Time{}
	err := cl.Flush(ctx)
	if err == nil {
		err = cl.EndTransaction(ctx, kgo.TryCommit)
	}
	if err != nil {
		return fmt.Errorf("commit a transaction: %w", err)
	}
	return nil
}

// payloads returns a function for the value of each record.
func (c *call) payloads() (func(int64) []byte, error) {
	if _, err := c.action("record-size", "payload-file", "payload-monotonic"); err != nil {
		return nil, err
	}
	switch {
	case c.has("payload-monotonic"):
		return func(i int64) []byte { return strconv.AppendInt(nil, i, 10) }, nil
	case c.has("payload-file"):
		text, err := os.ReadFile(c.text("payload-file"))
		if err != nil {
			return nil, command.Usage(err)
		}
		if len(text) == 0 {
			return nil, command.Usagef("%s is empty; give a file with values", c.text("payload-file"))
		}
		delimiter, err := unescape(cmp.Or(c.text("payload-delimiter"), `\n`))
		if err != nil || delimiter == "" {
			return nil, command.Usagef(`--payload-delimiter has an incomplete escape; write a backslash as \\`)
		}
		values := bytes.Split(bytes.TrimSuffix(text, []byte(delimiter)), []byte(delimiter))
		return func(int64) []byte { return values[rand.IntN(len(values))] }, nil
	}
	size, err := c.number("record-size", 0)
	if err != nil || size <= 0 || size > 1<<30 {
		return nil, cmp.Or(err, command.Usagef("--record-size is %d; give at least 1", size))
	}
	random := rand.New(rand.NewPCG(0, 0)) // the same records each time
	return func(int64) []byte {
		value := make([]byte, size)
		for i := range value {
			value[i] = byte('A' + random.IntN(26))
		}
		return value
	}, nil
}

const maxLatencySamples = 500_000

// latencyStats counts acknowledged records, and prints a line for each interval.
type latencyStats struct {
	out      io.Writer
	interval time.Duration
	warmup   int64 // how many records come before the steady state

	mu          sync.Mutex // guards what follows
	all, steady latencies
	window      latencySum
	windowStart time.Time
	failed      int64
	failure     error
}

type latencySum struct {
	count, bytes int64
	total, most  time.Duration
}

func (s *latencySum) add(latency time.Duration, bytes int) {
	s.count++
	s.bytes += int64(bytes)
	s.total += latency
	s.most = max(s.most, latency)
}

// rates returns records and MB per second.
func (s *latencySum) rates(took time.Duration) (records, megabytes float64) {
	return float64(s.count) / took.Seconds(), float64(s.bytes) / took.Seconds() / (1 << 20)
}

func (s *latencySum) average() float64 { return milliseconds(s.total) / float64(max(s.count, 1)) }

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// latencies also keeps samples, for percentiles.
type latencies struct {
	latencySum
	start    time.Time
	sampling int64 // one of so many is kept
	samples  []time.Duration
}

func (l *latencies) add(latency time.Duration, bytes int) {
	if l.count%l.sampling == 0 {
		l.samples = append(l.samples, latency)
	}
	l.latencySum.add(latency, bytes)
}

func (l *latencies) print(w io.Writer, what string) {
	slices.Sort(l.samples)
	percentile := func(share float64) int64 {
		if len(l.samples) == 0 {
			return 0
		}
		return l.samples[int(share*float64(len(l.samples)))].Milliseconds()
	}
	records, megabytes := l.rates(time.Since(l.start))
	fmt.Fprintf(w, "%d %s sent, %f records/sec (%.2f MB/sec), %.2f ms avg latency, %.2f ms max latency, %d ms 50th, %d ms 95th, %d ms 99th, %d ms 99.9th.\n",
		l.count, what, records, megabytes, l.average(), milliseconds(l.most), percentile(0.5), percentile(0.95), percentile(0.99), percentile(0.999))
}

func (s *latencyStats) add(latency time.Duration, bytes int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.failed++
		s.failure = cmp.Or(s.failure, err)
		return
	}
	if s.warmup > 0 && s.all.count == s.warmup {
		s.steady = latencies{start: time.Now(), sampling: s.all.sampling}
	}
	if s.steady.sampling > 0 {
		s.steady.add(latency, bytes)
	}
	s.all.add(latency, bytes)
	s.window.add(latency, bytes)
	if took := time.Since(s.windowStart); took >= s.interval {
		records, megabytes := s.window.rates(took)
		fmt.Fprintf(s.out, "%d records sent, %.1f records/sec (%.2f MB/sec), %.1f ms avg latency, %.1f ms max latency.\n",
			s.window.count, records, megabytes, s.window.average(), milliseconds(s.window.most))
		_ = flush(s.out)
		s.window, s.windowStart = latencySum{}, time.Now()
	}
}

// finish prints the totals, and returns an error if records were lost.
func (s *latencyStats) finish() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all.print(s.out, "records")
	if s.steady.count > 0 {
		s.steady.print(s.out, "steady state records")
	}
	if s.failed > 0 {
		return fmt.Errorf("%d records were not sent: %w", s.failed, s.failure)
	}
	return nil
}
