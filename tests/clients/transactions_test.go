package clients

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// awaitCommitted reads a topic up to its last stable offset until it has the wanted records: a transaction's markers are written after its end
// was confirmed.
func awaitCommitted(ctx context.Context, t *testing.T, topic string, wanted []string) {
	t.Helper()
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for ; ; <-ticker.C {
		got := readTopic(ctx, t, topic, kgo.ReadCommitted())
		if slices.Equal(got, wanted) {
			return
		}
		if len(got) >= len(wanted) || ctx.Err() != nil {
			t.Fatalf("%s has %d committed records, wanted %d: %v", topic, len(got), len(wanted), got)
		}
	}
}

func readTopic(ctx context.Context, t *testing.T, topic string, level kgo.IsolationLevel, options ...kgo.Opt) []string {
	t.Helper()
	options = append(options, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(level), kgo.KeepControlRecords())
	cl := franz(t, options...)
	ends, err := kadm.NewClient(cl).ListCommittedOffsets(ctx, topic)
	if err != nil || ends.Error() != nil {
		t.Fatal(err, ends.Error())
	}
	left := map[int32]int64{}
	ends.Each(func(end kadm.ListedOffset) {
		if end.Offset > 0 {
			left[end.Partition] = end.Offset
		}
	})
	var seen []string
	for len(left) > 0 {
		fetches := cl.PollFetches(ctx)
		for _, err := range fetches.Errors() {
			t.Fatalf("read %s: %v, %v are left", topic, err.Err, left)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if r.Offset+1 >= left[r.Partition] {
				delete(left, r.Partition)
			}
			if !r.Attrs.IsControl() {
				seen = append(seen, string(r.Value))
			}
		})
	}
	slices.Sort(seen)
	return seen
}

func TestFranzTransactions(t *testing.T) {
	covers(t, "franz-go", "transactions, copying exactly once")
	ctx, cancel := context.WithTimeout(t.Context(), smokeTimeout)
	defer cancel()
	const topic, copied = "transactions", "transactions-copied"
	adm := kadm.NewClient(franz(t))
	if _, err := adm.CreateTopics(ctx, 3, 3, nil, topic, copied); err != nil {
		t.Fatal(err)
	}
	cl := franz(t, kgo.TransactionalID("franz"), kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	var committed, all []string
	for i := range 20 {
		if err := cl.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		commit := kgo.TransactionEndTry(i%3 != 0)
		for j := range 10 {
			value := fmt.Sprintf("%02d-%d", i, j)
			all = append(all, value)
			if commit {
				committed = append(committed, value)
			}
			cl.Produce(ctx, kgo.StringRecord(value), nil)
		}
		if err := cl.Flush(ctx); err != nil {
			t.Fatal(err)
		}
		if err := cl.EndTransaction(ctx, commit); err != nil {
			t.Fatalf("transaction %d: %v", i, err)
		}
	}
	awaitCommitted(ctx, t, topic, committed)
	if got := readTopic(ctx, t, topic, kgo.ReadUncommitted()); !slices.Equal(got, all) {
		t.Errorf("uncommitted: %d records, wanted %d", len(got), len(all))
	}

	// Two members copy exactly once.
	for member := range 2 {
		s, err := kgo.NewGroupTransactSession(
			kgo.SeedBrokers(strings.Split(brokers, ",")...), kgo.TransactionalID(fmt.Sprint("copier-", member)), kgo.ConsumerGroup("copiers"), kgo.ConsumeTopics(topic),
			kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
			kgo.DefaultProduceTopic(copied), kgo.SessionTimeout(10*time.Second),
		)
		if err != nil {
			t.Fatal(err)
		}
		go func() { // ends with the test
			for ctx.Err() == nil {
				copyOnce(ctx, s)
			}
		}()
		t.Cleanup(s.Close)
	}
	awaitCommitted(ctx, t, copied, committed)
}

// copyOnce copies what it polls in one transaction.
func copyOnce(ctx context.Context, s *kgo.GroupTransactSession) {
	fetches := s.PollRecords(ctx, 7)
	if fetches.NumRecords() == 0 || s.Begin() != nil {
		return
	}
	fetches.EachRecord(func(r *kgo.Record) { s.Produce(ctx, kgo.StringRecord(string(r.Value)), nil) })
	_, _ = s.End(ctx, kgo.TryCommit) // what fails is copied again
}
