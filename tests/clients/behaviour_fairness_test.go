package clients

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestBehaviourOfFairness requires of both Kafka and Stela that every partition, producer and consumer makes progress
// while its neighbours are busy. Each history checks that itself, and returns a summary for the log.
func TestBehaviourOfFairness(t *testing.T) {
	c := startComparisonWith(t, true, []string{fmt.Sprint("connections.max.reauth.ms=", loginLifetime.Milliseconds())})
	covers(t, "any client", "progress with batches above the fetch limits, shared quotas and sessions that expire, as in Kafka "+newestKafka)
	for name, history := range map[string]func(*testing.T, *contender) string{
		"above the partition's limit":  largeBatches(kgo.FetchMaxPartitionBytes(fetchLimit)),
		"above the response's limit":   largeBatches(kgo.FetchMaxPartitionBytes(fetchLimit), kgo.FetchMaxBytes(fewestPartitions*fetchLimit)),
		"without a fetch session":      largeBatches(kgo.FetchMaxPartitionBytes(fetchLimit), kgo.DisableFetchSessions()),
		"producers that share a quota": producersWithOneQuota,
		"consumers that share a quota": consumersWithOneQuota,
		"logins that expire":           repeatedLogins,
		"a member that expires":        expiringMember,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runOnBoth(t, c, func(t *testing.T, s *contender) string {
				outcome := history(t, s)
				t.Log(outcome)
				return outcome
			})
		})
	}
}

// plainRecords makes a producer write each record to the partition that it names, at its full size.
var plainRecords = []kgo.Opt{kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1)}

func (s *contender) newTopic(t *testing.T, prefix string, partitions int) string {
	t.Helper()
	name := unique(prefix)
	_, err := s.admin.CreateTopic(t.Context(), int32(partitions), -1, nil, name)
	noError(t, err)
	return name
}

const (
	// fetchLimit has room for one ordinary batch of largeBatches.
	fetchLimit       = 1000
	fewestPartitions = 4
)

// largeBatches returns a history in which a consumer works through a backlog. One partition after the other reaches a batch
// above the consumer's limits, while the others still have records.
func largeBatches(limits ...kgo.Opt) func(*testing.T, *contender) string {
	return func(t *testing.T, s *contender) string {
		ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
		defer cancel()
		partitions := fewestPartitions + s.random.IntN(4)
		// A partition waits for each of the others at most once. The factor allows for a client that renews its session.
		patience := 2 * partitions
		spacing, order := 2*patience, s.random.Perm(partitions)
		batches := (partitions + 1) * spacing
		topic, producer := s.newTopic(t, "large", partitions), franz(t, s.with(plainRecords...)...)
		for i := range batches {
			records := make([]*kgo.Record, partitions)
			for p := range records {
				size := fetchLimit/2 + s.random.IntN(fetchLimit/4)
				if i == order[p]*spacing+spacing/2 {
					size = (fewestPartitions + 1 + s.random.IntN(100)) * fetchLimit
				}
				records[p] = &kgo.Record{Topic: topic, Partition: int32(p), Value: make([]byte, size)}
			}
			noError(t, producer.ProduceSync(ctx, records...).FirstErr())
		}

		from := map[int32]kgo.Offset{}
		for p := range int32(partitions) {
			from[p] = kgo.NewOffset().At(0)
		}
		consumer := franz(t, slices.Concat(s.with(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: from})), limits)...)
		next, waiting, longest := make([]int, partitions), make([]int, partitions), make([]int, partitions)
		for slices.Min(next) < batches {
			fetches := consumer.PollFetches(ctx)
			noError(t, fetches.Err())
			for p := range waiting {
				if next[p] < batches {
					waiting[p]++
				}
			}
			for _, r := range fetches.Records() {
				p := r.Partition
				if r.Offset != int64(next[p]) {
					t.Fatalf("partition %d: offset %d, want %d", p, r.Offset, next[p])
				}
				next[p], waiting[p], longest[p] = next[p]+1, 0, max(longest[p], waiting[p])
			}
		}
		if slices.Max(longest) > patience {
			t.Errorf("a partition has stalled for more than %d responses", patience)
		}
		return fmt.Sprintf("the partitions waited for up to %d responses", longest)
	}
}

// A quotaWitness watches the clients that share a quota. It is a hook of franz-go.
type quotaWitness struct {
	clientID        string
	throttled, lost atomic.Int64 // responses with a throttle time, and Produce or Fetch requests without a response
}

