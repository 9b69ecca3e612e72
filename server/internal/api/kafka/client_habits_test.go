package kafka_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
)

// kafka-python 3.0.0 to 3.0.11 omits the replica id of ListOffsets, which sends 0.
func TestOffsetsAreListedForAnyReplicaID(t *testing.T) {
	a := &apiTest{TB: t, conn: dialNode(t, node(t)), version: 9}
	a.topic("listed")
	for _, replica := range []int32{-2, -1, 0, 1, 1 << 30} {
		list := kmsg.NewPtrListOffsetsRequest()
		list.ReplicaID = replica
		partition := kmsg.NewListOffsetsRequestTopicPartition()
		partition.Timestamp = -1
		list.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "listed", Partitions: []kmsg.ListOffsetsRequestTopicPartition{partition}}}
		epoch := kmsg.NewPtrOffsetForLeaderEpochRequest()
		epoch.ReplicaID = replica
		requested := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
		requested.LeaderEpoch = a.listOffset0("listed")
		epoch.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: "listed", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{requested}}}
		for version := int16(1); version <= 9; version++ {
			a.version = version
			p := a.roundTrip(list).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
			a.check(fmt.Sprint("the end for replica ", replica), p.ErrorCode == 0 && p.Offset == 10, p)
		}
		for version := int16(2); version <= 4; version++ {
			a.version = version
			p := a.roundTrip(epoch).(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions[0]
			a.check(fmt.Sprint("the end of the epoch for replica ", replica), p.ErrorCode == 0 && p.EndOffset == 10, p)
		}
	}
}

// Clients that omit a leader epoch send 0, which must not cause an error or a truncation.
func TestEpochZeroIsNoEpoch(t *testing.T) {
	a := &apiTest{TB: t, conn: dialNode(t, node(t)), version: 9}
	a.topic("epochs")
	for version := int16(9); version <= 17; version++ {
		p := roundTrip(t, a.conn, a.fetchVersion(version, "epochs", 3, func(in *kmsg.FetchRequest) {
			in.Topics[0].Partitions[0].CurrentLeaderEpoch = 0
		})).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		a.check("fetch", p.ErrorCode == 0 && len(p.RecordBatches) > 0, p)
	}
	for version := int16(4); version <= 9; version++ {
		a.version = version
		list := kmsg.NewPtrListOffsetsRequest()
		list.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "epochs", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -2}}}}
		p := a.roundTrip(list).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
		a.check("list offsets", p.ErrorCode == 0 && p.Offset == 0, p)
	}
	for version := int16(2); version <= 4; version++ {
		a.version = version
		in := kmsg.NewPtrOffsetForLeaderEpochRequest()
		in.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: "epochs", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{}}}}
		p := a.roundTrip(in).(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions[0]
		a.check("the end of epoch 0", p.ErrorCode == 0 && p.LeaderEpoch == 0 && p.EndOffset == 10, p)
	}
}

// A group continues at its committed offset, whatever the leader epoch of the commit or the seek.
func TestGroupGoesOnAtItsOffset(t *testing.T) {
	address := node(t)
	ctx := produceTimeout(t)
	a := &apiTest{TB: t, conn: dialNode(t, address), version: 9}
	a.topic("resumed")
	first := func(c *kgo.Client) int64 {
		t.Helper()
		for {
			fetches := c.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				t.Fatal(err)
			}
			if records := fetches.Records(); len(records) > 0 {
				return records[0].Offset
			}
		}
	}
	for _, epoch := range []int32{0, -1, a.listOffset0("resumed")} {
		offset := kgo.EpochOffset{Epoch: epoch, Offset: 5}
		group := fmt.Sprint("resumed-", epoch)
		open := func() *kgo.Client {
			return client(t, address, kgo.ConsumerGroup(group), kgo.ConsumeTopics("resumed"), kgo.DisableAutoCommit())
		}
		c := open()
		first(c)
		c.CommitOffsetsSync(ctx, map[string]map[int32]kgo.EpochOffset{"resumed": {0: offset}}, func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, out *kmsg.OffsetCommitResponse, err error) {
			if err != nil || out.Topics[0].Partitions[0].ErrorCode != 0 {
				t.Errorf("commit: %v %+v", err, out)
			}
		})
		c.Close()
		if got := first(open()); got != 5 {
			t.Errorf("epoch %d: the group goes on at %d", epoch, got)
		}
		seeking := client(t, address, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"resumed": {0: kgo.NewOffset().At(7).WithEpoch(epoch)}}))
		if got := first(seeking); got != 7 {
			t.Errorf("epoch %d: sought 7, got %d", epoch, got)
		}
	}
}

// A fetch that starts or ends a session names all its partitions and is answered. One that continues an
// unknown session is rejected.
func TestFullFetchOfAnySession(t *testing.T) {
	a := &apiTest{TB: t, conn: dialNode(t, node(t)), version: 9}
	a.topic("sessions")
	for version := int16(7); version <= 17; version++ {
		a.version = version
		for _, c := range []struct {
			session, epoch int32
			code           int16
		}{{0, 0, 0}, {0, -1, 0}, {-1, -1, 0}, {-1, 0, 0}, {77, 0, 0}, {77, -1, 0}, {1 << 30, 0, 0}, {77, 1, 70}, {-1, 5, 70}} {
			out := roundTrip(t, a.conn, a.fetchVersion(version, "sessions", 0, func(in *kmsg.FetchRequest) {
				in.SessionID, in.SessionEpoch = c.session, c.epoch
			})).(*kmsg.FetchResponse)
			a.code(fmt.Sprintf("session %d epoch %d", c.session, c.epoch), out.ErrorCode, c.code)
			if c.code == 0 {
				p := out.Topics[0].Partitions[0]
				a.check("all records", (out.SessionID > 0) == (c.epoch == 0) && p.ErrorCode == 0 && len(p.RecordBatches) > 0, out)
			}
		}
	}
}

