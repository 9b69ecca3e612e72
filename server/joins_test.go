package server

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/internal/testkit/fulldisk"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/api/admin"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// eachCase runs a test in virtual time for each of its inputs.
func eachCase[T any](t *testing.T, cases map[string]T, test func(*testing.T, T)) {
	for name, input := range cases {
		t.Run(name, func(t *testing.T) { bubble.Test(t, func(t *testing.T) { test(t, input) }) })
	}
}

// also adds a change of the nodes' flags to the earlier ones.
func (tr *trio) also(change func(*Config)) {
	earlier := tr.change
	tr.change = func(config *Config) {
		if earlier != nil {
			earlier(config)
		}
		change(config)
	}
}

func (tr *trio) await(what string, condition func() bool) {
	tr.t.Helper()
	for start := time.Now(); !condition(); time.Sleep(time.Millisecond) {
		if time.Since(start) > 30*time.Second {
			tr.t.Fatalf("waited in vain for %s", what)
		}
	}
}

// isolate blocks all messages between a host and the given nodes.
func (tr *trio) isolate(host string, from ...int32) {
	for _, node := range from {
		tr.pipes.Block(host, fmt.Sprint("n", node))
		tr.pipes.Block(fmt.Sprint("n", node), host)
	}
}

// votes counts the shards in which a node votes, as node 1 sees them.
func (tr *trio) votes(node int32) int {
	for _, status := range tr.nodes[1].membership.Status() {
		if status.Node.Node == node {
			return status.Votes
		}
	}
	return 0
}

// wantExit checks that a node does not start, or soon stops, with an error that has the given text.
func wantExit(t *testing.T, config Config, want string) {
	t.Helper()
	s, err := New(config)
	if err == nil {
		err = awaitFailure(s)
		closeNode(t, s)
	}
	wantErrorText(t, err, want)
}

// awaitFailure returns the error that stops a node within a few seconds, if there is one.
func awaitFailure(s *Server) error {
	select {
	case err := <-s.failed:
		return err
	case <-time.After(8 * time.Second):
		return nil
	}
}

func wantErrorText(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got the error %v, want one with %q", err, want)
	}
}

func TestAbandonedJoinCanBeCancelled(t *testing.T) {
	type input struct {
		joiners []int32
		votes   int // that one of them has when all die
		restart bool
	}
	eachCase(t, map[string]input{
		"first vote":  {[]int32{2}, 1, false},
		"all votes":   {[]int32{2}, 2, false},
		"restart":     {[]int32{2}, 1, true},
		"two joiners": {[]int32{2, 3}, 2, false},
	}, func(t *testing.T, in input) {
		c := newSingle(t)
		c.pipes.SetLatency(2 * time.Millisecond)
		for _, node := range in.joiners {
			c.start(node)
		}
		c.await("the votes", func() bool { return max(c.votes(2), c.votes(3)) >= in.votes })
		c.isolate("n1", in.joiners...)
		for _, node := range in.joiners {
			c.stopNode(node)
		}
		if time.Sleep(time.Second); in.restart {
			c.stopNode(1)
			c.start(1)
		}
		c.ready()
		produce(t, c.nodes[1], "t", "second")
		for _, node := range in.joiners {
			if err := c.nodes[1].membership.Remove(t.Context(), node); err != nil {
				t.Fatal(err)
			}
		}
		c.await("the removal", func() bool { return len(c.nodes[1].replication.Roster().Nodes()) == 1 })
		if got := values(t, c.nodes[1], "t"); !slices.Equal(got, []string{"0=first", "1=second"}) {
			t.Errorf("the records are %v", got)
		}
	})
}

// After an election the first node cannot tell what the second one has done as a leader.
func TestJoinAbandonedAfterAnElectionNamesTheRemedy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const remedy = "stela recover --accept-loss"
		c, logged := newSingle(t), &sharedLog{}
		c.stopNode(1)
		c.also(func(config *Config) { config.Logger = slog.New(slog.NewTextHandler(logged, nil)) })
		c.start(1)
		c.pipes.SetLatency(2 * time.Millisecond)
		c.start(2)
		c.await("a vote", func() bool { return c.votes(2) > 0 })
		group := c.nodes[1].replication.Group(record.Metadata)
		if !group.HasVote(2) {
			group = c.nodes[1].replication.Group(1)
		}
		if err := group.TransferLeadershipTo(t.Context(), 2); err != nil {
			t.Fatal(err)
		}
		c.await("the election", func() bool { return group.Leader().Node == 2 })
		// Until an entry of the new term arrives, the first node can still drop the second one.
		time.Sleep(10 * time.Millisecond)
		c.isolate("n1", 2)
		c.stopNode(2)
		time.Sleep(15 * time.Second)
		if h := c.nodes[1].admin.Health(t.Context()); h.Status != admin.Unavailable || !strings.Contains(h.NextStep, remedy) {
			t.Errorf("the health is %+v", h.Diagnosis)
		}
		if c.stopNode(1); !strings.Contains(logged.text.String(), remedy) {
			t.Error("the log lacks the remedy")
		}
		c.separate(1, false)
		c.start(1)
		c.ready()
		produce(t, c.nodes[1], "t", "second")
		if got := values(t, c.nodes[1], "t"); len(got) != 2 {
			t.Errorf("the records are %v", got)
		}
	})
}

