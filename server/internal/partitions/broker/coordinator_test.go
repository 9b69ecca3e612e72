package broker

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/coordination/group"
)

// coordinator waits for the node that coordinates a group and is ready to.
func (c *testCluster) coordinator(groupID string) *testNode {
	c.t.Helper()
	var found *testNode
	c.eventually("coordinator of "+groupID, func() error {
		for _, n := range c.nodes {
			if n.Broker == nil {
				continue
			}
			if _, err := n.Group(c.t.Context(), groupID, &group.Describe{Group: groupID}); err == nil {
				found = n
				return nil
			}
		}
		return errors.New("nobody coordinates")
	})
	return found
}

// A testMember is one member of one group, as a client would be: it looks for the coordinator again when it has to.
type testMember struct {
	cluster    *testCluster
	group      string
	id         string
	generation int32
	leader     bool
	members    []group.JoinMember
	assignment string
}

func callCoordinator[R any](n *testNode, groupID string, request group.Request) (*R, error) {
	response, err := n.Group(context.Background(), groupID, request)
	typed, _ := response.(*R)
	if err == nil && typed == nil {
		return nil, fmt.Errorf("%T is answered with %T", request, response)
	}
	return typed, err
}

// joinOnce joins and syncs; the leader gives everybody its own id.
func (m *testMember) joinOnce(n *testNode) error {
	request := &group.Join{
		Group: m.group, MemberID: m.id, ClientID: "c", ClientHost: "/h", ProtocolType: "consumer",
		Protocols: []group.Protocol{{Name: "range", Metadata: []byte{0, 0, 0, 0, 0, 0}}}, SessionTimeout: 10 * time.Second, RebalanceTimeout: 10 * time.Second,
		RequireKnownMember: true,
	}
	joined, err := callCoordinator[group.JoinResult](n, m.group, request)
	if errors.Is(err, group.ErrMemberIDRequired) {
		m.id, request.MemberID = joined.MemberID, joined.MemberID
		joined, err = callCoordinator[group.JoinResult](n, m.group, request)
	}
	if err != nil {
		return err
	}
	m.generation, m.leader, m.members = joined.Generation, joined.Leader == m.id, joined.Members
	sync := &group.Sync{Group: m.group, MemberID: m.id, Generation: m.generation, ProtocolType: "consumer", Protocol: "range"}
	for _, o := range joined.Members {
		sync.Assignments = append(sync.Assignments, group.Assignment{MemberID: o.ID, Data: []byte(o.ID)})
	}
	synced, err := callCoordinator[group.SyncResult](n, m.group, sync)
	if err != nil {
		return err
	}
	m.assignment = string(synced.Assignment)
	return nil
}

// join repeats joinOnce until it is a member, as clients do.
func (m *testMember) join() {
	m.cluster.t.Helper()
	m.cluster.eventually("member of "+m.group, func() error {
		err := m.joinOnce(m.cluster.coordinator(m.group))
		if errors.Is(err, group.ErrUnknownMember) {
			m.id = ""
		}
		return err
	})
	if m.assignment != m.id {
		m.cluster.t.Fatalf("member %s was assigned %q", m.id, m.assignment)
	}
}

func (m *testMember) heartbeat(n *testNode) error {
	_, err := n.Group(context.Background(), m.group, &group.Heartbeat{Group: m.group, MemberID: m.id, Generation: m.generation})
	return err
}

func offsetCommit(groupID, topic string, offset record.Offset) *group.OffsetCommit {
	return &group.OffsetCommit{Group: groupID, Generation: -1, Retention: -1, Topics: []group.CommitTopic{{
		Name: topic, Partitions: []group.CommitPartition{{Index: 0, Offset: offset, LeaderEpoch: 1, Metadata: "m"}},
	}}}
}

func commitOffset(n *testNode, groupID, topic string, offset record.Offset) error {
	result, err := callCoordinator[group.CommitResult](n, groupID, offsetCommit(groupID, topic, offset))
	if err != nil {
		return err
	}
	return result.Topics[0].Partitions[0].Err
}

func fetchOffset(n *testNode, groupID, topic string) (record.Offset, error) {
	result, err := callCoordinator[group.FetchResult](n, groupID, &group.OffsetFetch{Group: groupID, Topics: []group.FetchTopic{{Name: topic, Partitions: []int32{0}}}})
	if err != nil {
		return 0, err
	}
	return result.Topics[0].Partitions[0].Offset, nil
}

func TestGroupOnOneNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("t", 2)
		m := &testMember{cluster: c, group: "g"}
		m.join()
		n := c.anyNode()
		commit := offsetCommit("g", "t", 5)
		commit.MemberID, commit.Generation = m.id, m.generation
		commit.Topics = append(commit.Topics, group.CommitTopic{Name: "nope", Partitions: []group.CommitPartition{{Index: 0}}})
		commit.Topics[0].Partitions = append(commit.Topics[0].Partitions, group.CommitPartition{Index: 7}, group.CommitPartition{Index: 1, Offset: 9})
		result, err := callCoordinator[group.CommitResult](n, "g", commit)
		if err != nil {
			t.Fatal(err)
		}
		want := []error{nil, apierr.ErrUnknownTopicOrPartition, nil, apierr.ErrUnknownTopicOrPartition}
		i := 0
		for _, topic := range result.Topics {
			for _, p := range topic.Partitions {
				if !errors.Is(p.Err, want[i]) {
					t.Errorf("%s %d: error %v, wanted %v", topic.Name, p.Index, p.Err, want[i])
				}
				i++
			}
		}
		n.stop()
		n.start()
		c.awaitReady()
		if err := m.heartbeat(c.coordinator("g")); err != nil {
			t.Errorf("after a restart of the node: %v", err)
		}
		fetched, err := callCoordinator[group.FetchResult](n, "g", &group.OffsetFetch{Group: "g", All: true})
		if err != nil || len(fetched.Topics) != 1 || len(fetched.Topics[0].Partitions) != 2 {
			t.Fatalf("offsets %v, error %v", fetched, err)
		}
		if p := fetched.Topics[0].Partitions[0]; p.Offset != 5 || p.LeaderEpoch != 1 || p.Metadata != "m" {
			t.Errorf("offset %v", p)
		}
		time.Sleep(11 * time.Second)
		described, err := callCoordinator[group.DescribeResult](n, "g", &group.Describe{Group: "g"})
		if err != nil || described.State != group.StateEmpty {
			t.Errorf("after its session: %v, %v", described, err)
		}
		if _, err := n.Group(t.Context(), "g", &group.Delete{Group: "g"}); err != nil {
			t.Error(err)
		}
		if _, err := n.Group(t.Context(), "g", &group.Delete{Group: "g"}); !errors.Is(err, group.ErrGroupNotFound) {
			t.Errorf("deleted again: %v", err)
		}
	})
}

// TestMembersOutliveTheirCoordinator kills the node that coordinates a group: the members keep their generation.
func TestMembersOutliveTheirCoordinator(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(config *testConfig) { config.shards = 2 })
		c.create("t", 1)
		members := []*testMember{{cluster: c, group: "g"}, {cluster: c, group: "g"}, {cluster: c, group: "g"}}
		var wait sync.WaitGroup
		for _, m := range members {
			wait.Go(func() {
				for {
					m.join()
					time.Sleep(time.Second)
					if m.heartbeat(c.coordinator("g")) == nil {
						return // the rebalance is over
					}
				}
			})
		}
		wait.Wait()
		generation := members[0].generation
		for _, m := range members {
			if m.generation != generation {
				t.Fatalf("generations %d and %d", generation, m.generation)
			}
		}
		for round := range 3 {
			first := c.coordinator("g")
			offset := record.Offset(100 + round)
			commit := offsetCommit("g", "t", offset)
			commit.MemberID, commit.Generation = members[0].id, generation
			if result, err := callCoordinator[group.CommitResult](first, "g", commit); err != nil || result.Topics[0].Partitions[0].Err != nil {
				t.Fatalf("commit: %v, %v", result, err)
			}
			first.crash()
			second := c.coordinator("g")
			for _, m := range members {
				if err := m.heartbeat(second); err != nil {
					t.Errorf("round %d, member %s: %v", round, m.id, err)
				}
			}
			if got, err := fetchOffset(second, "g", "t"); err != nil || got != offset {
				t.Errorf("round %d: offset %d, error %v, wanted %d", round, got, err, offset)
			}
			first.start()
			c.awaitReady()
		}
	})
}

func TestEveryNodeKnowsTheCoordinator(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(config *testConfig) { config.shards = 3 })
		c.create("t", 1)
		listed := map[string]int{}
		for i := range 12 {
			name := fmt.Sprint("group", i)
			n := c.coordinator(name)
			if err := commitOffset(n, name, "t", 1); err != nil {
				t.Error(err)
			}
			for _, o := range c.nodes {
				if id, ok := o.Coordinator(name); !ok || id != n.id {
					t.Errorf("node %d says that %d coordinates %s, not %d", o.id, id, name, n.id)
				}
				if _, err := o.Group(t.Context(), name, &group.Heartbeat{Group: name}); o != n && !errors.Is(err, apierr.ErrNotCoordinator) {
					t.Errorf("node %d: error %v", o.id, err)
				}
			}
		}
		for _, n := range c.nodes {
			listing, err := callCoordinator[group.ListResult](n, "", &group.List{States: []string{"empty"}})
			if err != nil {
				t.Fatal(err)
			}
			for _, g := range listing.Groups {
				listed[g.Group]++
			}
		}
		if len(listed) != 12 {
			t.Errorf("%d groups are listed: %v", len(listed), listed)
		}
		for name, count := range listed {
			if count != 1 {
				t.Errorf("%s is listed by %d nodes", name, count)
			}
		}
	})
}

