package broker

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/coordination/group"
)

func TestGroupReadsABusyTopicOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const rounds, topicBytes = 300, 300 * 12 * 4 << 10
		h := newMixedHistory(t, 12)
		h.write(rounds)
		want := h.fetchAll(h.partitionsOf("clicks"))
		afterMember := func() {}
		readInGroup := func(share int) func() {
			return func() {
				var got []byte
				for member := range slices.Chunk(h.partitionsOf("clicks"), share) {
					got = append(got, h.fetchAll(member)...)
					afterMember()
				}
				if !bytes.Equal(got, want) {
					t.Error("the group got other batches than a single consumer")
				}
			}
		}

		h.wantCost("six members", diskCost{topicBytes * 5 / 4, rounds / 8}, readInGroup(2))
		// The first member looks like a lone reader. This disk then counts a read for each gap between its pages.
		h.wantCost("twelve members", diskCost{topicBytes * 3 / 2, 2*rounds + rounds/8}, readInGroup(1))

		afterMember = func() { h.disk.evict() }
		h.wantCost("six members without memory for the topic", diskCost{topicBytes * 5 / 2, 6 * rounds}, readInGroup(2))
	})
}

func TestWideReadsStopIfTheKernelDropsThem(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const rounds = 300
		h := newMixedHistory(t, 12)
		h.write(rounds)
		h.restart()
		clicks := h.partitionsOf("clicks")
		h.disk.measure(func() { h.fetchAll(clicks[:2]) })
		time.Sleep(2 * time.Second)
		h.disk.measure(func() { h.fetchAll(clicks[2:4]) }) // The page cache is empty again.

		h.write(rounds)
		cost, _ := h.disk.measure(func() {
			request := FetchRequest{MaxBytes: 16 << 20, Partitions: slices.Concat(one(clicks[0], rounds+100), one(clicks[1], rounds+100))}
			h.Fetch(t.Context(), &request).Release()
		})
		if wanted := 2 * (rounds - 100) * 4 << 10; cost.bytes == 0 || cost.bytes > 2*wanted {
			t.Errorf("the first member went on with %+v for %d bytes", cost, wanted)
		}
	})
}

// With spread leaders, each node sees only one partition of the first member.
func TestFirstMemberOfAGroupReadsWidely(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const rounds = 300
		h := newMixedHistory(t, 12)
		h.write(rounds)
		wantWide := func(who string, want bool) {
			t.Helper()
			h.restart()
			cost, _ := h.disk.measure(func() { h.fetchAll(h.partitionsOf("clicks")[:1]) })
			if isWide := cost.reads < rounds/4; isWide != want {
				t.Errorf("%s took %+v", who, cost)
			}
		}
		wantWide("a lone reader", false)

		member, err := callCoordinator[group.ConsumerHeartbeatResult](h.cluster.coordinator("g"), "g", &group.ConsumerHeartbeat{
			Group: "g", MemberID: "m", RebalanceTimeout: time.Minute, Topics: []string{"clicks"}, Owned: []record.Partition{},
		})
		if err != nil {
			t.Fatal(err)
		}
		wantWide("a member", true)

		commit := &group.OffsetCommit{Group: "g", MemberID: "m", Generation: member.Epoch, Retention: -1, Topics: []group.CommitTopic{
			{Name: "clicks", Partitions: []group.CommitPartition{{Number: h.partition("clicks", 0).state.id, Offset: rounds}}},
		}}
		if _, err := h.Group(t.Context(), "g", commit); err != nil {
			t.Fatal(err)
		}
		wantWide("a lone reader beside a group that has caught up", false)

		// The group goes back in the first partition, and is nearly done with all others.
		commit.Topics[0].Partitions[0].Offset = 0
		for number := range int32(11) {
			other := group.CommitPartition{Index: number + 1, Number: h.partition("clicks", number+1).state.id, Offset: rounds - 10}
			commit.Topics[0].Partitions = append(commit.Topics[0].Partitions, other)
		}
		if _, err := h.Group(t.Context(), "g", commit); err != nil {
			t.Fatal(err)
		}
		wantWide("a member of a group that is behind in one partition", false)

		for i := range commit.Topics[0].Partitions {
			commit.Topics[0].Partitions[i].Offset = 0
		}
		if _, err := h.Group(t.Context(), "g", commit); err != nil {
			t.Fatal(err)
		}
		wantWide("a member of a group that was reset", true)
	})
}

// A follower of the coordinator's shard can learn of a new group after the first member has begun to fetch.
func TestGroupThatAppearsAfterTheFirstFetchReadsWidely(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const rounds = 300
		h := newMixedHistory(t, 12)
		h.write(rounds)
		h.restart()
		first := h.partitionsOf("clicks")[:1]
		h.fetchAll(first)
		_, err := callCoordinator[group.ConsumerHeartbeatResult](h.cluster.coordinator("g"), "g", &group.ConsumerHeartbeat{
			Group: "g", MemberID: "m", RebalanceTimeout: time.Minute, Topics: []string{"clicks"}, Owned: []record.Partition{},
		})
		if err != nil {
			t.Fatal(err)
		}
		if cost, _ := h.disk.measure(func() { h.fetchAll(first) }); cost.reads >= rounds/4 {
			t.Errorf("the member took %+v", cost)
		}
	})
}

// The operator has asked to spare the disk, and a member would have to wait for the bytes of all others.
func TestLimitedConsumersDoNotReadWidely(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		h := newMixedHistory(t, 12)
		h.write(300)
		h.catchUp = "10000000"
		h.restart()
		h.produceSteadily(t, h.partition("es", 0), 2)
		h.catchUpRate() // The measurement of the producers starts here.
		time.Sleep(2 * time.Second)

		wanted := len(h.fetchAll(h.partitionsOf("clicks")[:2]))
		if loaded := h.log.Stats().PlannedBytes; wanted == 0 || loaded > 2*int64(wanted) {
			t.Errorf("a consumer of %d bytes loaded %d", wanted, loaded)
		}
	})
}