// Once a join is complete, users rely on two copies, so the first node must not carry on alone.
func TestActiveSecondNodeKeepsItsVote(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newSingle(t)
		c.start(2)
		c.await("the join", func() bool { return c.nodes[1].replication.Roster().Registry().Find(2).State == members.Active })
		c.stopNode(2)
		time.Sleep(20 * time.Second)
		wantErrorText(t, c.nodes[1].Ready(), "node 2 is needed")
	})
}

// newTrioWithSpare returns a trio that node 4 joins when it is started.
func newTrioWithSpare(t *testing.T) *trio {
	c := newTrio(t)
	t.Cleanup(c.stop)
	c.disks[4] = vfs.NewMem()
	c.also(func(config *Config) {
		if config.Node == 4 {
			config.Peers, config.Cluster, config.Join = nil, "n4:1", []string{"n1:1"}
		}
	})
	return c
}

func TestJoinerThatLacksAShardHasNoVote(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTrioWithSpare(t)
		if err := c.leading().replication.Group(1).TransferLeadershipTo(t.Context(), 2); err != nil {
			t.Fatal(err)
		}
		c.isolate("n4", 2)
		c.start(4)
		if time.Sleep(5 * time.Second); c.votes(4) > 0 {
			t.Errorf("the node votes in %d shards", c.votes(4))
		}
		c.pipes.UnblockAll()
		c.ready()
	})
}

func TestSmallDiskOfANewNodeStopsNoWrites(t *testing.T) {
	type input struct {
		cluster func(*testing.T) *trio
		node    int32
	}
	eachCase(t, map[string]input{
		"second node": {newSingle, 2}, "fourth node": {newTrioWithSpare, 4}, "replaced disk": {newTrioWithSpare, 3},
	}, func(t *testing.T, in input) {
		c, disk := in.cluster(t), fulldisk.New(vfs.NewMem(), 2<<30)
		if c.nodes[in.node] != nil {
			c.stopNode(in.node)
		}
		disk.Fill(60 << 20)
		c.disks[in.node] = disk
		c.start(in.node)
		for range 4 {
			time.Sleep(time.Second)
			produce(t, c.leading(), "t", "more")
		}
		if h := c.nodes[1].admin.Health(t.Context()); h.Status != admin.Degraded || !strings.Contains(h.Summary, "disk") {
			t.Errorf("the health is %+v", h.Diagnosis)
		}
		disk.Fill(-1)
		c.ready()
	})
}

func TestGrownClusterMoves(t *testing.T) {
	type input struct{ addresses, join []string }
	eachCase(t, map[string]input{
		"all named": {[]string{"n1:2", "n2:2", "n3:2"}, []string{"n1:2", "n2:2", "n3:2"}},
		"one named": {[]string{"n1:2", "n2:2", "n3:2"}, []string{"n2:2"}},
		"swapped":   {[]string{"n2:1", "n3:1", "n1:1"}, []string{"n1:1", "n2:1", "n3:1"}},
	}, func(t *testing.T, in input) {
		c := newSingle(t)
		c.grow()
		c.stop()
		c.also(func(config *Config) {
			c.move(config, in.addresses[config.Node-1])
			config.Join = in.join
		})
		c.start(1)
		c.grow()
		for i, address := range in.addresses {
			if s := c.nodes[int32(i+1)]; s.replication.Roster().Registry().Find(int32(i+1)).Address != address || len(s.failed) > 0 {
				t.Errorf("node %d has %d failures and the nodes %v", i+1, len(s.failed), s.replication.Roster().Registry().Nodes)
			}
		}
		produce(t, c.leading(), "t", "second")
	})
}

// move gives a node another cluster address, and puts it on that host.
func (tr *trio) move(config *Config, address string) {
	host, _, _ := strings.Cut(address, ":")
	config.Cluster, config.Network, config.Kafka, config.HTTP = address, tr.pipes.Host(host), []Listener{{Bind: host + ":0"}}, host+":0"
}

// A sharedLog collects the logs of several nodes.
type sharedLog struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

