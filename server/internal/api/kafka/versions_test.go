package kafka_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/tests/testcluster"
)

// roundTrip sends a request and returns the response.
func roundTrip(t testing.TB, conn net.Conn, in kmsg.Request) kmsg.Response {
	t.Helper()
	if err := write(conn, in); err != nil {
		t.Fatal(err)
	}
	return read(t, conn, in)
}

func write(conn net.Conn, in kmsg.Request) error {
	_, err := conn.Write(encode(in))
	return err
}

// encode returns an encoded request preceded by its size.
func encode(in kmsg.Request) []byte {
	out := binary.BigEndian.AppendUint16([]byte{0, 0, 0, 0}, uint16(in.Key()))
	out = binary.BigEndian.AppendUint16(out, uint16(in.GetVersion()))
	out = append(out, 0, 0, 0, 42, 0, 4, 't', 'e', 's', 't')
	if in.IsFlexible() {
		out = append(out, 0)
	}
	out = in.AppendTo(out)
	binary.BigEndian.PutUint32(out, uint32(len(out)-4))
	return out
}

func read(t testing.TB, conn net.Conn, in kmsg.Request) kmsg.Response {
	t.Helper()
	var size [4]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		t.Fatalf("response of key %d version %d: %v", in.Key(), in.GetVersion(), err)
	}
	body := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(conn, body); err != nil {
		t.Fatal(err)
	}
	if binary.BigEndian.Uint32(body) != 42 {
		t.Fatalf("correlation %d", binary.BigEndian.Uint32(body))
	}
	body = body[4:]
	if in.IsFlexible() && in.Key() != 18 {
		if body[0] != 0 {
			t.Fatalf("header tags %x", body[0])
		}
		body = body[1:]
	}
	out := in.ResponseKind()
	if err := out.ReadFrom(body); err != nil {
		t.Fatalf("response of key %d version %d: %v", in.Key(), in.GetVersion(), err)
	}
	return out
}

