package kafka_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/stela-db/stela/server"
)

// A sessionTest fetches from the partitions of one topic in a fetch session.
type sessionTest struct {
	*apiTest
	topicName string
	rack      string
	id, epoch int32
	maxBytes  int32
}

func newSessionTest(t testing.TB, address string, version int16, topic string, partitions int32) *sessionTest {
	t.Helper()
	s := &sessionTest{apiTest: &apiTest{TB: t, conn: dialNode(t, address), version: version}, topicName: topic, maxBytes: 1 << 20}
	s.create(partitions)
	return s
}

func (s *sessionTest) create(partitions int32) {
	s.Helper()
	create := kmsg.NewPtrCreateTopicsRequest()
	create.SetVersion(7)
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = s.topicName, partitions, -1
	create.Topics = append(create.Topics, topic)
	created := roundTrip(s, s.conn, create).(*kmsg.CreateTopicsResponse).Topics[0]
	s.code("create the topic", created.ErrorCode, 0)
	s.topicID = created.TopicID
}

func (s *sessionTest) delete() {
	s.Helper()
	in := kmsg.NewPtrDeleteTopicsRequest()
	in.SetVersion(5)
	in.TopicNames = []string{s.topicName}
	s.code("delete the topic", roundTrip(s, s.conn, in).(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode, 0)
}

func (s *sessionTest) produce(partition int32, value string) {
	s.Helper()
	in := produceRequest(7, s.topicName, batch(s, 1000, value))
	in.Topics[0].Partitions[0].Partition = partition
	s.code("produce", roundTrip(s, s.conn, in).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode, 0)
}

// request names partitions with the offsets to fetch from.
func (s *sessionTest) request(offsets map[int32]int64, forgotten ...int32) *kmsg.FetchRequest {
	in := kmsg.NewPtrFetchRequest()
	in.SetVersion(s.version)
	in.MinBytes, in.MaxBytes, in.SessionID, in.SessionEpoch = 1, s.maxBytes, s.id, s.epoch
	in.Rack = s.rack
	for partition, offset := range offsets {
		if len(in.Topics) == 0 {
			in.Topics = []kmsg.FetchRequestTopic{{Topic: s.topicName, TopicID: s.topicID}}
		}
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes, p.CurrentLeaderEpoch = partition, offset, 1<<20, -1
		in.Topics[0].Partitions = append(in.Topics[0].Partitions, p)
	}
	if len(forgotten) > 0 {
		in.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: s.topicName, TopicID: s.topicID, Partitions: forgotten}}
	}
	return in
}

// fetch goes on with the session and checks the error code, and which partitions are answered.
func (s *sessionTest) fetch(what string, code int16, offsets map[int32]int64, forgotten []int32, want ...int32) []kmsg.FetchResponseTopicPartition {
	s.Helper()
	out := roundTrip(s, s.conn, s.request(offsets, forgotten...)).(*kmsg.FetchResponse)
	s.code(what, out.ErrorCode, code)
	var partitions []kmsg.FetchResponseTopicPartition
	var numbers []int32
	for i := range out.Topics {
		s.check(what+": topic", out.Topics[i].Topic == s.topicName || s.version >= 13 && out.Topics[i].TopicID == s.topicID, out)
		for _, p := range out.Topics[i].Partitions {
			partitions, numbers = append(partitions, p), append(numbers, p.Partition)
		}
	}
	slices.Sort(numbers)
	s.check(what+": partitions", slices.Equal(numbers, want), fmt.Sprintf("%d, wanted %d", numbers, want))
	if code == 0 {
		s.id = out.SessionID
		s.epoch++
	}
	return partitions
}

