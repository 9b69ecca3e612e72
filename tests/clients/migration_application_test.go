package clients

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// The names that docs/migrating.md uses in its examples.
const (
	ordersTopic, ledgerTopic = "orders", "ledger"
	billingGroup             = "billing"
)

const (
	accounts       = 30 // the number of keys
	partitionsEach = 3  // the number of partitions of each topic
)

type topicPartition struct {
	topic     string
	partition int32
}

// An application is a producer and a consumer group that move between clusters. It remembers what
// it has written and read, so that each cluster can be compared with that.
type application struct {
	// These fields belong to the producer. Only one call of write runs at a time.
	sent       int
	written    map[topicPartition][]string // the acknowledged records, in order
	lastOffset map[topicPartition]int64    // in the cluster that the producer last wrote to
	homes      map[string]int32            // the partition of each key

	mu       sync.Mutex                  // guards received
	received map[topicPartition][]string // what the group has read since its consumer started
	position map[topicPartition]int      // how many of written the group had read before that
}

func newApplication() *application {
	return &application{
		written: map[topicPartition][]string{}, lastOffset: map[topicPartition]int64{},
		homes: map[string]int32{}, position: map[topicPartition]int{},
	}
}

// contents describes the parts of a record that a move must preserve.
func contents(r *kgo.Record) string {
	return fmt.Sprintf("%s=%s %s at %d", r.Key, r.Value, r.Headers, r.Timestamp.UnixMilli())
}

// write sends count records to each of the topics, and waits until they are acknowledged.
func (a *application) write(ctx context.Context, t *testing.T, cl *kgo.Client, count int, topics ...string) {
	t.Helper()
	var records []*kgo.Record
	for range count {
		a.sent++
		for _, topic := range topics {
			records = append(records, &kgo.Record{
				Topic: topic, Key: fmt.Append(nil, "acct-", a.sent%accounts), Value: []byte(strconv.Itoa(a.sent)),
				Headers: []kgo.RecordHeader{{Key: "origin", Value: []byte("till")}},
			})
		}
	}
	if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
		t.Errorf("produce: %v", err)
		return
	}
	for _, r := range records {
		// The order of a partition is the order of its keys only if no key changes its partition.
		if home, known := a.homes[string(r.Key)]; known && home != r.Partition {
			t.Errorf("the key %s moved from partition %d to %d", r.Key, home, r.Partition)
		}
		a.homes[string(r.Key)] = r.Partition
		p := topicPartition{r.Topic, r.Partition}
		a.written[p], a.lastOffset[p] = append(a.written[p], contents(r)), r.Offset
	}
}

// writeDuring keeps the producer writing while a step runs.
func (a *application) writeDuring(ctx context.Context, t *testing.T, cl *kgo.Client, step func()) {
	t.Helper()
	done := make(chan struct{})
	var writing sync.WaitGroup
	defer writing.Wait()
	defer close(done)
	writing.Go(func() {
		for pace := time.Tick(100 * time.Millisecond); !t.Failed(); {
			a.write(ctx, t, cl, 5, ordersTopic, ledgerTopic)
			select {
			case <-pace:
			case <-done:
				return
			}
		}
	})
	step()
}

// transact commits one transaction and aborts another. They leave gaps in the offsets that the copy
// does not have, so a group whose offsets were copied without translation would skip records.
func (a *application) transact(ctx context.Context, t *testing.T, c *site) {
	t.Helper()
	cl := franz(t, c.with(kgo.TransactionalID("till"))...)
	defer cl.Close()
	for _, outcome := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
		if err := cl.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		writer := a
		if outcome == kgo.TryAbort {
			writer = newApplication() // These records must not show up anywhere.
		}
		writer.write(ctx, t, cl, 600, ordersTopic)
		if err := cl.EndTransaction(ctx, outcome); err != nil {
			t.Fatal(err)
		}
	}
}

// consume starts the group's consumer in a cluster. The returned function commits and stops it.
func (a *application) consume(ctx context.Context, t *testing.T, c *site) (stop func()) {
	t.Helper()
	a.received = map[topicPartition][]string{}
	cl := franz(t, c.with(kgo.ConsumerGroup(billingGroup), kgo.ConsumeTopics(ordersTopic, ledgerTopic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.DisableAutoCommit())...)
	polling, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for polling.Err() == nil {
			fetches := cl.PollFetches(polling)
			a.mu.Lock()
			fetches.EachRecord(func(r *kgo.Record) {
				p := topicPartition{r.Topic, r.Partition}
				a.received[p] = append(a.received[p], contents(r))
			})
			a.mu.Unlock()
			if err := cl.CommitUncommittedOffsets(ctx); err != nil {
				t.Errorf("commit in %s: %v", c.name, err)
				return
			}
		}
	})
	stop = sync.OnceFunc(func() { cancel(); running.Wait(); cl.Close() })
	t.Cleanup(stop)
	return stop
}

// hasReadAll returns an error until the consumer has received the last record of each partition.
func (a *application) hasReadAll() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	for p, written := range a.written {
		if got := a.received[p]; len(got) == 0 || got[len(got)-1] != written[len(written)-1] {
			return fmt.Errorf("%v: the last record is not among the %d that were read", p, len(got))
		}
	}
	return nil
}

// checkReceived checks that the stopped consumer had resumed at the group's position or shortly
// before it, and had read every record in order from there. It advances the position.
func (a *application) checkReceived(t *testing.T, c *site, mostRepeats int) {
	t.Helper()
	for p, got := range a.received {
		written := a.written[p]
		start := slices.Index(written, got[0])
		if start < 0 || !slices.Equal(got, written[start:min(start+len(got), len(written))]) {
			t.Fatalf("%s, %v: the %d records that the group read from %q on are not those written", c.name, p, len(got), got[0])
		}
		repeats := a.position[p] - start
		t.Logf("%s, %v: the group repeated %d of %d records", c.name, p, repeats, a.position[p])
		if repeats < 0 || repeats > mostRepeats {
			t.Errorf("%s, %v: the group stopped at record %d and resumed at %d", c.name, p, a.position[p], start)
		}
		a.position[p] = start + len(got)
	}
}

// checkCopy checks that a cluster has exactly the records that were written. The topics of a fresh
// copy have no gaps, so their end offsets count the records.
func (a *application) checkCopy(ctx context.Context, t *testing.T, c *site) {
	t.Helper()
	cl := franz(t, c.with(kgo.ConsumeTopics(ordersTopic, ledgerTopic))...)
	defer cl.Close()
	ends, err := kadm.NewClient(cl).ListEndOffsets(ctx, ordersTopic, ledgerTopic)
	if err != nil {
		t.Fatal(err)
	}
	left := 0
	for p, written := range a.written {
		if end, _ := ends.Lookup(p.topic, p.partition); end.Offset != int64(len(written)) {
			t.Fatalf("%s, %v: %d records became %d (%v)", c.name, p, len(written), end.Offset, end.Err)
		}
		left += len(written)
	}
	for left > 0 {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("read %s: %v", c.name, err)
		}
		for _, r := range fetches.Records() {
			p := topicPartition{r.Topic, r.Partition}
			if got, want := contents(r), a.written[p][r.Offset]; got != want {
				t.Fatalf("%s, %v: record %d is %q, want %q", c.name, p, r.Offset, got, want)
			}
			left--
		}
	}
}
