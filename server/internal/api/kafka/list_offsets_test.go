package kafka_test

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/tests/testcluster"
)

// wantOffsets checks what ListOffsets finds for special timestamps, in both isolation levels.
func (s *sessionTest) wantOffsets(when string, offsets map[int64]int64) {
	s.Helper()
	for timestamp, want := range offsets {
		for isolation := range int8(2) {
			in := &kmsg.ListOffsetsRequest{Version: 11, IsolationLevel: isolation, Topics: []kmsg.ListOffsetsRequestTopic{
				{Topic: s.topicName, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: timestamp}}},
			}}
			if got := roundTrip(s, s.conn, in).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]; got.ErrorCode != 0 || got.Offset != want {
				s.Errorf("%s, timestamp %d, isolation %d: got %+v, want offset %d", when, timestamp, isolation, got, want)
			}
		}
	}
}

func TestListOffsetsOfTieredTopic(t *testing.T) {
	const latest, earliest, firstLocal, lastCold, nextUpload = -1, -2, -4, -5, -6
	bubble.Test(t, func(t *testing.T) {
		store := blob.Directory(t.TempDir())
		s := virtualSession(t, testcluster.NewVirtual(t, 1, func(c *server.Config) { c.Tier.Store = store }), 1, 9)
		topic := kmsg.CreateTopicsRequestTopic{Topic: "t", NumPartitions: 1, ReplicationFactor: -1}
		for name, value := range map[string]string{"remote.storage.enable": "true", "retention.ms": "-1", "local.retention.ms": "0", "segment.ms": "1000"} {
			topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
		}
		create := &kmsg.CreateTopicsRequest{Version: 7, Topics: []kmsg.CreateTopicsRequestTopic{topic}}
		s.code("create", roundTrip(t, s.conn, create).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode, 0)
		s.wantOffsets("empty", map[int64]int64{earliest: 0, lastCold: -1, firstLocal: 0, nextUpload: 0, latest: 0})
		for range 3 {
			s.produce(0, "cold")
		}
		passVirtualTime(time.Minute + time.Second/3)
		s.wantOffsets("all cold", map[int64]int64{earliest: 0, lastCold: 2, firstLocal: 3, nextUpload: 3, latest: 3})
		s.produce(0, "local")
		s.wantOffsets("partly cold", map[int64]int64{earliest: 0, lastCold: 2, firstLocal: 3, nextUpload: 3, latest: 4})
		trim := &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 4}}}}}
		s.code("trim", roundTrip(t, s.conn, trim).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0].ErrorCode, 0)
		s.wantOffsets("trimmed", map[int64]int64{earliest: 4, lastCold: -1, firstLocal: 4, nextUpload: 4, latest: 4})
	})
}
