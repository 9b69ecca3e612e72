package broker

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// TestMisplacedKeys produces as librdkafka does by default: its partitioner puts most keys elsewhere.
func TestMisplacedKeys(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(c *testConfig) { c.shards = 3 })
		c.create("es", 6, "eventstore.enable", "true")
		const keys, rounds = 7, 20
		for i := range rounds {
			p := int32(i % 2)
			n := c.leader("es", p)
			var outcomes []<-chan ProduceResult
			for part := range 3 { // in parallel
				builder := make([]string, 0, keys+1)
				for k := range keys {
					builder = append(builder, fmt.Sprintf("k%d=%d", k, 3*i+part))
				}
				outcomes = append(outcomes, n.sendKeyed(n.partition("es", p), append(builder, "=")...))
			}
			for _, outcome := range outcomes {
				if r := <-outcome; r.Err != nil {
					t.Fatal(r.Err)
				}
			}
		}
		var want []string
		for i := range 3 * rounds {
			want = append(want, fmt.Sprint("v-", i))
		}
		n := c.anyNode()
		for k := range keys {
			if got := n.history(fmt.Sprint("k", k)); !slices.Equal(got, want) {
				t.Errorf("stream k%d: %v", k, got)
			}
		}
		keyless := 0
		for p := range int32(2) {
			leader := c.leader("es", p)
			for _, r := range leader.read(leader.partition("es", p), 0) {
				if strings.HasSuffix(r, "=v-") {
					keyless++
				}
			}
		}
		if keyless != 3*rounds {
			t.Errorf("%d records without a key, want %d", keyless, 3*rounds)
		}
	})
}

// TestMisplacedKeysOfOnePartition: a partition whose producers send more than can be repartitioned does not delay others.
func TestMisplacedKeysOfOnePartition(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const room = 64 << 10
		var syncs atomic.Int64
		c := newTestCluster(t, 3, func(c *testConfig) { c.settings.MaxInFlightBytes, c.disk = room, slowSyncs(&syncs) })
		c.create("es", 3, "eventstore.enable", "true")
		n := c.leader("es", 0)
		misplaced := func(number int32) string {
			for i := 0; ; i++ {
				if k := fmt.Sprint("k", i); streams.PartitionFor([]byte(k), 3) != number {
					return k + "="
				}
			}
		}
		const batches = 400
		var done atomic.Int32
		var all sync.WaitGroup
		busy, event := n.partition("es", 0), misplaced(0)
		syncs.Store(int64(10 * time.Millisecond))
		for range batches {
			all.Go(func() { // ends when the batch is stored
				if r := n.produceKeyed(busy, event); r.Err != nil {
					t.Error(r.Err)
				}
				done.Add(1)
			})
		}
		synctest.Wait()
		if held := n.repartitioner.held; held > room+4096 {
			t.Errorf("%d bytes wait to be placed, want %d at most", held, room)
		}
		for number := int32(1); number < 3; number++ {
			if r := n.produceKeyed(n.partition("es", number), misplaced(number)); r.Err != nil {
				t.Error(r.Err)
			}
		}
		if n := done.Load(); n > batches/10 {
			t.Errorf("%d of %d batches of the busy partition went before the two of others", n, batches)
		}
		all.Wait()
	})
}

// TestMisplacedKeyErrorNamesPartitioner: producers that are refused learn which partitioner they need.
func TestMisplacedKeyErrorNamesPartitioner(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.create("es", 4, "eventstore.enable", "true")
		n := c.leader("es", 0)
		wrong := n.partition("es", (streams.PartitionFor([]byte("k"), 4)+1)%4)
		for name, batch := range map[string]testBatch{
			"idempotent":  {key: []byte("k"), values: []string{"x"}, producer: 9},
			"conditional": {key: []byte("k"), values: []string{"x"}, headers: []record.Header{{Key: []byte(streams.HeaderExpected), Value: []byte("none")}}},
		} {
			r := n.produce(wrong, batch)
			if !errors.Is(r.Err, apierr.ErrPolicyViolation) || len(r.RecordErrors) != 1 || !strings.Contains(r.RecordErrors[0].Message, "partitioner=murmur2_random") {
				t.Errorf("%s: %+v", name, r)
			}
		}
		if got := n.history("k"); len(got) != 0 {
			t.Errorf("%v was stored", got)
		}
	})
}

// TestOthersUnaffectedByMisplacedKeys: producers that choose the right partition notice nothing of others that do not.
func TestOthersUnaffectedByMisplacedKeys(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, func(c *testConfig) { c.shards = 3 })
		c.create("es", 6, "eventstore.enable", "true")
		right, number := "", streams.PartitionFor([]byte("k0"), 6)
		for i := 1; right == ""; i++ {
			if k := fmt.Sprint("r", i); streams.PartitionFor([]byte(k), 6) == number {
				right = k
			}
		}
		wrong := "" // belongs to a partition of another node
		n := c.leader("es", number)
		for i := 0; wrong == ""; i++ {
			if k := fmt.Sprint("w", i); c.leader("es", streams.PartitionFor([]byte(k), 6)) != n {
				wrong = k
			}
		}
		p := n.partition("es", number)
		expect := func(what string, outcome <-chan ProduceResult) {
			if r := <-outcome; r.Err != nil || r.BaseOffset < 0 {
				t.Errorf("%s: %+v", what, r)
			}
		}
		for i := range int32(5) {
			other := n.sendKeyed(p, wrong+"=")
			idempotent := n.send(p, testBatch{key: []byte(right), values: []string{"x"}, producer: 9, sequence: 2 * i})
			keyless := n.send(p, testBatch{values: []string{"x"}, producer: 9, sequence: 2*i + 1})
			conditional := n.sendKeyed(p, fmt.Sprintf("k0=@%s", map[bool]string{true: "none", false: fmt.Sprint(i - 1)}[i == 0]))
			expect("idempotent", idempotent)
			expect("idempotent without a key", keyless)
			expect("conditional", conditional)
			if r := <-other; r.Err != nil {
				t.Error(r.Err)
			}
			expect("sent again", n.send(p, testBatch{key: []byte(right), values: []string{"x"}, producer: 9, sequence: 2 * i}))
		}
		if got := n.history(right); len(got) != 5 {
			t.Errorf("%d events, want 5: %v", len(got), got)
		}
	})
}
