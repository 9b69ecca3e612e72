package kafka_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server"
)

// decoded returns the records of a response as a client reads them, which checks the checksums.
func (a *apiTest) decoded(p *sharedResponse) (records []*kgo.Record, offsets []int64) {
	a.Helper()
	in := &kmsg.FetchResponseTopicPartition{RecordBatches: p.Records}
	out, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{KeepControlRecords: true}, in, kgo.DefaultDecompressor(), nil)
	a.check("decode", out.Err == nil, out.Err)
	for _, r := range out.Records {
		offsets = append(offsets, r.Offset)
	}
	return out.Records, offsets
}

func (a *apiTest) built(b *record.Builder) []byte {
	a.Helper()
	out, err := b.AppendBatch(nil, nil)
	a.check("build a batch", err == nil, err)
	return out
}

func TestShareAcquireModes(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		for range 4 {
			s.store("jobs", batch(s, 1000, "a", "b", "c", "d", "e"))
		}
		w := s.worker("a")
		wholeBatches := func(records, bytes int32) *kmsg.ShareFetchResponse {
			in := w.fetchRequest(records)
			in.ShareAcquireMode, in.MaxBytes = 0, bytes
			return w.fetch(in)
		}
		w.take(3, "0-2#1")
		w.expectLocks(wholeBatches(1, 1<<20), "3-9#1")
		w.take(6, "10-15#1")
		w.expectLocks(wholeBatches(100, 1), "16-19#1")

		// The limit of locks is strict in both modes.
		s.configure("share.partition.max.record.locks=27")
		w.expectLocks(wholeBatches(6, 1<<20), "20-26#1")
		w.take(100, "")
		w.take(100, "27-28#1", acks(0, 1, ackAccept))
	})
}

func TestShareFetchWaits(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		w := s.worker("a")
		w.take(100, "0-9#1")
		start := time.Now()
		took := func(what string, want time.Duration) {
			s.Helper()
			s.check(what, time.Since(start).Round(100*time.Millisecond) == want, time.Since(start))
			start = time.Now()
		}
		w.expectLocks(w.fetch(w.waitingRequest(1500*time.Millisecond)), "")
		took("without records", 1500*time.Millisecond)
		finish := w.begin(w.waitingRequest(time.Minute))
		s.store("jobs", batch(s, 1000, "new"))
		w.expectLocks(finish(), "10-10#1")
		took("with a new record", 0)
		in := w.fetchRequest(100, acks(0, 10, ackAccept))
		in.MaxWaitMillis = 60_000
		w.expectLocks(w.fetch(in), "")
		took("with acknowledgements", 0)
	})
}

// A few records of a large batch are sent without the others, but otherwise as they were produced.
func TestShareFetchSendsExcerpts(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		s.startQueue("workers", "jobs", 10)
		value := func(offset int64) []byte { return fmt.Append(bytes.Repeat([]byte("v"), 500), offset) }
		b := record.NewBuilder()
		for offset := int64(10); offset < 30; offset++ {
			b.Add(5000-offset, fmt.Append(nil, offset), value(offset), []record.Header{{Key: []byte("h"), Value: fmt.Append(nil, -offset)}})
		}
		whole := s.built(b)
		s.store("jobs", whole)
		w := s.worker("a")
		most := w.take(15, "10-24#1")
		s.check("most of a batch is sent as it is stored", len(most.Records) == len(whole), len(most.Records))
		few := w.take(3, "12-12#2 20-20#2 25-25#1", acks(12, 12, ackRelease), acks(20, 20, ackRelease))
		records, offsets := s.decoded(&few)
		s.check("only the locked records", slices.Equal(offsets, []int64{12, 20, 25}), offsets)
		for _, r := range records {
			s.check("record", string(r.Key) == fmt.Sprint(r.Offset) && bytes.Equal(r.Value, value(r.Offset)) && r.Timestamp.UnixMilli() == 5000-r.Offset &&
				len(r.Headers) == 1 && string(r.Headers[0].Value) == fmt.Sprint(-r.Offset), r)
		}
	})
}