// TestDeletedTopicsOffsets checks that a topic never sees the offsets of a deleted one of its name.
func TestDeletedTopicsOffsets(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 1)
		c.create("u", 1)
		n := c.coordinator("g")
		for _, topic := range []string{"t", "u"} {
			if err := commitOffset(n, "g", topic, 5); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := n.Metadata().DeleteTopics(t.Context(), &meta.DeleteTopics{Topics: []meta.TopicRef{{Name: "t"}}}); err != nil {
			t.Fatal(err)
		}
		if _, err := n.Metadata().CreateTopics(t.Context(), &meta.CreateTopics{Topics: []meta.CreateTopic{plainTopic("t", 1)}}); err != nil {
			t.Fatal(err)
		}
		if offset, err := fetchOffset(n, "g", "t"); err != nil || offset != -1 {
			t.Errorf("at once: offset %d, error %v", offset, err)
		}
		if err := commitOffset(n, "g", "t", 7); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		for topic, want := range map[string]record.Offset{"t": 7, "u": 5} {
			if offset, err := fetchOffset(n, "g", topic); err != nil || offset != want {
				t.Errorf("%s: offset %d, error %v, wanted %d", topic, offset, err, want)
			}
		}
		if _, err := n.Metadata().DeleteTopics(t.Context(), &meta.DeleteTopics{Topics: []meta.TopicRef{{Name: "t"}, {Name: "u"}}}); err != nil {
			t.Fatal(err)
		}
		if all, err := callCoordinator[group.FetchResult](n, "g", &group.OffsetFetch{Group: "g", All: true}); err != nil || len(all.Topics) != 0 {
			t.Errorf("all offsets: %v, %v", all, err)
		}
		time.Sleep(time.Second)
		if listing, err := callCoordinator[group.ListResult](n, "", &group.List{}); err != nil || len(listing.Groups) != 0 {
			t.Errorf("a group without offsets and members stays: %v, %v", listing, err)
		}
	})
}

// TestIsolatedCoordinator isolates the coordinator: it must not answer with stale offsets, and no request waits for ever.
func TestIsolatedCoordinator(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 1)
		old := c.coordinator("g")
		if err := commitOffset(old, "g", "t", 5); err != nil {
			t.Fatal(err)
		}
		first := &testMember{cluster: c, group: "g"}
		first.join()
		// A second member's join waits for the first member, which does not come back.
		parked := make(chan error, 1)
		go func() { parked <- (&testMember{cluster: c, group: "g"}).joinOnce(old) }()
		synctest.Wait()
		for _, n := range c.nodes {
			if n != old {
				c.pipes.Block(fmt.Sprintf("n%d", old.id), fmt.Sprintf("n%d", n.id))
				c.pipes.Block(fmt.Sprintf("n%d", n.id), fmt.Sprintf("n%d", old.id))
			}
		}
		if err := commitOffset(old, "g", "t", 6); err == nil {
			t.Error("a commit without a majority is acknowledged")
		} else if !errors.Is(err, apierr.ErrCoordinatorNotAvailable) && !errors.Is(err, apierr.ErrNotCoordinator) && !errors.Is(err, group.ErrUnknownMember) {
			t.Errorf("commit: %v", err)
		}
		if offset, err := fetchOffset(old, "g", "t"); err == nil {
			t.Errorf("a coordinator that is cut off says that the offset is %d", offset)
		}
		if err := <-parked; !errors.Is(err, apierr.ErrNotCoordinator) {
			t.Errorf("parked join: %v", err)
		}
		var next *testNode
		c.eventually("another coordinator", func() error {
			for _, n := range c.nodes {
				if n == old {
					continue
				}
				if _, err := n.Group(t.Context(), "g", &group.Describe{Group: "g"}); err == nil {
					next = n
					return nil
				}
			}
			return errors.New("none")
		})
		if offset, err := fetchOffset(next, "g", "t"); err != nil || offset != 5 {
			t.Errorf("offset %d, error %v", offset, err)
		}
		c.pipes.UnblockAll()
		c.awaitReady()
	})
}

