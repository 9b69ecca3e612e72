package scripts

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/cmd/internal/command"
)

var consumerPerfScript = script{
	name: "kafka-consumer-perf-test", summary: "measure how fast records are read",
	options: []option{
		{name: "bootstrap-server", value: "HOST:PORT,...", help: "brokers to connect to"},
		{name: "broker-list", alias: "bootstrap-server"},
		{name: "topic", value: "TOPIC", help: "the topic to read"},
		{name: "include", value: "PATTERN", help: "read all topics that match this regular expression"},
		{name: "num-records", value: "NUMBER", help: "how many records to read"},
		{name: "messages", alias: "num-records"},
		{name: "group", value: "GROUP", help: "read as a member of this group"},
		{name: "from-latest", help: "start at the end"},
		{name: "timeout", value: "MS", help: "end when no record comes for that long; the default is 10000"},
		{name: "hide-header", help: "leave out the header"},
		{name: "show-detailed-stats", help: "print a line for each interval"},
		{name: "reporting-interval", value: "MS", help: "the interval; the default is 5000"},
		{name: "command-property", value: "NAME=VALUE", help: "a setting of the consumer, as in --command-config"},
		{name: "command-config", value: "FILE", help: "a properties file that says how to log in"},
		{name: "consumer.config", alias: "command-config"},
		{name: "fetch-size", value: "BYTES", help: "how much of a partition to fetch at once"},
		{name: "date-format", value: "FORMAT", help: noEffect},
		{name: "socket-buffer-size", value: "BYTES", help: noEffect},
		{name: "print-metrics", help: noEffect},
	},
	run: runConsumerPerf,
}

// perfTime is how the script prints times. A Go layout has no colon before milliseconds, so perfTimestamp adds them.
const perfTime = "2006-01-02 15:04:05"

func perfTimestamp(t time.Time) string {
	return fmt.Sprintf("%s:%03d", t.Format(perfTime), t.Nanosecond()/int(time.Millisecond))
}

func runConsumerPerf(ctx context.Context, c *call) error {
	if err := c.require("num-records"); err != nil {
		return err
	}
	if c.has("topic") == c.has("include") {
		return command.Usagef("give exactly one of --topic and --include")
	}
	what := kgo.ConsumeTopics(c.text("topic"))
	if c.has("include") {
		pattern, err := namePattern(c.text("include"))
		if err != nil {
			return err
		}
		what = kgo.ConsumeTopics(pattern.String())
	}
	numbers := map[string]int64{"num-records": 0, "timeout": 10_000, "reporting-interval": 5000, "fetch-size": 1 << 20}
	for name, otherwise := range numbers {
		n, err := c.number(name, otherwise)
		if err != nil || n <= 0 || n > 1<<31-1 && name != "num-records" {
			return command.Usagef("--%s is %q; give a number above 0", name, c.text(name))
		}
		numbers[name] = n
	}
	settings, err := readProperties(c.text("command-config"), c.texts("command-property"))
	if err != nil {
		return err
	}
	group := c.text("group")
	if group == "" {
		group = fmt.Sprintf("perf-consumer-%d", rand.IntN(100_000))
	}
	start := kgo.NewOffset().AtStart()
	if c.has("from-latest") {
		start = kgo.NewOffset().AtEnd()
	}
	began := time.Now()
	assigned := make(chan time.Duration, 1) // how long it took to join the group
	options := []kgo.Opt{
		kgo.ConsumerGroup(group), what, kgo.ConsumeResetOffset(start), kgo.FetchMaxPartitionBytes(int32(numbers["fetch-size"])),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) {
			select {
			case assigned <- time.Since(began):
			default:
			}
		}),
	}
	if c.has("include") {
		options = append(options, kgo.ConsumeRegex())
	}
	cl, err := c.connect(ctx, settings, options...)
	if err != nil {
		return err
	}
	defer cl.Close()
	const columns = "data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec"
	detailed := c.has("show-detailed-stats")
	switch {
	case c.has("hide-header"):
	case detailed:
		fmt.Fprintln(c.out, "time, threadId, "+columns)
	default:
		fmt.Fprintln(c.out, "start.time, end.time, "+columns)
	}
	timeout := time.Duration(numbers["timeout"]) * time.Millisecond
	var all, reported readSum
	joined, last := time.Duration(0), began
	for all.records < numbers["num-records"] {
		poll, cancel := context.WithTimeout(ctx, timeout)
		fetches := cl.PollFetches(poll)
		cancel()
		if err := fetches.Err(); errors.Is(err, context.DeadlineExceeded) {
			fmt.Fprintf(c.out, "WARNING: Exiting before consuming the expected number of records: timeout (%d ms) exceeded. You can use the --timeout option to increase the timeout.\n", numbers["timeout"])
			break
		} else if err != nil {
			return fmt.Errorf("read records: %w", err)
		}
		select {
		case joined = <-assigned:
		default:
		}
		fetches.EachRecord(func(r *kgo.Record) {
			all.records++
			all.bytes += int64(len(r.Key) + len(r.Value))
		})
		now := time.Now()
		if took := now.Sub(last); detailed && took >= time.Duration(numbers["reporting-interval"])*time.Millisecond {
			inInterval := readSum{all.records - reported.records, all.bytes - reported.bytes}
			fmt.Fprintf(c.out, "%s, 0, %s\n", perfTimestamp(now), all.columns(inInterval, took, 0))
			_ = flush(c.out)
			reported, last = all, now
		}
	}
	if end := time.Now(); !detailed {
		fmt.Fprintf(c.out, "%s, %s, %s\n", perfTimestamp(began), perfTimestamp(end), all.columns(all, end.Sub(began), joined))
	}
	return nil
}

type readSum struct {
	records, bytes int64
}

func (s readSum) megabytes() float64 { return float64(s.bytes) / (1 << 20) }

// columns returns the totals, and the rates of what was read in a time, of which joining the group took a part.
func (s readSum) columns(in readSum, took, joined time.Duration) string {
	fetching := max(took-joined, time.Millisecond)
	return fmt.Sprintf("%.4f, %.4f, %d, %.4f, %d, %d, %.4f, %.4f", s.megabytes(), in.megabytes()/took.Seconds(), s.records, float64(in.records)/took.Seconds(),
		joined.Milliseconds(), fetching.Milliseconds(), in.megabytes()/fetching.Seconds(), float64(in.records)/fetching.Seconds())
}