// Old consumers that assign partitions themselves commit their offsets to the group with the empty name,
// which cannot have members.
func TestGroupWithoutAName(t *testing.T) {
	address := node(t)
	a := &apiTest{TB: t, conn: dialNode(t, address)}
	a.topic("nameless")
	for version := int16(0); version <= 6; version++ {
		a.version = version
		in := kmsg.NewPtrFindCoordinatorRequest()
		in.CoordinatorKeys = []string{""}
		out := a.roundTrip(in).(*kmsg.FindCoordinatorResponse)
		if version < 4 {
			a.check("its coordinator", out.ErrorCode == 0 && out.NodeID == 1, out)
		} else {
			a.check("its coordinator", out.Coordinators[0].ErrorCode == 0 && out.Coordinators[0].NodeID == 1, out)
		}
	}
	for version := int16(1); version <= 9; version++ {
		a.version = version
		committed := roundTrip(t, a.conn, a.commitRequest("", "nameless", int64(version))).(*kmsg.OffsetCommitResponse)
		a.code("commit", committed.Topics[0].Partitions[0].ErrorCode, 0)
		got, code := a.fetchOffsets("", "nameless")
		a.check("its offset", code == 0 && len(got) == 1 && got[0].offset == int64(version), got)
		join := kmsg.NewPtrJoinGroupRequest()
		join.SetVersion(a.clamp(0, 9))
		join.SessionTimeoutMillis = 60_000
		a.code("join", roundTrip(t, a.conn, join).(*kmsg.JoinGroupResponse).ErrorCode, 24)
		a.code("heartbeat", a.heartbeat("", "member", 1), 24)
	}
	a.version = 5
	describe := kmsg.NewPtrDescribeGroupsRequest()
	describe.Groups = []string{""}
	g := a.roundTrip(describe).(*kmsg.DescribeGroupsResponse).Groups[0]
	a.check("described", g.ErrorCode == 0 && g.State == "Empty", g)
	a.version = 2
	remove := kmsg.NewPtrDeleteGroupsRequest()
	remove.Groups = []string{""}
	a.code("delete", a.roundTrip(remove).(*kmsg.DeleteGroupsResponse).Groups[0].ErrorCode, 0)
	got, _ := a.fetchOffsets("", "nameless")
	a.check("gone", len(got) == 1 && got[0].offset == -1, got)
}

// A consumer with a manual assignment and no group id commits its offset and continues there.
func TestManualAssignmentWithoutAGroupID(t *testing.T) {
	address := node(t)
	ctx, cancel := context.WithCancel(produceTimeout(t))
	defer cancel()
	a := &apiTest{TB: t, conn: dialNode(t, address), version: 9}
	a.topic("manual")
	c := client(t, address)
	commit := a.commitRequest("", "manual", 4)
	committed, err := commit.RequestWith(ctx, c) // looks up the coordinator first
	if err != nil || committed.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Fatalf("commit: %+v, %v", committed, err)
	}
	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: "manual", Partitions: []int32{1}}}
	fetched, err := fetch.RequestWith(ctx, c)
	if err != nil || fetched.ErrorCode != 0 || fetched.Topics[0].Partitions[0].Offset != 4 {
		t.Fatalf("fetch: %+v, %v", fetched, err)
	}
}

// The response names all invalid records of a batch, so that the client can resend the others.
func TestProduceNamesEveryInvalidRecord(t *testing.T) {
	a := &apiTest{TB: t, conn: dialNode(t, node(t))}
	create := kmsg.NewPtrCreateTopicsRequest()
	create.SetVersion(7)
	create.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: "keyed", NumPartitions: 1, ReplicationFactor: 1,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "cleanup.policy", Value: new("compact")}},
	}}
	a.code("create", roundTrip(t, a.conn, create).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode, 0)
	b, valid := record.NewBuilder(), record.NewBuilder()
	for i := range 100 {
		key := []byte("key")
		if i%10 == 3 {
			key = nil
		} else {
			valid.Add(1000, key, []byte("x"), nil)
		}
		b.Add(1000, key, []byte("x"), nil)
	}
	mixed, err := b.AppendBatch(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	rest, err := valid.AppendBatch(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	for version := int16(8); version <= 11; version++ {
		a.version = version
		p := roundTrip(t, a.conn, produceRequest(version, "keyed", mixed)).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		a.check("ten records to blame", p.ErrorCode == 87 && len(p.ErrorRecords) == 10 && p.ErrorMessage != nil, p)
		for i, e := range p.ErrorRecords {
			a.check("a record to blame", e.RelativeOffset == int32(10*i+3) && e.ErrorMessage != nil, e)
		}
		p = roundTrip(t, a.conn, produceRequest(version, "keyed", rest)).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		a.code("the others", p.ErrorCode, 0)
	}
}