// TestOffsetsNeverGoBack commits ascending offsets of a few groups while nodes and connections fail. Every later fetch
// returns what was acknowledged, or something newer.
func TestOffsetsNeverGoBack(t *testing.T) {
	const groups = 4
	seed := testSeed(t)
	random := rand.New(rand.NewPCG(seed, 1))
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(config *testConfig) {
			config.shards = 2
			config.replication = func(rc *replication.Config) { rc.SnapshotEntries, rc.TrailingEntries = 40, 10 }
		})
		c.create("t", 1)
		lock := make(chan struct{}, 1) // held over crashes and starts, and while a client picks a node; time passes meanwhile
		nodes := func() (list []*Broker) {
			lock <- struct{}{}
			defer func() { <-lock }()
			for _, n := range c.nodes {
				if n.Broker != nil {
					list = append(list, n.Broker)
				}
			}
			return list
		}
		end := time.Now().Add(shortOr(15*time.Second, time.Minute))
		var wait sync.WaitGroup
		acknowledged := make([]record.Offset, groups)
		for i := range groups {
			name := fmt.Sprint("group", i)
			pick := rand.New(rand.NewPCG(seed, uint64(i+2)))
			wait.Go(func() {
				for offset := record.Offset(1); time.Now().Before(end); offset++ {
					list := nodes()
					b := list[pick.IntN(len(list))]
					response, err := b.Group(context.Background(), name, offsetCommit(name, "t", offset))
					if err == nil && response.(*group.CommitResult).Topics[0].Partitions[0].Err == nil {
						acknowledged[i] = offset
					}
					fetch := &group.OffsetFetch{Group: name, Topics: []group.FetchTopic{{Name: "t", Partitions: []int32{0}}}}
					if response, err = b.Group(context.Background(), name, fetch); err == nil {
						got := response.(*group.FetchResult).Topics[0].Partitions[0].Offset
						if got < acknowledged[i] || got > offset {
							t.Errorf("%s: offset %d after %d was acknowledged and %d tried", name, got, acknowledged[i], offset)
						}
					}
					time.Sleep(time.Duration(pick.IntN(20)) * time.Millisecond)
				}
			})
		}
		crashes := 0
		for time.Now().Before(end) {
			time.Sleep(time.Duration(500+random.IntN(3000)) * time.Millisecond)
			n := c.nodes[int32(random.IntN(3)+1)]
			if random.IntN(3) == 0 {
				o := c.nodes[n.id%3+1]
				c.pipes.Block(fmt.Sprintf("n%d", n.id), fmt.Sprintf("n%d", o.id))
				time.Sleep(time.Duration(random.IntN(2000)) * time.Millisecond)
				c.pipes.UnblockAll()
				continue
			}
			lock <- struct{}{}
			n.crash()
			<-lock
			time.Sleep(time.Duration(random.IntN(3000)) * time.Millisecond)
			lock <- struct{}{}
			n.start()
			<-lock
			crashes++
		}
		wait.Wait()
		c.awaitReady()
		for i := range groups {
			name := fmt.Sprint("group", i)
			if got, err := fetchOffset(c.coordinator(name), name, "t"); err != nil || got < acknowledged[i] {
				t.Errorf("%s: offset %d, error %v, but %d was acknowledged", name, got, err, acknowledged[i])
			}
			if acknowledged[i] < 100 {
				t.Errorf("%s: only offset %d was acknowledged", name, acknowledged[i])
			}
		}
		t.Logf("%d crashes, offsets %v", crashes, acknowledged)
	})
}

// TestRefusedRecord lets a proposal fail on a node that still leads: the coordinator continues with what is committed.
func TestRefusedRecord(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.create("t", 1)
		m := &testMember{cluster: c, group: "g"}
		m.join()
		n := c.coordinator("g")
		parked := make(chan error, 1)
		go func() { parked <- (&testMember{cluster: c, group: "g"}).joinOnce(n) }()
		synctest.Wait()
		s := n.groupShard("g")
		s.setLeading(false) // its sequencer refuses everything, although the node leads
		if err := commitOffset(n, "h", "t", 1); !errors.Is(err, apierr.ErrNotCoordinator) {
			t.Errorf("commit that is refused: %v", err)
		}
		if err := <-parked; !errors.Is(err, apierr.ErrNotCoordinator) {
			t.Errorf("parked join: %v", err)
		}
		s.setLeading(true)
		if again := c.coordinator("g"); again != n {
			t.Errorf("node %d took over from %d", again.id, n.id)
		}
		if err := m.heartbeat(n); err != nil {
			t.Errorf("member goes on: %v", err)
		}
		if err := commitOffset(n, "h", "t", 3); err != nil {
			t.Errorf("commit: %v", err)
		}
	})
}

func (s *shard) setLeading(leading bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leading = leading
}
