package kafka_test

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
)

func walkProduce(a *apiTest) {
	name := a.name(0)
	out := roundTrip(a, a.conn, produceRequest(a.version, name, batch(a, 2000, "more"))).(*kmsg.ProduceResponse)
	p := out.Topics[0].Partitions[0]
	a.code("produce", p.ErrorCode, 0)
	a.check("base offset and log start", p.BaseOffset == 10 && (a.version < 5 || p.LogStartOffset == 0) && p.LogAppendTime == -1, p)
	out = roundTrip(a, a.conn, produceRequest(a.version, name+"-missing", batch(a, 2000, "more"))).(*kmsg.ProduceResponse)
	a.code("a topic that is not there", out.Topics[0].Partitions[0].ErrorCode, 3)
	broken := batch(a, 2000, "broken")
	broken[len(broken)-1] ^= 1
	out = roundTrip(a, a.conn, produceRequest(a.version, name, broken)).(*kmsg.ProduceResponse)
	a.code("wrong crc", out.Topics[0].Partitions[0].ErrorCode, 2)
	out = roundTrip(a, a.conn, produceRequest(a.version, name, batch(a, 2000, string(make([]byte, 2<<20))))).(*kmsg.ProduceResponse)
	a.code("too large", out.Topics[0].Partitions[0].ErrorCode, 10)
	out = roundTrip(a, a.conn, produceRequest(a.version, name, compressed(a, record.CodecZstd))).(*kmsg.ProduceResponse)
	if a.version < 7 {
		a.code("zstd before it was known", out.Topics[0].Partitions[0].ErrorCode, 76)
	} else {
		a.code("zstd", out.Topics[0].Partitions[0].ErrorCode, 0)
	}
	walkKeyless(a, name+"-compacted")
}

// walkKeyless produces a record without a key to a compacted topic. From version 8 on the response names the
// record.
func walkKeyless(a *apiTest, name string) {
	create := kmsg.NewPtrCreateTopicsRequest()
	create.SetVersion(7)
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, 1, 1
	topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "cleanup.policy", Value: new("compact")}}
	create.Topics = append(create.Topics, topic)
	a.code("create a compacted topic", roundTrip(a, a.conn, create).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode, 0)
	b := record.NewBuilder()
	b.Add(2000, []byte("key"), []byte("with"), nil)
	b.Add(2000, nil, []byte("without"), nil)
	keyless, err := b.AppendBatch(nil, nil)
	if err != nil {
		a.Fatal(err)
	}
	p := roundTrip(a, a.conn, produceRequest(a.version, name, keyless)).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	a.code("a record without a key", p.ErrorCode, 87)
	if a.version >= 8 {
		a.check("the record to blame", p.ErrorMessage != nil && len(p.ErrorRecords) == 1 && p.ErrorRecords[0].RelativeOffset == 1 && p.ErrorRecords[0].ErrorMessage != nil, p)
	}
	p = roundTrip(a, a.conn, produceRequest(a.version, name, batch(a, 2000, "with"))).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	a.check("nothing of it was stored", p.ErrorCode == 0 && p.BaseOffset == 0, p)
}

// compressed returns a compressed batch of one record.
func compressed(a *apiTest, codec record.Codec) []byte {
	b := record.NewBuilder()
	b.Codec = codec
	b.Add(2000, []byte("key"), []byte("compressed"), nil)
	out, err := b.AppendBatch(nil, new(record.Codecs))
	if err != nil {
		a.Fatal(err)
	}
	return out
}

func (a *apiTest) fetchRequest(name string, offset int64) *kmsg.FetchRequest {
	in := kmsg.NewPtrFetchRequest()
	in.MaxWaitMillis, in.MinBytes, in.MaxBytes = 100, 1, 1<<20
	topic := kmsg.NewFetchRequestTopic()
	topic.Topic, topic.TopicID = name, a.topicID
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes, p.CurrentLeaderEpoch = offset, 1<<20, -1
	topic.Partitions = append(topic.Partitions, p)
	in.Topics = append(in.Topics, topic)
	return in
}

