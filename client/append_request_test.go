package client

import (
	"encoding/binary"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestAppendRequest decodes a request with the generated code for Kafka's protocol.
func TestAppendRequest(t *testing.T) {
	var request appendRequest
	for range 2 { // the second time in the same memory
		request.encode([]*pendingAppend{
			{topic: "a", partition: 3, expected: ExpectNone, batch: []byte("one")},
			{topic: "a", partition: 3, expected: 7, batch: []byte("two")},
			{topic: "b", partition: 0, expected: ExpectAny, batch: []byte("three")},
		})
	}
	decoded := kmsg.NewProduceRequest()
	decoded.SetVersion(request.MaxVersion())
	if err := decoded.ReadFrom(request.AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	type partition struct {
		Topic    string
		Number   int32
		Expected int64
		Batch    string
	}
	var got []partition
	for _, topic := range decoded.Topics {
		for _, p := range topic.Partitions {
			p.UnknownTags.Each(func(tag uint32, value []byte) {
				if tag != tagExpected {
					t.Errorf("tag %d", tag)
				}
				got = append(got, partition{topic.Topic, p.Partition, int64(binary.BigEndian.Uint64(value)), string(p.Records)})
			})
		}
	}
	want := []partition{{"a", 3, -1, "one"}, {"a", 3, 7, "two"}, {"b", 0, -2, "three"}}
	if diff := cmp.Diff(want, got); diff != "" || len(decoded.Topics) != 2 || decoded.Acks != -1 || decoded.TimeoutMillis != request.Timeout() || decoded.TransactionID != nil {
		t.Errorf("%+v: %s", decoded, diff)
	}
}

// TestAppendResponse parses a response that the generated code for Kafka's protocol encoded, and each beginning of it.
func TestAppendResponse(t *testing.T) {
	position := func(version int64, duplicate byte) kmsg.Tags {
		var tags kmsg.Tags
		tags.Set(tagExpected, append(binary.BigEndian.AppendUint64(nil, uint64(version)), duplicate))
		return tags
	}
	partition := func(number int32, code int16, tags kmsg.Tags) kmsg.ProduceResponseTopicPartition {
		p := kmsg.NewProduceResponseTopicPartition()
		p.Partition, p.ErrorCode, p.BaseOffset, p.UnknownTags = number, code, 40+int64(number), tags
		if code != 0 {
			p.ErrorMessage = new("no")
			p.ErrorRecords = []kmsg.ProduceResponseTopicPartitionErrorRecord{{RelativeOffset: 1, ErrorMessage: new("why")}, {}}
		}
		return p
	}
	encoded := kmsg.NewProduceResponse()
	encoded.SetVersion(maxProduceVersion)
	encoded.ThrottleMillis = 5
	encoded.Topics = []kmsg.ProduceResponseTopic{
		{Topic: "a", Partitions: []kmsg.ProduceResponseTopicPartition{
			partition(1, 0, position(9, 1)), partition(2, kerr.InvalidRecord.Code, position(4, 0)), partition(3, kerr.NotLeaderForPartition.Code, kmsg.Tags{}),
		}},
		{Topic: "b", Partitions: []kmsg.ProduceResponseTopicPartition{partition(0, 0, position(0, 0))}},
	}
	body := encoded.AppendTo(nil)
	var got appendResponse
	if err := got.ReadFrom(body); err != nil {
		t.Fatal(err)
	}
	want := []partitionResult{
		{"a", 1, appendResult{outcomeStored, 9, 41, true}},
		{"a", 2, appendResult{outcomeConflict, 4, 42, false}},
		{"a", 3, appendResult{outcome: outcomeNotStored}},
		{"b", 0, appendResult{outcomeStored, 0, 40, false}},
	}
	if diff := cmp.Diff(want, got.results, cmp.AllowUnexported(partitionResult{}, appendResult{})); diff != "" || got.throttle != 5 {
		t.Errorf("throttle %d: %s", got.throttle, diff)
	}
	for n := range body {
		if new(appendResponse).ReadFrom(body[:n]) == nil {
			t.Errorf("no error for %d bytes of %d", n, len(body))
		}
	}
}