// TestFetchSession: responses have only the partitions with something new, and the errors are Kafka's.
func TestFetchSession(t *testing.T) {
	address := node(t)
	for version := int16(7); version <= 17; version++ {
		s := newSessionTest(t, address, version, fmt.Sprint("session-", version), 4)
		s.fetch("start", 0, map[int32]int64{0: 0, 1: 0, 2: 0}, nil, 0, 1, 2)
		s.check("a session", s.id > 0, s.id)
		s.fetch("nothing new", 0, nil, nil)
		s.produce(1, "a")
		s.produce(3, "b")
		p := s.fetch("a record", 0, nil, nil, 1)[0]
		s.check("the record", len(p.RecordBatches) > 0 && p.HighWatermark == 1, p)
		s.fetch("the record again", 0, nil, nil, 1)
		s.fetch("beyond the record", 0, map[int32]int64{1: 1}, nil)
		s.fetch("one more partition", 0, map[int32]int64{3: 0}, nil, 3)
		s.fetch("without it", 0, nil, []int32{3, 7})
		p = s.fetch("out of range", 0, map[int32]int64{2: 9}, nil, 2)[0]
		s.code("out of range", p.ErrorCode, 1)
		s.fetch("still out of range", 0, nil, nil, 2)
		s.fetch("in range again", 0, map[int32]int64{2: 0}, nil, 2)
		s.fetch("nothing new", 0, nil, nil)

		s.epoch += 2
		s.fetch("a later epoch", 71, nil, nil)
		s.epoch -= 2
		if version >= 12 {
			other := int16(12)
			if version == 12 {
				other = 13
			}
			s.version = other
			s.fetch("the other kind of topic names", 106, nil, nil)
			s.version = version
		}
		s.id++
		s.fetch("another session", 70, nil, nil)
		s.id--
		s.fetch("it still goes on", 0, nil, nil)
		s.fetch("no partitions left", 0, nil, []int32{0, 1, 2})
		s.check("the session has ended", s.id == 0, s.id)

		s.epoch = 0
		s.fetch("start again", 0, map[int32]int64{0: 0}, nil, 0)
		session := s.id
		s.epoch = -1
		s.fetch("end it", 0, map[int32]int64{0: 0}, nil, 0)
		s.check("no session", s.id == 0, s.id)
		s.id, s.epoch = session, 1
		s.fetch("after its end", 70, nil, nil)
	}
}

// TestFetchSessionIsFair: when responses are full, all partitions have their turn.
func TestFetchSessionIsFair(t *testing.T) {
	s := newSessionTest(t, node(t), 17, "fair", 5)
	offsets := map[int32]int64{}
	for p := range int32(5) {
		offsets[p] = 0
		s.produce(p, string(make([]byte, 1000)))
	}
	s.maxBytes = 2500
	s.fetch("start", 0, offsets, nil, 0, 1, 2, 3, 4)
	served := map[int32]int{}
	for range 10 {
		out := roundTrip(t, s.conn, s.request(nil)).(*kmsg.FetchResponse)
		s.epoch++
		for i := range out.Topics {
			for _, p := range out.Topics[i].Partitions {
				if len(p.RecordBatches) > 0 {
					served[p.Partition]++
				}
			}
		}
	}
	for p := range int32(5) {
		if served[p] != 4 {
			t.Errorf("partitions were served %v times, wanted 4 of 10 with two in each response", served)
		}
	}
}

// TestFetchSessionOfDeletedTopic: clients learn that a topic was deleted, and that there is another one of its name.
func TestFetchSessionOfDeletedTopic(t *testing.T) {
	address := node(t)
	for version, wanted := range map[int16][2]int16{12: {3, 0}, 17: {3, 103}} {
		s := newSessionTest(t, address, version, fmt.Sprint("deleted-", version), 1)
		s.fetch("start", 0, map[int32]int64{0: 0}, nil, 0)
		old := s.topicID
		s.delete()
		s.code("deleted", s.fetch("deleted", 0, nil, nil, 0)[0].ErrorCode, wanted[0])
		s.create(1)
		s.topicID = old
		s.code("created again", s.fetch("created again", 0, nil, nil, 0)[0].ErrorCode, wanted[1])
	}
}

