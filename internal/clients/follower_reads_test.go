package clients

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/internal/testkit/testcluster"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const rackTopic = "racks"

// A rackCluster has each node in a rack of its own, and a producer whose values are their offsets.
type rackCluster struct {
	*testcluster.Cluster

	t         *testing.T
	admin     *kadm.Client
	produced  atomic.Int64
	consumers map[string]*testcluster.Output // They print "record OFFSET VALUE".
}

// TestFollowerReads uses the clients' defaults, except that an offset reset is an error.
func TestFollowerReads(t *testing.T) {
	for _, client := range []string{"Java client " + newestKafka, "confluent-kafka (librdkafka)", "franz-go"} {
		covers(t, client, "reading from a follower while it or the leader is killed")
	}
	programs := map[string][]string{
		"librdkafka": {librdkafka(t), "librdkafka/rack.py"},
		"Java":       {"java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", javaClient(t, newestKafka, "Rack"), "Rack"},
	}
	c := newRackCluster(t)
	leader := c.electPreferred()
	follower := (leader+1)%nodes + 1
	c.consumeWithFranz(rackOf(follower))
	for name, line := range programs {
		c.consumeWith(name, rackOf(follower), line)
	}
	c.awaitFollowerReads(follower, 1, 2, 3)

	c.Kill(leader)
	c.awaitConsumers("without the leader")
	if next := c.awaitLeader(func(p kadm.PartitionDetail) bool { return int(p.Leader) != leader }); next != follower {
		c.awaitFollowerReads(follower, next)
	}
	c.start(leader)
	c.AwaitReady()
	c.electPreferred() // The follower may have won the election.
	c.awaitFollowerReads(follower, 1, 2, 3)

	c.Kill(follower)
	c.awaitConsumers("without the follower")
	c.start(follower)
	c.AwaitReady()
	c.awaitFollowerReads(follower, 1, 2, 3)
}

func rackOf(node int) string { return fmt.Sprint("zone-", node) }

func newRackCluster(t *testing.T) *rackCluster {
	t.Helper()
	if binary == "" {
		missing(t, "a cluster of its own", errors.New("the test kills nodes, so unset STELA_BROKERS"))
	}
	c := &rackCluster{Cluster: testcluster.New(t, nodes, patient...), t: t, consumers: map[string]*testcluster.Output{}}
	c.Flags = append(c.Flags, "--spread-leaders")
	for node := 1; node <= nodes; node++ {
		c.start(node)
	}
	c.AwaitReady()
	producer := c.client(kgo.DefaultProduceTopic(rackTopic), kgo.ProducerLinger(20*time.Millisecond), kgo.MetadataMinAge(100*time.Millisecond))
	c.admin = kadm.NewClient(producer)
	if _, err := c.admin.CreateTopic(t.Context(), 1, -1, nil, rackTopic); err != nil {
		t.Fatal(err)
	}
	c.repeat(func(ctx context.Context) error {
		done := make(chan error, 1) // ProduceSync would not linger.
		producer.Produce(ctx, kgo.StringRecord(fmt.Sprint(c.produced.Load())), func(_ *kgo.Record, err error) { done <- err })
		defer c.produced.Add(1)
		select {
		case err := <-done:
			return err
		case <-ctx.Done():
			return nil
		}
	})
	return c
}

func (c *rackCluster) start(node int) {
	shared := c.Flags
	c.Flags = append(slices.Clone(shared), "-c", "broker.rack="+rackOf(node))
	c.Start(node)
	c.Flags = shared
}

func (c *rackCluster) client(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(c.Brokers()...))...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(client.Close)
	return client
}

// repeat calls step in the background until the test ends.
func (c *rackCluster) repeat(step func(context.Context) error) {
	var running sync.WaitGroup
	c.t.Cleanup(running.Wait)
	running.Go(func() {
		for ctx := c.t.Context(); ctx.Err() == nil; {
			if err := step(ctx); err != nil && ctx.Err() == nil {
				c.t.Error(err)
				return
			}
		}
	})
}

