package kafka_test

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// Kafka's types of acknowledgements.
const (
	ackGap int8 = iota
	ackAccept
	ackRelease
	ackReject
	ackRenew
)

// Kafka's codes for share groups and their sessions.
const (
	invalidRequest     = 42
	nonEmptyGroup      = 68
	groupNotFound      = 69
	invalidRecordState = 121
	noShareSession     = 122
	wrongShareEpoch    = 123
	shareSessionLimit  = 133
)

type (
	shareAck       = kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch
	sharedResponse = kmsg.ShareFetchResponseTopicPartition
)

func acks(first, last int64, types ...int8) shareAck {
	return shareAck{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}
}

// A shareTest is a node in virtual time. Its topic "jobs" has one batch with the offsets 0 to 9 in
// partition 0, and the share group "workers" starts at the first of them.
type shareTest struct {
	*apiTest
	pipes *network.Pipes
}

func runShareTest(t *testing.T, test func(*shareTest), change ...func(*server.Config)) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		s := &shareTest{apiTest: &apiTest{TB: t, version: 2}, pipes: network.NewPipes()}
		node(t, func(c *server.Config) {
			c.Network, c.Kafka[0].Bind, c.HTTP = s.pipes.Host("node"), "node:9092", "node:9644"
			c.SegmentBytes, c.TailBytes = 16<<20, 1<<20
			c.BrokerConfigs = map[string]string{meta.KeyGroupInitialDelayMs: "0"}
			for _, f := range change {
				f(c)
			}
		})
		s.conn = s.dial()
		s.topic("jobs")
		s.startQueue("workers", "jobs", 0)
		test(s)
	})
}

func (s *shareTest) dial() net.Conn {
	s.Helper()
	conn, err := s.pipes.Host("127.0.0.1").Dial(s.Context(), "node:9092")
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = conn.Close() })
	return conn
}

// worker returns a member of "workers" with a connection of its own.
func (s *shareTest) worker(member string) *shareWorker {
	s.Helper()
	a := *s.apiTest
	a.conn = s.dial()
	return a.shareWorker("workers", member)
}

// configure sets configs of "workers", each written as name=value.
func (s *shareTest) configure(configs ...string) {
	s.Helper()
	s.code("configure the group", s.setGroupConfigs("workers", configs...), 0)
}

func (a *apiTest) setGroupConfigs(group string, configs ...string) int16 {
	a.Helper()
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}
	for _, config := range configs {
		name, value, _ := strings.Cut(config, "=")
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	in := &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}
	return roundTrip(a, a.conn, in).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode
}

// store appends a batch to partition 0 of a topic.
func (a *apiTest) store(topic string, records []byte) {
	a.Helper()
	out := roundTrip(a, a.conn, produceRequest(9, topic, records)).(*kmsg.ProduceResponse)
	a.code("produce", out.Topics[0].Partitions[0].ErrorCode, 0)
}

func alterShareOffsetsRequest(group, topic string, partition int32, offset int64) *kmsg.AlterShareGroupOffsetsRequest {
	partitions := []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: partition, StartOffset: offset}}
	return &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: topic, Partitions: partitions}}}
}

func alterShareOffsetsCode(out *kmsg.AlterShareGroupOffsetsResponse) int16 {
	if out.ErrorCode != 0 {
		return out.ErrorCode
	}
	return out.Topics[0].Partitions[0].ErrorCode
}

func (a *apiTest) alterShareOffset(group, topic string, partition int32, offset int64) int16 {
	a.Helper()
	in := alterShareOffsetsRequest(group, topic, partition, offset)
	return alterShareOffsetsCode(roundTrip(a, a.conn, in).(*kmsg.AlterShareGroupOffsetsResponse))
}

// startQueue makes a share group start at an offset of the topic's partition 0.
func (a *apiTest) startQueue(group, topic string, offset int64) {
	a.Helper()
	a.code("start the share group", a.alterShareOffset(group, topic, 0, offset), 0)
}

// describeShareOffsetsRequest asks for partition 0 of the topics, or for everything without topics.
func describeShareOffsetsRequest(group string, topics ...string) *kmsg.DescribeShareGroupOffsetsRequest {
	asked := kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: group}
	for _, topic := range topics {
		asked.Topics = append(asked.Topics, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: topic, Partitions: []int32{0}})
	}
	return &kmsg.DescribeShareGroupOffsetsRequest{Version: 1, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{asked}}
}

// expectStart checks the first offset of partition 0 that a share group has not settled.
func (a *apiTest) expectStart(group, topic string, want int64) {
	a.Helper()
	g := roundTrip(a, a.conn, describeShareOffsetsRequest(group, topic)).(*kmsg.DescribeShareGroupOffsetsResponse).Groups[0]
	a.check(fmt.Sprint("the group starts at ", want), g.ErrorCode == 0 && g.Topics[0].Partitions[0].StartOffset == want, g)
}

func shareHeartbeatRequest(group, member string, epoch int32, topics ...string) *kmsg.ShareGroupHeartbeatRequest {
	return &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: group, MemberID: member, MemberEpoch: epoch, SubscribedTopicNames: topics}
}

func (a *apiTest) shareHeartbeat(group, member string, epoch int32, topics ...string) *kmsg.ShareGroupHeartbeatResponse {
	a.Helper()
	return roundTrip(a, a.conn, shareHeartbeatRequest(group, member, epoch, topics...)).(*kmsg.ShareGroupHeartbeatResponse)
}