// A last attempt is made alone, so it ends the fetch before it, and waits until the worker holds nothing.
func TestLastAttemptInALaterBatch(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		s.configure("share.delivery.count.limit=3")
		s.store("jobs", batch(s, 1000, "crashes workers", "harmless"))
		a, b := s.worker("a"), s.worker("b")
		a.take(100, "0-11#1")
		a.take(100, "10-11#2", acks(10, 11, ackRelease))
		a.disconnect()
		p := b.take(100, "0-9#2")
		_, offsets := s.decoded(&p)
		s.check("no batch without a lock", len(offsets) == 10, offsets)
		b.take(100, "")
		b.take(100, "10-10#3", acks(0, 9, ackAccept))
		b.take(100, "")
		s.code("a long job holds up nothing", shareAcknowledgeCode(b.renew(10, 10)), 0)
		b.take(100, "11-11#3")
	})
}

func TestShareFetchAndTransactions(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		s.configure("share.isolation.level=read_committed")
		s.startQueue("workers", "jobs", 10)
		s.startQueue("uncommitted", "jobs", 10)
		committed, uncommitted := s.worker("a"), s.worker("a")
		uncommitted.group = "uncommitted"
		producer := s.beginTransaction("jobs")
		s.code("produce offset 10", producer.produce(9, "jobs", "aborted"), 0)
		s.store("jobs", batch(s, 1000, "offset 11"))
		committed.take(100, "")
		uncommitted.take(100, "10-11#1")

		finish := committed.begin(committed.waitingRequest(time.Minute))
		s.code("abort at offset 12", producer.end(3, false).ErrorCode, 0)
		p := committed.expectLocks(finish(), "11-11#1")
		_, offsets := s.decoded(&p)
		s.check("the aborted batch is not sent", slices.Equal(offsets, []int64{11}), offsets)

		time.Sleep(100 * time.Millisecond)
		s.code("the next transaction", producer.add(3, "jobs"), 0)
		s.code("produce offset 13", producer.produce(9, "jobs", "committed"), 0)
		committed.take(100, "", acks(11, 11, ackAccept))
		s.code("commit at offset 14", producer.end(3, true).ErrorCode, 0)
		time.Sleep(100 * time.Millisecond)
		committed.take(100, "13-13#1")
		uncommitted.take(100, "13-13#1")

		// No client acknowledges the markers, so the node has to settle them.
		committed.take(100, "", acks(13, 13, ackAccept))
		s.expectStart("workers", "jobs", 15)
	})
}

func TestShareFetchAfterCompaction(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		s.topicID = s.created("latest", map[string]string{"cleanup.policy": "compact", "max.compaction.lag.ms": "1000", "min.cleanable.dirty.ratio": "0"}).TopicID
		s.startQueue("workers", "latest", 0)
		s.startQueue("late", "latest", 0)
		for _, keys := range []string{"a b", "c a d", "b a"} {
			b := record.NewBuilder()
			for key := range strings.FieldsSeq(keys) {
				b.Add(time.Now().UnixMilli(), []byte(key), []byte("value"), nil)
			}
			s.store("latest", s.built(b))
		}
		early := s.worker("a")
		early.take(100, "0-6#1")
		s.code("release", early.acknowledge(acks(0, 6, ackRelease)), 0)
		time.Sleep(20 * time.Second)

		late := s.worker("a")
		late.group = "late"
		late.take(100, "2-2#1 4-6#1")
		late.take(100, "", acks(2, 2, ackAccept), acks(4, 6, ackAccept))
		s.expectStart("late", "latest", 7)

		// A range that was pending before may have gaps, which the client reports.
		p := early.take(100, "2-6#2")
		_, offsets := s.decoded(&p)
		s.check("the records that are left", slices.Equal(offsets, []int64{2, 4, 5, 6}), offsets)
		early.take(100, "", acks(2, 6, ackAccept, ackGap, ackAccept, ackAccept, ackAccept))
		s.expectStart("workers", "latest", 7)
	}, func(c *server.Config) { c.Timing.Retention = time.Second })
}

func TestShareFetchAfterDeletedRecords(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		w := s.worker("a")
		w.take(8, "0-7#1")
		in := &kmsg.DeleteRecordsRequest{TimeoutMillis: 60_000}
		in.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: "jobs", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 6}}}}
		s.code("delete records", roundTrip(s, s.conn, in).(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0].ErrorCode, 0)
		w.take(100, "8-9#1")
		s.code("records that were deleted meanwhile", w.acknowledge(acks(0, 2, ackRelease), acks(3, 7, ackAccept)), 0)
		s.expectStart("workers", "jobs", 8)
		s.code("records that are still there", w.acknowledge(acks(3, 7, ackAccept)), invalidRecordState)
		w.take(100, "")
	})
}