// batch returns a batch with one record for each value.
func batch(t testing.TB, timestamp int64, values ...string) []byte {
	t.Helper()
	b := record.NewBuilder()
	for _, v := range values {
		b.Add(timestamp, []byte("key"), []byte(v), nil)
	}
	out, err := b.AppendBatch(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// An apiTest is a node and a connection, with which every key is tested in one version after another.
type apiTest struct {
	testing.TB
	conn    net.Conn
	version int16
	topicID [16]byte
}

// topic creates a topic with two partitions and ten records at time 1000 in partition 0, and remembers its id.
func (a *apiTest) topic(name string) {
	a.Helper()
	create := kmsg.NewPtrCreateTopicsRequest()
	create.SetVersion(7)
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, 2, 1
	create.Topics = append(create.Topics, topic)
	created := roundTrip(a, a.conn, create).(*kmsg.CreateTopicsResponse).Topics[0]
	a.code("create the topic", created.ErrorCode, 0)
	a.topicID = created.TopicID
	var values []string
	for i := range 10 {
		values = append(values, fmt.Sprint(i))
	}
	produced := roundTrip(a, a.conn, produceRequest(7, name, batch(a, 1000, values...))).(*kmsg.ProduceResponse)
	a.code("produce", produced.Topics[0].Partitions[0].ErrorCode, 0)
}

func produceRequest(version int16, topic string, records []byte) *kmsg.ProduceRequest {
	in := kmsg.NewPtrProduceRequest()
	in.SetVersion(version)
	in.Acks, in.TimeoutMillis = -1, 60_000
	t := kmsg.NewProduceRequestTopic()
	t.Topic = topic
	p := kmsg.NewProduceRequestTopicPartition()
	p.Records = records
	t.Partitions = append(t.Partitions, p)
	in.Topics = append(in.Topics, t)
	return in
}

func (a *apiTest) code(what string, got, want int16) {
	a.Helper()
	if got != want {
		a.Fatalf("version %d: %s: code %d, wanted %d", a.version, what, got, want)
	}
}

func (a *apiTest) check(what string, ok bool, details any) {
	a.Helper()
	if !ok {
		a.Fatalf("version %d: %s: %+v", a.version, what, details)
	}
}

// roundTrip sends a request in the current version.
func (a *apiTest) roundTrip(in kmsg.Request) kmsg.Response {
	a.Helper()
	in.SetVersion(a.version)
	return roundTrip(a, a.conn, in)
}

// Every key that ApiVersions reports is tested in every version of its range.
func TestEveryKeyInEveryVersion(t *testing.T) {
	cases := map[int16]func(*apiTest){
		0: walkProduce, 1: walkFetch, 2: walkListOffsets, 3: walkMetadata, 8: walkOffsetCommit, 9: walkOffsetFetch,
		10: walkFindCoordinator, 11: walkGroup, 12: walkGroup, 13: walkGroup, 14: walkGroup, 15: walkDescribeGroups,
		16: walkListGroups, 17: walkSASL, 18: walkAPIVersions, 19: walkCreateTopics, 20: walkDeleteTopics,
		21: walkDeleteRecords, 22: walkInitProducerID, 23: walkOffsetForLeaderEpoch, 29: walkACLs, 30: walkACLs, 31: walkACLs, 32: walkDescribeConfigs,
		33: walkAlterConfigs, 34: walkAlterReplicaLogDirs, 35: walkDescribeLogDirs, 36: walkSASLAuthenticate, 37: walkCreatePartitions, 38: walkTokens, 39: walkTokens, 40: walkTokens, 41: walkTokens, 42: walkDeleteGroups,
		43: walkElectLeaders, 44: walkIncrementalAlterConfigs, 45: walkAlterReassignments, 46: walkListReassignments, 47: walkOffsetDelete,
		48: walkQuotas, 49: walkQuotas, 50: walkSCRAM, 51: walkSCRAM, 55: walkDescribeQuorum, 57: walkUpdateFeatures, 60: walkDescribeCluster,
		68: walkConsumerGroup, 69: walkConsumerGroup,
		74: walkListConfigResources, 75: walkDescribeTopicPartitions,
		24: walkAddPartitionsToTxn, 25: walkAddOffsetsToTxn, 26: walkEndTxn, 27: walkWriteTxnMarkers, 28: walkTxnOffsetCommit,
		61: walkDescribeProducers, 65: walkDescribeTransactions, 66: walkListTransactions,
		76: walkShareGroupHeartbeat, 77: walkShareGroupDescribe, 78: walkShareFetch, 79: walkShareAcknowledge,
		90: walkDescribeShareOffsets, 91: walkAlterShareOffsets, 92: walkDeleteShareOffsets,
	}
	address := node(t)
	conn, first := dialNode(t, address), kmsg.NewPtrApiVersionsRequest()
	first.Version, first.ClientSoftwareName, first.ClientSoftwareVersion = 3, "test", "1"
	var told *kmsg.ApiVersionsResponse
	// A new node is ready a moment before it has raised its feature level.
	testcluster.Eventually(t, "the node has all features", func(context.Context) error {
		told = roundTrip(t, conn, first).(*kmsg.ApiVersionsResponse)
		if len(told.FinalizedFeatures) < len(told.SupportedFeatures) {
			return fmt.Errorf("it has only %v", told.FinalizedFeatures)
		}
		return nil
	})
	if len(told.ApiKeys) != len(cases) {
		t.Errorf("%d keys are told, %d are tried", len(told.ApiKeys), len(cases))
	}
	for _, key := range told.ApiKeys {
		for version := key.MinVersion; version <= key.MaxVersion; version++ {
			if key.ApiKey == 0 && version < 3 {
				continue // reported for librdkafka only
			}
			t.Run(fmt.Sprintf("%s/%d", kmsg.NameForKey(key.ApiKey), version), func(t *testing.T) {
				a := &apiTest{TB: t, conn: dialNode(t, address), version: version}
				a.topic(fmt.Sprintf("topic-%d-%d", key.ApiKey, version))
				cases[key.ApiKey](a)
			})
		}
	}
}

// name returns the name of the topic for a key in the current version.
func (a *apiTest) name(key int16) string { return fmt.Sprintf("topic-%d-%d", key, a.version) }