func (a *apiTest) deleteGroup(group string) int16 {
	a.Helper()
	in := &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{group}}
	return roundTrip(a, a.conn, in).(*kmsg.DeleteGroupsResponse).Groups[0].ErrorCode
}

// A shareWorker keeps a share session for partition 0 of the apiTest's topic.
type shareWorker struct {
	*apiTest
	group, member string
	epoch         int32 // of the next request
}

func (a *apiTest) shareWorker(group, member string) *shareWorker {
	return &shareWorker{apiTest: a, group: group, member: member}
}

// fetchRequest returns the session's next request. From version 2 on, records is a strict limit.
func (w *shareWorker) fetchRequest(records int32, batches ...shareAck) *kmsg.ShareFetchRequest {
	partitions := []kmsg.ShareFetchRequestTopicPartition{{AcknowledgementBatches: batches}}
	w.epoch++
	return &kmsg.ShareFetchRequest{
		Version: w.clamp(1, 2), GroupID: &w.group, MemberID: &w.member, ShareSessionEpoch: w.epoch - 1,
		MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: records, BatchSize: records, ShareAcquireMode: 1,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: w.topicID, Partitions: partitions}},
	}
}

// waitingRequest returns a fetch that waits for records.
func (w *shareWorker) waitingRequest(wait time.Duration) *kmsg.ShareFetchRequest {
	in := w.fetchRequest(100)
	in.MaxWaitMillis = int32(wait.Milliseconds())
	return in
}

func (w *shareWorker) fetch(in *kmsg.ShareFetchRequest) *kmsg.ShareFetchResponse {
	w.Helper()
	return roundTrip(w, w.conn, in).(*kmsg.ShareFetchResponse)
}

// begin sends a fetch and lets the node start to wait. It needs virtual time.
func (w *shareWorker) begin(in *kmsg.ShareFetchRequest) (finish func() *kmsg.ShareFetchResponse) {
	w.Helper()
	if err := write(w.conn, in); err != nil {
		w.Fatal(err)
	}
	time.Sleep(10 * time.Millisecond)
	return func() *kmsg.ShareFetchResponse { return read(w, w.conn, in).(*kmsg.ShareFetchResponse) }
}

// sharedPartition returns the only partition of a response, which is empty if it is left out.
func sharedPartition(out *kmsg.ShareFetchResponse) sharedResponse {
	if len(out.Topics) == 0 {
		return sharedResponse{}
	}
	return out.Topics[0].Partitions[0]
}

func shareFetchCode(out *kmsg.ShareFetchResponse) int16 {
	p := sharedPartition(out)
	return firstError(out.ErrorCode, p.AcknowledgeErrorCode, p.ErrorCode)
}

// expectLocks checks the acquired ranges of a response. They are written as "0-4#1 7-7#2", where the
// number after # is the delivery count.
func (w *shareWorker) expectLocks(out *kmsg.ShareFetchResponse, want string) sharedResponse {
	w.Helper()
	w.code("share fetch", shareFetchCode(out), 0)
	p := sharedPartition(out)
	var ranges []string
	for _, r := range p.AcquiredRecords {
		ranges = append(ranges, fmt.Sprintf("%d-%d#%d", r.FirstOffset, r.LastOffset, r.DeliveryCount))
	}
	if got := strings.Join(ranges, " "); got != want || (len(p.Records) == 0) != (want == "") {
		w.Fatalf("%s got %q in %d bytes, wanted %q", w.member, got, len(p.Records), want)
	}
	return p
}

// take fetches without waiting, and checks the result as expectLocks does.
func (w *shareWorker) take(records int32, want string, batches ...shareAck) sharedResponse {
	w.Helper()
	return w.expectLocks(w.fetch(w.fetchRequest(records, batches...)), want)
}

func (w *shareWorker) acknowledgeRequest(batches ...shareAck) *kmsg.ShareAcknowledgeRequest {
	in := &kmsg.ShareAcknowledgeRequest{Version: w.clamp(1, 2), GroupID: &w.group, MemberID: &w.member, ShareSessionEpoch: w.epoch}
	w.epoch++
	var p kmsg.ShareAcknowledgeRequestTopicPartition
	for _, b := range batches {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch(b))
	}
	in.Topics = []kmsg.ShareAcknowledgeRequestTopic{{TopicID: w.topicID, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{p}}}
	return in
}

func shareAcknowledgeCode(out *kmsg.ShareAcknowledgeResponse) int16 {
	if out.ErrorCode != 0 {
		return out.ErrorCode
	}
	return out.Topics[0].Partitions[0].ErrorCode
}

func (w *shareWorker) acknowledge(batches ...shareAck) int16 {
	w.Helper()
	return shareAcknowledgeCode(roundTrip(w, w.conn, w.acknowledgeRequest(batches...)).(*kmsg.ShareAcknowledgeResponse))
}

func (w *shareWorker) renew(first, last int64) *kmsg.ShareAcknowledgeResponse {
	w.Helper()
	in := w.acknowledgeRequest(acks(first, last, ackRenew))
	in.IsRenewAck = true
	return roundTrip(w, w.conn, in).(*kmsg.ShareAcknowledgeResponse)
}

// disconnect closes the connection and lets the node notice. It needs virtual time.
func (w *shareWorker) disconnect() {
	_ = w.conn.Close()
	time.Sleep(10 * time.Millisecond)
}