func walkFetch(a *apiTest) {
	name := a.name(1)
	out := a.roundTrip(a.fetchRequest(name, 4)).(*kmsg.FetchResponse)
	p := out.Topics[0].Partitions[0]
	a.code("fetch", p.ErrorCode, 0)
	// The whole batch that contains offset 4, which begins at offset 0.
	a.check("records", len(p.RecordBatches) > 61 && p.RecordBatches[7] == 0 && p.HighWatermark == 10 && p.LastStableOffset == 10, p)
	p = a.roundTrip(a.fetchRequest(name, 11)).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	a.code("beyond the end", p.ErrorCode, 1)
	p = a.roundTrip(a.fetchRequest(name, 10)).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	a.check("at the end", p.ErrorCode == 0 && len(p.RecordBatches) == 0 && p.HighWatermark == 10, p)
	missing := a.fetchRequest(name+"-missing", 0)
	missing.Topics[0].TopicID = [16]byte{1, 2, 3}
	p = a.roundTrip(missing).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	want := int16(3)
	if a.version >= 13 {
		want = 100
	}
	a.code("a topic that is not there", p.ErrorCode, want)
	replica := a.fetchRequest(name, 0)
	replica.ReplicaID, replica.ReplicaState.ID = 2, 2
	p = a.roundTrip(replica).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	a.code("as a replica", p.ErrorCode, 31)
	if a.version >= 7 {
		session := a.fetchRequest(name, 0)
		session.SessionID, session.SessionEpoch = 7, 1
		a.code("going on with a session", a.roundTrip(session).(*kmsg.FetchResponse).ErrorCode, 70)
	}
	small := a.fetchRequest(name, 0)
	small.MaxBytes, small.Topics[0].Partitions[0].PartitionMaxBytes = 1, 1
	p = a.roundTrip(small).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	a.check("one batch however small the limit", len(p.RecordBatches) > 61, p)
}

func (a *apiTest) listOffset(name string, timestamp int64) kmsg.ListOffsetsResponseTopicPartition {
	in := kmsg.NewPtrListOffsetsRequest()
	topic := kmsg.NewListOffsetsRequestTopic()
	topic.Topic = name
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Timestamp, p.CurrentLeaderEpoch = timestamp, -1
	topic.Partitions = append(topic.Partitions, p)
	in.Topics = append(in.Topics, topic)
	return a.roundTrip(in).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
}

func walkListOffsets(a *apiTest) {
	name := a.name(2)
	roundTrip(a, a.conn, produceRequest(7, name, batch(a, 2000, "later")))
	for _, c := range []struct{ timestamp, offset, at int64 }{
		{-1, 11, -1}, {-2, 0, -1}, {500, 0, 1000}, {1000, 0, 1000}, {1001, 10, 2000}, {2001, -1, -1}, {-3, 10, 2000}, {-4, 0, -1}, {-5, -1, -1}, {-6, -1, -1},
	} {
		p := a.listOffset(name, c.timestamp)
		a.code(fmt.Sprint("timestamp ", c.timestamp), p.ErrorCode, 0)
		a.check(fmt.Sprint("timestamp ", c.timestamp), p.Offset == c.offset && p.Timestamp == c.at, p)
	}
	a.code("a timestamp of no kind", a.listOffset(name, -9).ErrorCode, 35)
	a.code("a topic that is not there", a.listOffset(name+"-missing", -1).ErrorCode, 3)
}

