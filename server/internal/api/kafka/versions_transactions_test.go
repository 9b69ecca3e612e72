package kafka_test

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
)

// A testTransaction is a producer with a transactional id of its own.
type testTransaction struct {
	*apiTest
	id       string
	producer int64
	epoch    int16
	sequence int32
}

// beginTransaction initializes a producer and adds a partition of the topic to its transaction.
func (a *apiTest) beginTransaction(topic string) *testTransaction {
	a.Helper()
	t := &testTransaction{apiTest: a, id: "walk-" + a.Name()}
	in := kmsg.NewPtrInitProducerIDRequest()
	in.SetVersion(4)
	in.TransactionalID, in.TransactionTimeoutMillis = &t.id, 60_000
	out := roundTrip(a, a.conn, in).(*kmsg.InitProducerIDResponse)
	a.code("init producer id", out.ErrorCode, 0)
	t.producer, t.epoch = out.ProducerID, out.ProducerEpoch
	a.code("add a partition", t.add(3, topic), 0)
	return t
}

func (t *testTransaction) add(version int16, topic string) int16 {
	t.Helper()
	in := kmsg.NewPtrAddPartitionsToTxnRequest()
	in.SetVersion(version)
	in.TransactionalID, in.ProducerID, in.ProducerEpoch = t.id, t.producer, t.epoch
	in.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: []int32{0}}}
	return roundTrip(t, t.conn, in).(*kmsg.AddPartitionsToTxnResponse).Topics[0].Partitions[0].ErrorCode
}

func (t *testTransaction) produce(version int16, topic, value string) int16 {
	t.Helper()
	b := record.NewBuilder()
	b.ProducerID, b.ProducerEpoch, b.BaseSequence = t.producer, t.epoch, t.sequence
	t.sequence++
	b.Add(1000, []byte("key"), []byte(value), nil)
	batch, err := b.AppendBatch(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	batch[22] |= 0x10 // transactional
	record.Batch(batch).SetCRC()
	in := produceRequest(version, topic, batch)
	in.TransactionID = &t.id
	return roundTrip(t, t.conn, in).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
}

func (t *testTransaction) end(version int16, commit bool) *kmsg.EndTxnResponse {
	t.Helper()
	in := kmsg.NewPtrEndTxnRequest()
	in.SetVersion(version)
	in.TransactionalID, in.ProducerID, in.ProducerEpoch, in.Commit = t.id, t.producer, t.epoch, commit
	return roundTrip(t, t.conn, in).(*kmsg.EndTxnResponse)
}

func walkAddPartitionsToTxn(a *apiTest) {
	name := a.name(24)
	t := a.beginTransaction(name)
	a.code("again", t.add(a.version, name), 0)
	a.code("a topic that is not there", t.add(a.version, name+"-missing"), 3)
	t.epoch--
	fenced := int16(90)
	if a.version < 2 {
		fenced = 47
	}
	a.code("an old epoch", t.add(a.version, name), fenced)
	t.producer++
	a.code("another producer", t.add(a.version, name), 49)
}

func walkAddOffsetsToTxn(a *apiTest) {
	t := a.beginTransaction(a.name(25))
	in := kmsg.NewPtrAddOffsetsToTxnRequest()
	in.TransactionalID, in.ProducerID, in.ProducerEpoch, in.Group = t.id, t.producer, t.epoch, "walk"
	a.code("a group", a.roundTrip(in).(*kmsg.AddOffsetsToTxnResponse).ErrorCode, 0)
	in.TransactionalID += "-missing"
	a.code("an id that is not there", a.roundTrip(in).(*kmsg.AddOffsetsToTxnResponse).ErrorCode, 49)
}

func walkEndTxn(a *apiTest) {
	const renews = 5
	name := a.name(26)
	t := a.beginTransaction(name)
	a.code("produce", t.produce(9, name, "x"), 0)
	out := t.end(a.version, true)
	a.check("commit", out.ErrorCode == 0 && (a.version < renews || out.ProducerID == t.producer && out.ProducerEpoch == t.epoch+1), out)
	a.code("commit again", t.end(a.version, true).ErrorCode, 0)
	a.code("abort what was committed", t.end(a.version, false).ErrorCode, 48)
	if a.version >= renews {
		t.epoch, t.sequence = out.ProducerEpoch, 0
	}
	a.code("the next one", t.add(3, name), 0)
	a.code("produce", t.produce(9, name, "y"), 0)
	a.code("abort", t.end(a.version, false).ErrorCode, 0)
}

func walkWriteTxnMarkers(a *apiTest) {
	name := a.name(27)
	t := a.beginTransaction(name)
	a.code("produce", t.produce(9, name, "x"), 0)
	in := kmsg.NewPtrWriteTxnMarkersRequest()
	in.Markers = []kmsg.WriteTxnMarkersRequestMarker{{
		ProducerID: t.producer, ProducerEpoch: t.epoch, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: name, Partitions: []int32{0, 9}}},
	}}
	out := a.roundTrip(in).(*kmsg.WriteTxnMarkersResponse).Markers[0].Topics[0]
	a.check("abort in one partition", out.Partitions[0].ErrorCode == 0 && out.Partitions[1].ErrorCode == 3, out)
	listed := a.listOffset(name, -1)
	a.check("a marker after the record", listed.Offset == 12, listed)
}