// TestFetchSessionsAreLimited: without a free slot, a client gets no session and goes on with full requests.
func TestFetchSessionsAreLimited(t *testing.T) {
	limit := func(slots string) string {
		return node(t, func(c *server.Config) {
			c.BrokerConfigs = map[string]string{"max.incremental.fetch.session.cache.slots": slots}
		})
	}
	address := limit("1")
	first := newSessionTest(t, address, 17, "first", 1)
	first.fetch("first", 0, map[int32]int64{0: 0}, nil, 0)
	second := newSessionTest(t, address, 17, "second", 1)
	second.fetch("second", 0, map[int32]int64{0: 0}, nil, 0)
	if first.id == 0 || second.id != 0 {
		t.Errorf("sessions %d and %d with one slot", first.id, second.id)
	}
	if err := first.conn.Close(); err != nil {
		t.Fatal(err)
	}
	waitFor(t, "the slot of a closed connection", func() error {
		second.epoch = 0
		second.fetch("again", 0, map[int32]int64{0: 0}, nil, 0)
		if second.id == 0 {
			return errors.New("no session")
		}
		return nil
	})
	none := newSessionTest(t, limit("0"), 17, "none", 1)
	none.fetch("start", 0, map[int32]int64{0: 0}, nil, 0)
	if none.id != 0 {
		t.Errorf("session %d without slots", none.id)
	}
}