func walkOffsetForLeaderEpoch(a *apiTest) {
	name := a.name(23)
	ask := func(current, epoch int32) kmsg.OffsetForLeaderEpochResponseTopicPartition {
		in := kmsg.NewPtrOffsetForLeaderEpochRequest()
		in.ReplicaID = -1
		topic := kmsg.NewOffsetForLeaderEpochRequestTopic()
		topic.Topic = name
		p := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
		p.CurrentLeaderEpoch, p.LeaderEpoch = current, epoch
		topic.Partitions = append(topic.Partitions, p)
		in.Topics = append(in.Topics, topic)
		return a.roundTrip(in).(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions[0]
	}
	epoch := a.listOffset0(name)
	p := ask(-1, epoch)
	a.check("the present epoch", p.ErrorCode == 0 && p.LeaderEpoch == epoch && p.EndOffset == 10, p)
	a.code("an older leader", ask(epoch-1, epoch).ErrorCode, 74)
	a.code("a newer leader", ask(epoch+1, epoch).ErrorCode, 75)
	p = ask(-1, epoch+5)
	a.check("an epoch to come", p.ErrorCode == 0 && p.EndOffset == -1 && p.LeaderEpoch == -1 || p.EndOffset == 10, p)
}

// listOffset0 returns the leader epoch of partition 0.
func (a *apiTest) listOffset0(name string) int32 {
	version := a.version
	a.version = 9
	defer func() { a.version = version }()
	return a.listOffset(name, -1).LeaderEpoch
}

func walkDeleteRecords(a *apiTest) {
	name := a.name(21)
	ask := func(topic string, offset int64) kmsg.DeleteRecordsResponseTopicPartition {
		in := kmsg.NewPtrDeleteRecordsRequest()
		in.TimeoutMillis = 60_000
		t := kmsg.NewDeleteRecordsRequestTopic()
		t.Topic = topic
		p := kmsg.NewDeleteRecordsRequestTopicPartition()
		p.Offset = offset
		t.Partitions = append(t.Partitions, p)
		in.Topics = append(in.Topics, t)
		return a.roundTrip(in).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0]
	}
	p := ask(name, 4)
	a.check("up to 4", p.ErrorCode == 0 && p.LowWatermark == 4, p)
	p = ask(name, -1)
	a.check("up to the end", p.ErrorCode == 0 && p.LowWatermark == 10, p)
	a.code("beyond the end", ask(name, 99).ErrorCode, 1)
	a.code("a topic that is not there", ask(name+"-missing", 1).ErrorCode, 3)
}

func walkInitProducerID(a *apiTest) {
	in := kmsg.NewPtrInitProducerIDRequest()
	in.TransactionTimeoutMillis = 1000
	first := a.roundTrip(in).(*kmsg.InitProducerIDResponse)
	second := a.roundTrip(in).(*kmsg.InitProducerIDResponse)
	a.check("two ids", first.ErrorCode == 0 && second.ErrorCode == 0 && first.ProducerID >= 0 && second.ProducerID != first.ProducerID && first.ProducerEpoch == 0, first)
	in.TransactionalID = new("transaction")
	transactional := a.roundTrip(in).(*kmsg.InitProducerIDResponse)
	a.code("a transactional id", transactional.ErrorCode, 0)
	newer := a.roundTrip(in).(*kmsg.InitProducerIDResponse)
	a.check("again", newer.ErrorCode == 0 && newer.ProducerID == transactional.ProducerID && newer.ProducerEpoch == transactional.ProducerEpoch+1, newer)
	if a.version >= 3 {
		fenced := int16(90)
		if a.version == 3 {
			fenced = 47
		}
		in.ProducerID, in.ProducerEpoch = transactional.ProducerID, transactional.ProducerEpoch
		a.code("a producer that was fenced", a.roundTrip(in).(*kmsg.InitProducerIDResponse).ErrorCode, fenced)
		in.ProducerID, in.ProducerEpoch = -1, -1
	}
	in.TransactionTimeoutMillis = 1 << 30
	a.code("a long timeout", a.roundTrip(in).(*kmsg.InitProducerIDResponse).ErrorCode, 50)
	in.TransactionalID = new("")
	a.code("an empty transactional id", a.roundTrip(in).(*kmsg.InitProducerIDResponse).ErrorCode, 42)
}