func walkTxnOffsetCommit(a *apiTest) {
	const joins = 5
	name, group := a.name(28), "walk-"+a.Name()
	t := a.beginTransaction(name)
	in := kmsg.NewPtrTxnOffsetCommitRequest()
	in.TransactionalID, in.ProducerID, in.ProducerEpoch, in.Group, in.Generation = t.id, t.producer, t.epoch, group, -1
	in.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: name, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 5, LeaderEpoch: -1, Metadata: new("note")}}}}
	commit := func() int16 { return a.roundTrip(in).(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode }
	if a.version < joins {
		refused := int16(48)
		if a.version >= 4 {
			refused = 120
		}
		a.code("a group that was not added", commit(), refused)
		add := kmsg.NewPtrAddOffsetsToTxnRequest()
		add.TransactionalID, add.ProducerID, add.ProducerEpoch, add.Group = t.id, t.producer, t.epoch, group
		a.code("add it", roundTrip(a, a.conn, add).(*kmsg.AddOffsetsToTxnResponse).ErrorCode, 0)
	}
	a.code("commit offsets", commit(), 0)
	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.SetVersion(7)
	fetch.Group, fetch.RequireStable = group, true
	fetch.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: name, Partitions: []int32{0}}}
	stable := func() kmsg.OffsetFetchResponseTopicPartition {
		return roundTrip(a, a.conn, fetch).(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0]
	}
	p := stable()
	a.check("before the end", p.ErrorCode == 88 && p.Offset == -1, p)
	a.code("end", t.end(3, true).ErrorCode, 0)
	a.code("the next transaction, which begins when the last one has ended", t.add(3, name), 0)
	p = stable()
	a.check("after the end", p.ErrorCode == 0 && p.Offset == 5 && *p.Metadata == "note", p)
}

func walkDescribeProducers(a *apiTest) {
	name := a.name(61)
	t := a.beginTransaction(name)
	a.code("produce", t.produce(9, name, "x"), 0)
	in := kmsg.NewPtrDescribeProducersRequest()
	in.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: name, Partitions: []int32{0, 9}}}
	out := a.roundTrip(in).(*kmsg.DescribeProducersResponse).Topics[0].Partitions
	a.code("a partition that is not there", out[1].ErrorCode, 3)
	a.check("one producer", out[0].ErrorCode == 0 && len(out[0].ActiveProducers) == 1, out)
	p := out[0].ActiveProducers[0]
	a.check("its transaction", p.ProducerID == t.producer && p.LastSequence == 0 && p.CurrentTxnStartOffset == 10 && p.LastTimestamp > 0, p)
}

func walkDescribeTransactions(a *apiTest) {
	name := a.name(65)
	t := a.beginTransaction(name)
	in := kmsg.NewPtrDescribeTransactionsRequest()
	in.TransactionalIDs = []string{t.id, t.id + "-missing", ""}
	out := a.roundTrip(in).(*kmsg.DescribeTransactionsResponse).TransactionStates
	a.check("the first", out[0].State == "Ongoing" && out[0].ProducerID == t.producer && out[0].TimeoutMillis == 60_000 && out[0].StartTimestamp > 0, out[0])
	a.check("its topics", len(out[0].Topics) == 1 && out[0].Topics[0].Topic == name && len(out[0].Topics[0].Partitions) == 1, out[0])
	a.check("the others", out[1].ErrorCode == 105 && out[2].ErrorCode == 42, out)
}

func walkListTransactions(a *apiTest) {
	t := a.beginTransaction(a.name(66))
	in := kmsg.NewPtrListTransactionsRequest()
	in.StateFilters, in.ProducerIDFilters = []string{"Ongoing", "Resting"}, []int64{t.producer}
	in.DurationFilterMillis, in.TransactionalIDPattern = -1, new("walk-.*")
	out := a.roundTrip(in).(*kmsg.ListTransactionsResponse)
	a.check("one", out.ErrorCode == 0 && len(out.TransactionStates) == 1 && out.TransactionStates[0].TransactionalID == t.id, out)
	a.check("unknown states", len(out.UnknownStateFilters) == 1 && out.UnknownStateFilters[0] == "Resting", out)
	if a.version >= 1 {
		in.DurationFilterMillis = 3_600_000
		a.check("for an hour", len(a.roundTrip(in).(*kmsg.ListTransactionsResponse).TransactionStates) == 0, "not empty")
	}
	if a.version >= 2 {
		in.TransactionalIDPattern = new("(")
		a.code("a wrong pattern", a.roundTrip(in).(*kmsg.ListTransactionsResponse).ErrorCode, 128)
	}
}