func (l *sharedLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func TestNodesThatFindNoClusterNameTheRemedy(t *testing.T) {
	type input struct {
		change func(*Config)
		want   string
	}
	eachCase(t, map[string]input{
		"all empty": {func(c *Config) { c.Storage, c.Join = vfs.NewMem(), []string{"n1:1", "n2:1", "n3:1"} }, "without --join"},
		"all moved": {func(c *Config) { c.Cluster += "0" }, "new addresses"},
	}, func(t *testing.T, in input) {
		c, logged := newSingle(t), &sharedLog{}
		c.grow()
		c.stop()
		c.also(in.change)
		c.also(func(config *Config) { config.Logger = slog.New(slog.NewTextHandler(logged, nil)) })
		for node := range c.disks {
			c.start(node)
		}
		time.Sleep(5 * time.Second)
		if h := c.nodes[1].admin.Health(t.Context()); !strings.Contains(h.NextStep, in.want) {
			t.Errorf("the health is %+v", h.Diagnosis)
		}
		if c.stop(); !strings.Contains(logged.text.String(), in.want) {
			t.Errorf("the logs lack %q", in.want)
		}
	})
}

func TestJoinerLetsTransactionalProducersRetry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newSingle(t)
		c.pipes.SetLatency(2 * time.Millisecond)
		c.start(2)
		c.await("the join", func() bool {
			if _, err := c.nodes[2].broker.Transactions("id"); errors.Is(err, apierr.ErrUnsupported) {
				t.Fatal(err)
			}
			return c.nodes[2].Ready() == nil
		})
	})
}

// FindCoordinator passes these errors on, and aiokafka gives up if it says that the coordinator is loading.
func TestNewClusterReportsNoLoadingCoordinator(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := &trio{t: t, pipes: network.NewPipes(), disks: map[int32]vfs.FS{}, nodes: map[int32]*Server{}}
		t.Cleanup(c.stop)
		c.pipes.SetLatency(2 * time.Millisecond)
		for node := int32(1); node <= 3; node++ {
			c.disks[node] = vfs.NewMem()
			c.start(node)
		}
		c.await("transactions on all nodes", func() bool {
			offered := true
			for id, node := range c.nodes {
				_, err := node.broker.Transactions("id")
				if errors.Is(err, apierr.ErrCoordinatorLoading) {
					t.Fatalf("node %d: %v", id, err)
				}
				offered = offered && err == nil
			}
			return offered
		})
	})
}

func TestNodeThatIsMoreOpenThanItsPeers(t *testing.T) {
	type input struct {
		open func(*Config)
		want string
	}
	eachCase(t, map[string]input{
		"no logins":       {func(c *Config) { c.Auth = AuthOff }, "--auth required"},
		"optional logins": {func(c *Config) { c.Auth = AuthOptional }, "--auth required"},
		"no ACL needed":   {func(c *Config) { c.BrokerConfigs = map[string]string{meta.KeyAllowEveryone: "true"} }, meta.KeyAllowEveryone},
	}, func(t *testing.T, in input) {
		c := newTrioWithSpare(t)
		c.stop()
		c.also(func(config *Config) {
			if config.Auth = AuthRequired; config.Node > 2 {
				in.open(config)
			}
		})
		for node := range int32(3) {
			c.start(node + 1)
		}
		c.ready()
		for node, s := range c.nodes {
			if h := s.admin.Health(t.Context()); h.Status != admin.Degraded || !strings.HasPrefix(h.Summary, "Node 3") || !strings.Contains(h.NextStep, in.want) {
				t.Errorf("the health on node %d is %+v", node, h.Diagnosis)
			}
		}
		wantExit(t, c.config(4), in.want)
		c.stopNode(3)
		c.disks[3] = vfs.NewMem()
		wantExit(t, c.config(3), in.want)
		if node := c.nodes[1].replication; len(node.Roster().Nodes()) != 3 || len(node.Group(record.Metadata).Members()) != 3 {
			t.Errorf("the nodes are %v, the members %v", node.Roster().Nodes(), node.Group(record.Metadata).Members())
		}
	})
}

func TestRemovalNamesTheJoinThatHoldsItUp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newSingle(t)
		c.grow()
		s := c.nodes[1]
		strict := meta.CreateTopic{Name: "strict", Partitions: 1, ReplicationFactor: -1, Configs: []meta.Setting{{Name: meta.KeyMinInsyncReplicas, Value: new("3")}}}
		if _, err := s.broker.Metadata().CreateTopics(t.Context(), &meta.CreateTopics{Topics: []meta.CreateTopic{strict}}); err != nil {
			t.Fatal(err)
		}
		if err := s.membership.Remove(t.Context(), 3); err == nil || !strings.Contains(err.Error(), "min.insync.replicas=3") {
			t.Fatalf("without a join, the removal has returned %v", err)
		}
		next := s.broker.View().Registry().Next()
		next.Put(members.Node{Node: 4, Address: "n4:1", State: members.Joining})
		if _, err := s.broker.Metadata().Submit(t.Context(), &meta.ReplaceRegistry{Registry: next}); err != nil {
			t.Fatal(err)
		}
		if err := s.membership.Remove(t.Context(), 3); err == nil || !strings.Contains(err.Error(), "another one is joining") {
			t.Errorf("during a join, the removal has returned %v", err)
		}
	})
}