// newQuota returns the witness of a new client id with a quota.
func newQuota(t *testing.T, s *contender, name string, rate int) *quotaWitness {
	t.Helper()
	w := &quotaWitness{clientID: unique(name)}
	altered, err := s.admin.AlterClientQuotas(t.Context(), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: &w.clientID}}, Ops: []kadm.AlterClientQuotaOp{{Key: name, Value: float64(rate)}},
	}})
	noError(t, err)
	noError(t, altered[0].Err)
	await(t.Context(), t, "the quota is set", func() error {
		found, err := s.admin.DescribeClientQuotas(t.Context(), true, []kadm.DescribeClientQuotaComponent{{Type: "client-id", MatchName: &w.clientID}})
		if err == nil && len(found) == 0 {
			return errors.New("it is not described")
		}
		return err
	})
	return w
}

func (w *quotaWitness) OnBrokerThrottle(kgo.BrokerMetadata, time.Duration, bool) { w.throttled.Add(1) }

func (w *quotaWitness) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, request kgo.BrokerE2E) {
	if request.Err() != nil && (key == kmsg.Produce.Int16() || key == kmsg.Fetch.Int16()) {
		w.lost.Add(1)
	}
}

// compete keeps clients busy until each has reached a goal. step returns how many records a client has written or read.
func (w *quotaWitness) compete(t *testing.T, s *contender, clients, goal int, options []kgo.Opt, step func(context.Context, *kgo.Client) (int, error)) (done []int) {
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout/2)
	defer cancel()
	var (
		mu   sync.Mutex // guards done and lost
		lost int64      // before the end, which abandons requests
		all  sync.WaitGroup
	)
	done = make([]int, clients)
	for i := range clients {
		cl := franz(t, slices.Concat(s.with(kgo.ClientID(w.clientID), kgo.WithHooks(w)), options)...)
		context.AfterFunc(ctx, cl.Close) // A record that is under way ignores its context.
		all.Go(func() {
			for ctx.Err() == nil {
				n, err := step(ctx, cl)
				mu.Lock()
				if seen := w.lost.Load(); ctx.Err() == nil {
					if done[i], lost = done[i]+n, seen; err != nil {
						t.Errorf("client %d: %v", i, err)
					}
					if err != nil || slices.Min(done) >= goal {
						cancel()
					}
				}
				mu.Unlock()
			}
		})
	}
	all.Wait()
	if lost > 0 {
		t.Errorf("%d requests of clients that obey their throttle times got no response", lost)
	}
	if slices.Min(done) < goal {
		t.Errorf("a client has not reached %d records", goal)
	}
	if w.throttled.Load() == 0 {
		t.Error("the quota has throttled no client")
	}
	return done
}

// producersWithOneQuota has producers with one record under way each, which the quota allows every eight seconds.
func producersWithOneQuota(t *testing.T, s *contender) string {
	const goal, roundSeconds = 6, 8
	producers, size := 30+s.random.IntN(21), 4000+s.random.IntN(12_000)
	topic, rate := s.newTopic(t, "producers", 1), producers*size/roundSeconds
	w, began := newQuota(t, s, "producer_byte_rate", rate), time.Now()
	done := w.compete(t, s, producers, goal, plainRecords, func(ctx context.Context, cl *kgo.Client) (int, error) {
		return 1, cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: make([]byte, size)}).FirstErr()
	})
	total := 0
	for _, n := range done {
		total += n * size
	}
	// Kafka forgets what is older than its window of eleven seconds, so only a gross excess is wrong.
	if allowed := float64(rate) * (time.Since(began).Seconds() + 11 + roundSeconds); float64(total) > 2*allowed {
		t.Errorf("the producers wrote %d bytes, and the quota allows about %.0f", total, allowed)
	}
	return fmt.Sprintf("%d producers wrote %d to %d records of %d bytes each", producers, slices.Min(done), slices.Max(done), size)
}

// consumersWithOneQuota has consumers that read the same backlog. None may have to wait until another has read it all.
func consumersWithOneQuota(t *testing.T, s *contender) string {
	const goal, backlog = 50, 2000
	consumers, size := 4+s.random.IntN(4), 2000+s.random.IntN(2000)
	topic, records := s.newTopic(t, "consumers", 1), make([]*kgo.Record, backlog)
	for i := range records {
		records[i] = &kgo.Record{Topic: topic, Value: make([]byte, size)}
	}
	producer := franz(t, slices.Concat(s.with(kgo.ProducerBatchMaxBytes(int32(5*size))), plainRecords)...)
	noError(t, producer.ProduceSync(t.Context(), records...).FirstErr())
	w := newQuota(t, s, "consumer_byte_rate", consumers*goal*size/20)
	done := w.compete(t, s, consumers, goal, []kgo.Opt{kgo.ConsumeTopics(topic), kgo.FetchMaxBytes(int32(5 * size))}, func(ctx context.Context, cl *kgo.Client) (int, error) {
		fetches := cl.PollFetches(ctx)
		return fetches.NumRecords(), fetches.Err()
	})
	if slices.Max(done) == backlog {
		t.Error("one consumer has read the whole backlog while another waited")
	}
	return fmt.Sprintf("the consumers read %d records", done)
}