func TestShareFetchQuota(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		s.startQueue("workers", "jobs", 10)
		for range 3 {
			s.store("jobs", batch(s, 1000, strings.Repeat("v", 12_000)))
		}
		limit := &kmsg.AlterClientQuotasRequest{}
		limit.Entries = append(limit.Entries, quotaEntry("client-id", new("test"), setQuota("consumer_byte_rate", 1000)))
		s.code("set the quota", roundTrip(s, s.conn, limit).(*kmsg.AlterClientQuotasResponse).Entries[0].ErrorCode, 0)
		a, b := s.worker("a"), s.worker("b")
		start, first := time.Now(), a.fetch(a.fetchRequest(100))
		a.expectLocks(first, "10-10#1")
		throttle := time.Duration(first.ThrottleMillis) * time.Millisecond
		s.check("a batch above the quota", throttle > time.Second && throttle < 3*time.Second, throttle)

		// The quota belongs to the client id, and a throttled client must not lock what it does not get.
		second := b.fetch(b.fetchRequest(100))
		b.expectLocks(second, "")
		s.check("another connection", second.ThrottleMillis > 0, second.ThrottleMillis)
		s.code("accept", a.acknowledge(acks(10, 10, ackAccept)), 0)
		s.check("the connection was muted", time.Since(start) >= throttle-time.Millisecond, time.Since(start))
		time.Sleep(time.Second)
		a.take(100, "11-11#1")
	})
}

func TestDeliverAtHeader(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		const invalidRecord = 87
		produce := func(due string) kmsg.ProduceResponseTopicPartition {
			b := record.NewBuilder()
			b.Add(time.Now().UnixMilli(), nil, []byte("now"), nil)
			b.Add(time.Now().UnixMilli(), nil, []byte("later"), []record.Header{{Key: []byte("deliver-at"), Value: []byte(due)}})
			return roundTrip(s, s.conn, produceRequest(9, "jobs", s.built(b))).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		}
		s.code("the header means nothing without a queue with delays", produce("soon").ErrorCode, 0)
		s.configure("share.delays.enable=true")
		const retention = 7 * 24 * time.Hour
		for _, due := range []string{
			"soon", "", "-5", "30000", "2030-01-02", fmt.Sprint(time.Now().Unix()),
			fmt.Sprint(time.Now().Add(retention + time.Minute).UnixMilli()), time.Now().Add(2 * retention).Format(time.RFC3339),
		} {
			p := produce(due)
			s.check("deliver-at "+due, p.ErrorCode == invalidRecord && len(p.ErrorRecords) == 1 && p.ErrorRecords[0].RelativeOffset == 1 &&
				strings.Contains(*p.ErrorRecords[0].ErrorMessage, "deliver-at"), p)
		}
		due := time.Now().Add(3 * time.Second).Truncate(time.Millisecond)
		s.code("milliseconds", produce(fmt.Sprint(due.UnixMilli())).ErrorCode, 0)
		s.code("a time within the retention", produce(due.Add(retention-time.Minute).Format(time.RFC3339)).ErrorCode, 0)
		w := s.worker("a")
		w.take(100, "0-12#1 14-14#1")
		w.expectLocks(w.fetch(w.waitingRequest(time.Minute)), "13-13#1")
		s.check("on time", time.Since(due) >= 0 && time.Since(due) < 100*time.Millisecond, time.Since(due))
	})
}

func TestShareFetchOfNoBytesOnlyAcknowledges(t *testing.T) {
	runShareTest(t, func(s *shareTest) {
		w, start := s.worker("a"), time.Now()
		w.take(1, "0-0#1")
		for i, batches := range [][]shareAck{nil, {acks(0, 0, ackAccept)}, nil} {
			in := w.fetchRequest(10, batches...)
			in.MaxBytes, in.MinBytes, in.MaxWaitMillis = 0, int32(i), 60_000
			w.expectLocks(w.fetch(in), "")
		}
		s.check("no wait", time.Since(start) < time.Second, time.Since(start))
		s.expectStart("workers", "jobs", 1)
		w.take(100, "1-9#1")
	})
}
