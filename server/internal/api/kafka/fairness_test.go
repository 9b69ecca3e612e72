package kafka_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestLargeBatchAmongBusyPartitions: wherever a partition is in its session, a batch above the limits arrives within two responses.
func TestLargeBatchAmongBusyPartitions(t *testing.T) {
	const partitions, small = 4, 10_000
	for name, c := range map[string]struct {
		partitionBytes, responseBytes int32
		forgets                       bool // Like Java's consumer, the client takes a busy partition out of the session and back.
	}{
		"above the partition's limit":  {small, 1 << 20, false},
		"above the response's limit":   {1 << 20, small, false},
		"while partitions come and go": {small, 1 << 20, true},
	} {
		t.Run(name, func(t *testing.T) {
			runShareTest(t, func(node *shareTest) {
				for large := range int32(partitions) {
					s := &sessionTest{apiTest: &apiTest{TB: t, conn: node.dial(), version: 17}, topicName: fmt.Sprint("busy-", large), maxBytes: c.responseBytes}
					s.create(partitions)
					offsets := map[int32]int64{}
					for p := range int32(partitions) {
						offsets[p] = 0
					}
					// fetch writes to the other partitions first, and reports whether the large batch has arrived.
					fetch := func(forgotten ...int32) bool {
						for p := range int32(partitions) {
							if p != large {
								s.produce(p, "small")
							}
						}
						in := s.request(offsets, forgotten...)
						asked := in.Topics[0].Partitions
						slices.SortFunc(asked, func(a, b kmsg.FetchRequestTopicPartition) int { return int(a.Partition - b.Partition) })
						for i := range asked {
							asked[i].PartitionMaxBytes = c.partitionBytes
						}
						out := roundTrip(t, s.conn, in).(*kmsg.FetchResponse)
						s.code("fetch", out.ErrorCode, 0)
						s.id, s.epoch = out.SessionID, s.epoch+1
						for _, p := range out.Topics[0].Partitions {
							if len(p.RecordBatches) > 0 {
								offsets[p.Partition] = p.HighWatermark
							}
						}
						return offsets[large] > 0
					}
					fetch()
					s.produce(large, strings.Repeat("v", 2*small))
					var forgotten []int32
					if c.forgets {
						forgotten = []int32{(large + 1) % partitions}
					}
					if !fetch(forgotten...) && !fetch() {
						t.Errorf("the large batch of partition %d has not arrived", large)
					}
				}
			})
		})
	}
}

// TestLargeJobAmongBusyPartitions: a share fetch begins at a random partition, so a batch above its limit is first before long.
func TestLargeJobAmongBusyPartitions(t *testing.T) {
	runShareTest(t, func(node *shareTest) {
		const partitions, small = 3, 10_000
		s := &sessionTest{apiTest: node.apiTest, topicName: "busy"}
		s.create(partitions)
		for p := range int32(partitions) {
			s.code("start the share group", s.alterShareOffset("workers", "busy", p, 0), 0)
		}
		s.produce(1, strings.Repeat("v", 2*small))
		w := node.worker("a")
		for range 100 {
			s.produce(0, "small")
			s.produce(2, "small")
			in := w.fetchRequest(100)
			in.MaxBytes, in.Topics[0].Partitions = small, []kmsg.ShareFetchRequestTopicPartition{{Partition: 0}, {Partition: 1}, {Partition: 2}}
			if slices.ContainsFunc(w.fetch(in).Topics[0].Partitions, func(p sharedResponse) bool { return len(p.Records) > small }) {
				return
			}
		}
		t.Error("the large job has not arrived")
	})
}

// TestConsumersTakeTurns: consumers that share a quota all get records, although one of them always asks first.
func TestConsumersTakeTurns(t *testing.T) {
	const consumers, rate, batchBytes, length = 4, 1000, 2000, 3 * time.Minute
	// Each returns a function that fetches once.
	for name, start := range map[string]func(*shareWorker) func() (records []byte, throttle int32){
		"Fetch": func(w *shareWorker) func() ([]byte, int32) {
			return func() ([]byte, int32) {
				out := roundTrip(w, w.conn, w.fetchVersion(11, "jobs", 10, func(in *kmsg.FetchRequest) { in.MaxBytes = 1 << 20 })).(*kmsg.FetchResponse)
				if len(out.Topics) == 0 {
					return nil, out.ThrottleMillis
				}
				return out.Topics[0].Partitions[0].RecordBatches, out.ThrottleMillis
			}
		},
		"ShareFetch": func(w *shareWorker) func() ([]byte, int32) {
			var accepted []shareAck
			return func() (records []byte, throttle int32) {
				out := w.fetch(w.fetchRequest(100, accepted...))
				accepted = nil
				for _, topic := range out.Topics {
					records = topic.Partitions[0].Records
					for _, locked := range topic.Partitions[0].AcquiredRecords {
						accepted = append(accepted, acks(locked.FirstOffset, locked.LastOffset, ackAccept))
					}
				}
				return records, out.ThrottleMillis
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			runShareTest(t, func(s *shareTest) {
				s.startQueue("workers", "jobs", 10)
				for range 150 {
					s.store("jobs", batch(s, 1000, strings.Repeat("v", batchBytes)))
				}
				limit := &kmsg.AlterClientQuotasRequest{}
				limit.Entries = append(limit.Entries, quotaEntry("client-id", new("test"), setQuota("consumer_byte_rate", rate)))
				s.code("set the quota", roundTrip(s, s.conn, limit).(*kmsg.AlterClientQuotasResponse).Entries[0].ErrorCode, 0)
				got, end := make([]int, consumers), time.Now().Add(length)
				var all sync.WaitGroup
				for i := range got {
					fetch := start(s.worker(fmt.Sprint(i)))
					all.Go(func() {
						for latency := time.Duration(i) * 50 * time.Millisecond; time.Now().Before(end); {
							time.Sleep(latency)
							records, throttle := fetch()
							got[i] += len(records)
							time.Sleep(time.Duration(throttle) * time.Millisecond)
						}
					})
				}
				all.Wait()
				total, allowed := 0, rate*int(length.Seconds())
				for _, n := range got {
					total += n
				}
				if slices.Min(got) < allowed/consumers/4 || total < allowed*8/10 || total > allowed+25*rate {
					t.Errorf("the consumers got %d bytes, of about %d", got, allowed)
				}
			})
		})
	}
}
