package polyglot

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/tests/testcluster"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func leaderOf(t *testing.T, c *testcluster.Cluster, topic string) (leader int) {
	c.Eventually("a leader", func(ctx context.Context) error {
		kafka, err := kadm.NewOptClient(kgo.SeedBrokers(c.Brokers()...))
		succeed(t, err)
		defer kafka.Close()
		topics, err := kafka.ListTopics(ctx, topic)
		if leader = int(topics[topic].Partitions[0].Leader); leader < 1 {
			return errors.Join(err, errors.New("no leader"))
		}
		return nil
	})
	return leader
}

func killLeader(t *testing.T, c *testcluster.Cluster, topic string) {
	c.Kill(leaderOf(t, c, topic))
	c.StartAll()
}

func TestCompetingCommands(t *testing.T) {
	commands, streams, kills := 1000, 20, 4
	if testing.Short() {
		commands, streams, kills = 200, 4, 1
	}
	for _, language := range languages {
		if language == "java" && testing.Short() {
			continue // TestJavaBank needs one JVM instead of five.
		}
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			c := testcluster.New(t, 3)
			admin := startCluster(t, c)
			createTopic(t, c, admin, client.EventStoreTopic(language, 3))
			var wait sync.WaitGroup
			watch, due := connected(t, language, c), make(chan struct{})
			wait.Go(func() {
				s := step{Op: "audit", Count: commands, Want: fmt.Appendf(nil, `{"events":%d,"misplaced":0}`, commands)}
				expect(t, s, watch(s))
			})
			var sent atomic.Int64
			for process := range 4 { // Two send the even commands and two the odd ones, to the same streams.
				run := connected(t, language, c)
				wait.Go(func() {
					for n := process % 2; n < commands; n += 2 {
						s := step{Op: "increment", Key: fmt.Sprint(n / 2 % streams), ID: fmt.Sprint(n)}
						if expect(t, s, run(s)); int(sent.Add(1))%(2*commands/kills) == commands/kills {
							due <- struct{}{}
						}
					}
				})
			}
			for range kills {
				<-due
				killLeader(t, c, language)
			}
			wait.Wait()
			checkIncrements(t, admin, language, streams, commands)
		})
	}
}

func checkIncrements(t *testing.T, admin *client.Client, topic string, streams, commands int) {
	ids := map[string]bool{}
	for key := range streams {
		events, err := admin.Stream(topic, fmt.Sprint(key)).All(t.Context())
		succeed(t, err)
		for i, e := range events {
			if ids[e.ID] || string(e.Data) != fmt.Sprint(i+1) {
				t.Errorf("event %d of stream %d is %s with %s", i, key, e.ID, e.Data)
			}
			ids[e.ID] = true
		}
	}
	if t.Logf("%d commands, each sent twice, gave %d events", commands, len(ids)); len(ids) != commands {
		t.Fail()
	}
}

func TestSubscriberMemory(t *testing.T) {
	const events = 1_000_000
	c := testcluster.New(t, 3)
	admin := startCluster(t, c)
	createTopic(t, c, admin, client.EventStoreTopic("many", 3))
	fill(t, admin, "many", events, func(n int) (string, string) {
		return fmt.Sprint(n % 100), fmt.Sprintf(`{"n":%d,"text":%q}`, n, strings.Repeat("x", 100))
	})
	for _, language := range languages {
		var a audit
		result := connected(t, language, c)(step{Op: "audit", Topic: "many", Count: events})
		if t.Logf("%s: %s", language, result); json.Unmarshal(result, &a) != nil || a.Events != events || a.Misplaced > 0 || a.Late > a.Early*5/4+8<<10 {
			t.Fail()
		}
	}
}

// BenchmarkAppends lets each client take turns with the bare HTTP library below it, and reports the medians.
func BenchmarkAppends(b *testing.B) {
	const appends = 400
	c := testcluster.New(b, 3, "--data-shards", "3")
	createTopic(b, c, startCluster(b, c), client.EventStoreTopic("appends", 3))
	for _, language := range []string{"typescript", "sync", "asyncio"} {
		b.Run(language, func(b *testing.B) {
			run, figures := connected(b, language, c), map[string][]float64{}
			turn := func(bare bool) (rate, cpu float64) {
				start := b.Elapsed()
				succeed(b, json.Unmarshal(run(step{Op: "appendMany", Topic: "appends", Count: appends, Bare: bare, Nodes: c.HTTPAddresses()}), &cpu))
				return appends / (b.Elapsed() - start).Seconds(), cpu
			}
			for b.Loop() {
				rate, cpu := turn(false)
				bareRate, bareCPU := turn(true)
				for unit, value := range map[string]float64{"appends/s": rate, "rate/bare": rate / bareRate, "cpu/bare": cpu / bareCPU} {
					figures[unit] = append(figures[unit], value)
				}
			}
			for unit, values := range figures {
				slices.Sort(values)
				b.ReportMetric(values[len(values)/2], unit)
			}
		})
	}
}
