package clients

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/process"
	"github.com/stela-db/stela/tests/testcluster"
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
	processes []*process.Process             // of the consumers
	trimmedAt int                            // the only offset to which a consumer may skip
	limit     time.Duration                  // within which all consumers must read on
}

func TestFollowerReads(t *testing.T) {
	programs := rackConsumers(t)
	// These two never leave a dead follower by themselves.
	delete(programs, "kafkajs")
	delete(programs, "kafka-python 3.0.13")
	for client := range programs {
		covers(t, client, "reading from a follower while it or the leader is killed")
	}
	c := newRackCluster(t)
	leader := c.electPreferred()
	follower := (leader+1)%nodes + 1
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

// readOnLimit is needed because a stalled client recovers by itself after some minutes.
const readOnLimit = 15 * time.Second

func TestRackConsumersReadOn(t *testing.T) {
	programs := rackConsumers(t)
	c := newRackCluster(t)
	leader := c.electPreferred()
	follower := (leader+1)%nodes + 1
	for name, line := range programs {
		covers(t, name, "with a rack, reading on within 15 s after an election, a rolling restart, a drain and a trim")
		c.consumeWith(name, rackOf(follower), line)
	}
	c.awaitFollowerReads(follower, 1, 2, 3)
	c.limit = readOnLimit
	settle := func() {
		c.AwaitReady()
		c.electPreferred()
		c.awaitFollowerReads(follower, 1, 2, 3)
	}

	c.trimUnreadRecords()
	c.awaitConsumers("after a trim")
	settle()

	// A supervisor restarts this node, which may also coordinate the group of kafkajs.
	c.Kill(leader)
	c.awaitLeader(func(p kadm.PartitionDetail) bool { return int(p.Leader) != leader })
	c.start(leader)
	c.awaitConsumers("after an election")
	settle()

	for node := 1; node <= nodes; node++ {
		c.Stop(node)
		c.start(node)
		c.AwaitReady()
	}
	c.awaitConsumers("after a rolling restart")
	settle()

	command(t, nil, "", binary, "cluster", "drain", strconv.Itoa(follower), "--http", c.HTTP(leader))
	c.Stop(follower)
	c.awaitConsumers("without the drained follower")
	c.start(follower)
	command(t, nil, "", binary, "cluster", "resume", strconv.Itoa(follower), "--http", c.HTTP(leader))
	settle()
}

// TestRackConsumersReadOnWithoutTheLeader leaves the killed leader dead. Another node coordinates the group
// of kafkajs, which retries a dead coordinator for about a minute, also without a rack and on Apache Kafka.
func TestRackConsumersReadOnWithoutTheLeader(t *testing.T) {
	programs := rackConsumers(t)
	c := newRackCluster(t, "--data-shards", strconv.Itoa(nodes))
	leader := c.electPreferred()
	follower := (leader+1)%nodes + 1
	programs["kafkajs"] = append(programs["kafkajs"], c.groupCoordinatedBy(follower))
	for name, line := range programs {
		c.consumeWith(name, rackOf(follower), line)
	}
	c.awaitFollowerReads(follower, 1, 2, 3)

	c.limit = readOnLimit
	c.Kill(leader)
	c.awaitLeader(func(p kadm.PartitionDetail) bool { return int(p.Leader) != leader })
	c.awaitConsumers("without the leader")
}

// groupCoordinatedBy returns the name of a group whose coordinator is a given node.
func (c *rackCluster) groupCoordinatedBy(node int) (group string) {
	tried := 0
	c.Eventually("a group on the node", func(ctx context.Context) error {
		tried++
		group = fmt.Sprint("group-", tried)
		found := c.admin.FindGroupCoordinators(ctx, group)[group]
		if int(found.NodeID) != node {
			return fmt.Errorf("got %+v, want node %d", found, node)
		}
		return found.Err
	})
	return group
}

// trimUnreadRecords pauses the consumers, and deletes the records at their positions.
func (c *rackCluster) trimUnreadRecords() {
	for _, p := range c.processes {
		p.Signal(syscall.SIGSTOP)
		defer p.Signal(syscall.SIGCONT)
	}
	c.trimmedAt = int(c.produced.Load()) + 20
	c.Eventually("the trim", func(ctx context.Context) error {
		var before kadm.Offsets
		before.AddOffset(rackTopic, 0, int64(c.trimmedAt), -1)
		deleted, err := c.admin.DeleteRecords(ctx, before)
		return errors.Join(err, deleted.Error())
	})
}

func rackOf(node int) string { return fmt.Sprint("zone-", node) }

func newRackCluster(t *testing.T, flags ...string) *rackCluster {
	t.Helper()
	if binary == "" {
		missing(t, "a cluster of its own", errors.New("the test kills nodes, so unset STELA_BROKERS"))
	}
	c := &rackCluster{Cluster: testcluster.New(t, nodes, patient...), t: t, limit: testcluster.Timeout, consumers: map[string]*testcluster.Output{}}
	c.Flags = slices.Concat(c.Flags, flags, []string{"--spread-leaders"})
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

func (c *rackCluster) consumeWith(name, rack string, line []string) {
	path, err := exec.LookPath(line[0])
	if err != nil {
		c.t.Fatal(err)
	}
	env := append(process.Environment(), "BROKERS="+bootstrap(c.Cluster), "TOPIC="+rackTopic, "RACK="+rack)
	p, output := testcluster.Run(c.t, process.Config{Path: path, Args: line[1:], Env: env})
	c.processes, c.consumers[name] = append(c.processes, p), output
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

var printedRecord = regexp.MustCompile(`(?m)^record (\d+) (.*)\n`)

// position checks that a consumer has read each record once and in order, and returns its next offset.
func (c *rackCluster) position(name string) (next int) {
	for _, match := range printedRecord.FindAllStringSubmatch(c.consumers[name].String(), -1) {
		offset, _ := strconv.Atoi(match[1])
		skipsTrimmed := offset == c.trimmedAt && offset > next
		// kafkajs reads only in a group, and returns to its committed offset when it joins again.
		rejoins := name == "kafkajs" && offset > c.trimmedAt && offset < next
		if match[2] != match[1] || offset != next && !skipsTrimmed && !rejoins {
			c.t.Fatalf("%s: got %q, want record %d", name, match[0], next)
		}
		next = offset + 1
	}
	return next
}

// awaitConsumers waits until all consumers have read records that are yet to be written, and logs how long each took.
func (c *rackCluster) awaitConsumers(when string) {
	c.t.Helper()
	goal, began := int(c.produced.Load())+20, time.Now()
	waiting := slices.Sorted(maps.Keys(c.consumers))
	var times []string
	ctx, cancel := context.WithTimeout(c.t.Context(), c.limit)
	defer cancel()
	err := testcluster.Poll(ctx, func(context.Context) error {
		waiting = slices.DeleteFunc(waiting, func(name string) bool {
			done := strings.Contains(c.consumers[name].String(), fmt.Sprintf("record %d ", goal)) && c.position(name) >= goal
			if done {
				times = append(times, fmt.Sprintf("%s %.1f s", name, time.Since(began).Seconds()))
			}
			return done
		})
		if len(waiting) > 0 {
			return fmt.Errorf("%q have not reached offset %d", waiting, goal)
		}
		return nil
	})
	c.t.Logf("%s: %s", when, strings.Join(times, ", "))
	if err != nil {
		c.t.Fatalf("%s: %v", when, err)
	}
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