func (c *rackCluster) consumeWithFranz(rack string) {
	client := c.client(kgo.Rack(rack), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{rackTopic: {0: kgo.NewOffset().At(0)}}))
	output := &testcluster.Output{}
	c.consumers["franz-go"] = output
	c.repeat(func(ctx context.Context) error {
		fetches := client.PollFetches(ctx)
		fetches.EachRecord(func(r *kgo.Record) { fmt.Fprintf(output, "record %d %s\n", r.Offset, r.Value) })
		return fetches.Err()
	})
}

func (c *rackCluster) consumeWith(name, rack string, line []string) {
	path, err := exec.LookPath(line[0])
	if err != nil {
		c.t.Fatal(err)
	}
	env := append(process.Environment(), "BROKERS="+bootstrap(c.Cluster), "TOPIC="+rackTopic, "RACK="+rack)
	_, c.consumers[name] = testcluster.Run(c.t, process.Config{Path: path, Args: line[1:], Env: env})
}

// awaitLeader waits until the metadata of the only partition meets a condition, and returns its leader.
func (c *rackCluster) awaitLeader(accept func(kadm.PartitionDetail) bool) (leader int) {
	c.Eventually("the leader", func(ctx context.Context) error {
		topics, err := c.admin.ListTopics(ctx, rackTopic)
		p := topics[rackTopic].Partitions[0]
		if leader = int(p.Leader); leader <= 0 || !accept(p) {
			return errors.Join(err, fmt.Errorf("got %+v", p))
		}
		return nil
	})
	return leader
}

func (c *rackCluster) electPreferred() int {
	return c.awaitLeader(func(p kadm.PartitionDetail) bool {
		_, err := c.admin.ElectLeaders(c.t.Context(), kadm.ElectPreferredReplica, kadm.TopicsSet{rackTopic: {0: {}}})
		return err == nil && p.Leader == p.Replicas[0]
	})
}

var printedRecord = regexp.MustCompile(`(?m)^record .*\n`)

// awaitConsumers waits until all consumers have read records that are yet to be written, and each earlier one once.
func (c *rackCluster) awaitConsumers(when string) {
	c.t.Helper()
	goal, began := int(c.produced.Load())+20, time.Now()
	for name, output := range c.consumers {
		c.Eventually(name+" "+when, func(context.Context) error {
			lines := printedRecord.FindAllString(output.String(), -1)
			for i, line := range lines {
				if line != fmt.Sprintf("record %d %d\n", i, i) {
					c.t.Fatalf("%s %s: got %q, want record %d", name, when, line, i)
				}
			}
			if len(lines) < goal {
				return fmt.Errorf("read %d of %d records", len(lines), goal)
			}
			return nil
		})
	}
	c.t.Logf("%s: all have read %d records after %v", when, goal, time.Since(began).Round(time.Millisecond))
}

// awaitFollowerReads waits until all consumers advance while the follower sends records and the other nodes send none.
func (c *rackCluster) awaitFollowerReads(follower int, running ...int) {
	c.t.Helper()
	others := slices.DeleteFunc(running, func(node int) bool { return node == follower })
	sent := func() (near, far string) {
		return c.series("stela_kafka_follower_fetched_bytes_total", follower), c.series("stela_kafka_records_fetched_total", others...)
	}
	c.Eventually("reads from the follower", func(context.Context) error {
		near, far := sent()
		if far == "" { // A node has a topic's series only after its first traffic, also after a restart.
			return fmt.Errorf("nodes %v have no metric of fetched records", others)
		}
		c.awaitConsumers("with the follower")
		if nearAfter, farAfter := sent(); nearAfter == near || farAfter != far {
			return fmt.Errorf("the metrics went from\n%s%s to\n%s%s", near, far, nearAfter, farAfter)
		}
		return nil
	})
}

// series returns the lines of a metric on some nodes.
func (c *rackCluster) series(name string, of ...int) string {
	var lines []string
	for _, node := range of {
		page, err := testcluster.Get(c.t.Context(), c.Security, c.HTTP(node)+"/metrics")
		if err != nil {
			c.t.Fatal(err)
		}
		lines = append(lines, regexp.MustCompile(`(?m)^`+name+`.*\n`).FindAllString(string(page), -1)...)
	}
	return strings.Join(lines, "")
}
