package kafka_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestQuotas exceeds each quota of a client id. Every request has a connection of its own, since each is muted after it.
func TestQuotas(t *testing.T) {
	address := node(t)
	fresh := func() *apiTest { return &apiTest{TB: t, conn: dialNode(t, address), version: 7} }
	fresh().topic("limited")
	limit := func(key string, value float64) {
		alter := kmsg.NewPtrAlterClientQuotasRequest()
		alter.Entries = append(alter.Entries, quotaEntry("client-id", new("test"), setQuota(key, value)))
		a := fresh()
		a.code(key, roundTrip(t, a.conn, alter).(*kmsg.AlterClientQuotasResponse).Entries[0].ErrorCode, 0)
	}
	throttled := func(what string, millis, least, most int32) {
		t.Helper()
		if millis < least || millis > most {
			t.Errorf("%s: a throttle time of %d ms, wanted %d to %d", what, millis, least, most)
		}
	}

	// Only 0.5 s of time can be saved up, and a Fetch that waits longer than that uses none.
	limit("request_percentage", 5)
	a := fresh()
	empty := roundTrip(t, a.conn, a.fetchVersion(11, "limited", 10, func(in *kmsg.FetchRequest) {
		in.MaxWaitMillis, in.MinBytes = 700, 1
	})).(*kmsg.FetchResponse)
	throttled("a fetch that waits", empty.ThrottleMillis, 0, 0)
	limit("request_percentage", 1e6)

	limit("producer_byte_rate", 29_000)
	produce := func(bytes int) int32 {
		out := roundTrip(t, fresh().conn, produceRequest(9, "limited", batch(t, 1000, strings.Repeat("v", bytes)))).(*kmsg.ProduceResponse)
		fresh().code("produce", out.Topics[0].Partitions[0].ErrorCode, 0)
		return out.ThrottleMillis
	}
	throttled("a small batch", produce(100), 0, 0)
	throttled("a large batch", produce(300_000), 1, 500)
	throttled("another connection, which is told of both batches", produce(300_000), 9_200, 10_750)

	limit("consumer_byte_rate", 1000)
	fetch := func() *kmsg.FetchResponse {
		a := fresh()
		return roundTrip(t, a.conn, a.fetchVersion(11, "limited", 11, func(in *kmsg.FetchRequest) { in.MaxBytes = 1 << 20 })).(*kmsg.FetchResponse)
	}
	first := fetch()
	if len(first.Topics) != 1 || len(first.Topics[0].Partitions[0].RecordBatches) < 300_000 {
		t.Errorf("a batch larger than the quota was not returned: %d topics", len(first.Topics))
	}
	throttled("fetch", first.ThrottleMillis, 290_000, 291_000)
	second := fetch()
	if len(second.Topics) != 0 {
		t.Error("a fetch of a throttled client returned something")
	}
	throttled("fetch again", second.ThrottleMillis, 275_000, 291_000)

	limit("controller_mutation_rate", 0.1)
	create := func(version int16, name string, code int16) {
		t.Helper()
		in := kmsg.NewPtrCreateTopicsRequest()
		in.SetVersion(version)
		topic := kmsg.NewCreateTopicsRequestTopic()
		topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, 2, 1
		in.Topics = append(in.Topics, topic)
		out := roundTrip(t, fresh().conn, in).(*kmsg.CreateTopicsResponse)
		fresh().code("create "+name, out.Topics[0].ErrorCode, code)
		throttled("create "+name, out.ThrottleMillis, 5_000, 30_000)
	}
	create(7, "within", 0)
	create(7, "above", 89)
	create(5, "old-client", 0)
	add := kmsg.NewPtrCreatePartitionsRequest()
	add.SetVersion(3)
	more := kmsg.NewCreatePartitionsRequestTopic()
	more.Topic, more.Count = "within", 3
	add.Topics = append(add.Topics, more)
	fresh().code("add partitions", roundTrip(t, fresh().conn, add).(*kmsg.CreatePartitionsResponse).Topics[0].ErrorCode, 89)
	remove := kmsg.NewPtrDeleteTopicsRequest()
	for _, version := range []int16{5, 6} {
		remove.SetVersion(version)
		remove.TopicNames = []string{"within"}
		named := kmsg.NewDeleteTopicsRequestTopic()
		named.Topic = new("within")
		remove.Topics = []kmsg.DeleteTopicsRequestTopic{named}
		deleted := roundTrip(t, fresh().conn, remove).(*kmsg.DeleteTopicsResponse)
		fresh().code("delete", deleted.Topics[0].ErrorCode, 89)
	}

	// A quota that is raised counts at once.
	limit("producer_byte_rate", 1e9)
	throttled("after the quota was raised", produce(1000), 0, 0)
}