// TestFetchSessionOfManyPartitions: a client that uses sessions reads all records, also of partitions that come later.
func TestFetchSessionOfManyPartitions(t *testing.T) {
	address := node(t)
	ctx := produceTimeout(t)
	producer := client(t, address, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	admin := kadm.NewClient(producer)
	if _, err := admin.CreateTopic(ctx, 100, 1, nil, "many"); err != nil {
		t.Fatal(err)
	}
	consumer := client(t, address, kgo.ConsumeTopics("many"), kgo.FetchMaxWait(50*time.Millisecond))
	const rounds = 30
	seen := map[string]bool{}
	for round := range rounds {
		for i := range int32(5) {
			value := fmt.Sprint(round, "/", i)
			partition := (int32(round)*7 + i*20) % 100
			if err := producer.ProduceSync(ctx, &kgo.Record{Topic: "many", Partition: partition, Value: []byte(value)}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		for len(seen) < (round+1)*5 {
			fetches := consumer.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				t.Fatal(err)
			}
			fetches.EachRecord(func(r *kgo.Record) {
				if seen[string(r.Value)] {
					t.Errorf("%s was read twice", r.Value)
				}
				seen[string(r.Value)] = true
			})
		}
	}
}

// TestFetchSessionAfterAccessWasRevoked: a session gives no more access than its client has at the time.
func TestFetchSessionAfterAccessWasRevoked(t *testing.T) {
	ctx := produceTimeout(t)
	n := newSecuredNode(t)
	n.addUser(ctx, "alice", "secret")
	owner := n.client(nil, kgo.DefaultProduceTopic("orders"), kgo.AllowAutoTopicCreation())
	produce := func(value string) {
		t.Helper()
		if err := owner.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	access := kadm.NewACLs().Topics("orders").Allow("User:alice").AllowHosts().Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral)
	n.allow(ctx, access)
	produce("first")
	alice := n.client(scram.Auth{User: "alice", Pass: "secret"}.AsSha256Mechanism(), kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(50*time.Millisecond),
		kgo.MetadataMinAge(50*time.Millisecond))
	expect := func(value string) {
		t.Helper()
		for {
			fetches := alice.PollFetches(ctx)
			if ctx.Err() != nil {
				t.Fatalf("%q was not read", value)
			}
			for _, r := range fetches.Records() {
				if string(r.Value) != value {
					t.Fatalf("read %q, wanted %q", r.Value, value)
				}
				return
			}
		}
	}
	expect("first")
	alice.PollFetches(shortly(ctx)) // the session has begun, with nothing new
	if _, err := kadm.NewClient(owner).DeleteACLs(ctx, access); err != nil {
		t.Fatal(err)
	}
	for !errors.Is(alice.PollFetches(ctx).Err(), kerr.TopicAuthorizationFailed) {
		if ctx.Err() != nil {
			t.Fatal("no error without access")
		}
	}
	produce("second")
	if records := alice.PollFetches(shortly(ctx)).Records(); len(records) > 0 {
		t.Fatalf("read %q without access", records[0].Value)
	}
	n.allow(ctx, access)
	expect("second")
}

// shortly returns a context that ends after a few fetches.
func shortly(ctx context.Context) context.Context {
	ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	context.AfterFunc(ctx, cancel)
	return ctx
}

// TestFetchSessionAfterALeaderChange: a session tells its client that the node leads no more.
func TestFetchSessionAfterALeaderChange(t *testing.T) {
	addresses, servers := clusterOf(t, func(c *server.Config) { c.Timing.Heartbeat = 0 })
	s := newSessionTest(t, addresses[1], 17, "led", 1)
	leader := leaderOf(t, s.conn)
	s.conn = dialNode(t, addresses[leader])
	waitFor(t, "the leader", func() error {
		s.id, s.epoch = 0, 0
		if code := s.fetch("start", 0, map[int32]int64{0: 0}, nil, 0)[0].ErrorCode; code != 0 {
			return kerr.ErrorForCode(code)
		}
		return nil
	})
	s.fetch("nothing new", 0, nil, nil)
	for id, other := range servers {
		if id != leader {
			if err := other.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
	waitFor(t, "the end of the leadership", func() error {
		out := roundTrip(t, s.conn, s.request(nil)).(*kmsg.FetchResponse)
		s.code("without a majority", out.ErrorCode, 0)
		s.epoch++
		if len(out.Topics) == 0 {
			return errors.New("nothing new")
		}
		s.code("without a majority", out.Topics[0].Partitions[0].ErrorCode, 6)
		return nil
	})
}

// leaderOf returns the leader of the only topic.
func leaderOf(t *testing.T, conn net.Conn) (leader int32) {
	t.Helper()
	metadata := kmsg.NewPtrMetadataRequest()
	metadata.SetVersion(12)
	waitFor(t, "a leader", func() error {
		out := roundTrip(t, conn, metadata).(*kmsg.MetadataResponse)
		if len(out.Topics) != 1 || out.Topics[0].Partitions[0].ErrorCode != 0 {
			return fmt.Errorf("%+v", out)
		}
		leader = out.Topics[0].Partitions[0].Leader
		return nil
	})
	return leader
}

// BenchmarkIdlePartitions fetches from many partitions, of which one has news, with full requests and in a session.
func BenchmarkIdlePartitions(b *testing.B) {
	address := node(b)
	for _, partitions := range []int32{10, 1000} {
		s := newSessionTest(b, address, 17, fmt.Sprint("idle-", partitions), partitions)
		offsets := map[int32]int64{}
		for p := range partitions {
			offsets[p] = 0
		}
		s.produce(0, "x")
		s.epoch = -1
		full := encode(s.request(offsets))
		b.Run(fmt.Sprintf("full/%d", partitions), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				exchange(b, s.conn, full)
			}
		})
		b.Run(fmt.Sprintf("session/%d", partitions), func(b *testing.B) {
			s.id, s.epoch = 0, 0
			out := roundTrip(b, s.conn, s.request(offsets)).(*kmsg.FetchResponse)
			s.id = out.SessionID
			b.ReportAllocs()
			for b.Loop() {
				s.epoch++
				exchange(b, s.conn, encode(s.request(map[int32]int64{0: 0})))
			}
		})
	}
}

// exchange sends an encoded request and reads the response without decoding it.
func exchange(b *testing.B, conn net.Conn, request []byte) {
	if _, err := conn.Write(request); err != nil {
		b.Fatal(err)
	}
	var size [4]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		b.Fatal(err)
	}
	if _, err := io.CopyN(io.Discard, conn, int64(binary.BigEndian.Uint32(size[:]))); err != nil {
		b.Fatal(err)
	}
}
