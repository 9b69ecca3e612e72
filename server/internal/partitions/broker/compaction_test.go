package broker

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
)

// compacts has everything compacted within seconds.
func compacts(c *testConfig) {
	c.segment, c.tail = 64<<10, 32<<10
	c.settings.CompactionInterval, c.settings.RetentionInterval = time.Second, time.Second
	c.replication = func(r *replication.Config) { r.SnapshotEntries, r.TrailingEntries = 50, 10 }
}

// relocates is compacts for tests that wait for moved records, with fewer segments left alone.
func relocates(c *testConfig) {
	compacts(c)
	c.settings.RelocationDistance = 2
}

// compactedTopic are the configs with which Kafka's users have a topic compacted soon.
var compactedTopic = []string{"cleanup.policy", "compact", "segment.ms", "100", "min.cleanable.dirty.ratio", "0.01", "delete.retention.ms", "60000"}

// A keyValueModel knows the newest value of each key.
type keyValueModel struct {
	random *rand.Rand
	newest map[string]string // "offset=value"
	count  int
}

func newKeyValueModel(seed uint64) *keyValueModel {
	return &keyValueModel{random: rand.New(rand.NewPCG(seed, 0)), newest: map[string]string{}}
}

// write produces one batch of updates, some of which delete the key.
func (m *keyValueModel) write(t *testing.T, n *testNode, p *Partition) {
	t.Helper()
	b := record.NewBuilder()
	b.Codec = []record.Codec{record.CodecNone, record.CodecZstd}[m.random.IntN(2)]
	updates := map[string]string{}
	var keys []string
	for i := range 1 + m.random.IntN(20) {
		key := fmt.Sprint("key-", m.random.IntN(40))
		value := []byte(fmt.Sprint(m.count, strings.Repeat("v", m.random.IntN(500))))
		if m.random.IntN(8) == 0 {
			value = nil
		}
		m.count++
		b.Add(time.Now().UnixMilli()+int64(i), []byte(key), value, nil)
		keys = append(keys, key)
		updates[key] = string(value)
	}
	r := n.produceBuilt(t, p, b)
	if r.Err != nil {
		t.Fatal(r.Err)
	}
	for i, key := range keys {
		m.newest[key] = fmt.Sprintf("%d=%s", r.BaseOffset+record.Offset(i), updates[key])
	}
}

// check reads the partition: the newest record of each key must be there, and nothing else but what is newer than the last
// compaction.
func (m *keyValueModel) check(t *testing.T, n *testNode, p *Partition, complete bool) {
	t.Helper()
	got := n.read(p, 0)
	for key, line := range m.newest {
		if !slices.Contains(got, line) && !strings.HasSuffix(line, "=") {
			t.Errorf("%.60q, the newest record of %s, is missing", line, key)
		}
	}
	if complete && len(got) > len(m.newest) {
		t.Errorf("%d records for %d keys", len(got), len(m.newest))
	}
}

// compacted waits until everything is compacted.
func (c *testCluster) compacted(topic string) *testNode {
	c.t.Helper()
	var n *testNode
	c.eventually("compaction", func() error {
		n = c.leader(topic, 0)
		p := n.partition(topic, 0)
		_, end := bounds(c.t, p)
		done, err := p.state.shard.Compacted(p.ID())
		if err == nil && done.Through < end {
			err = fmt.Errorf("compacted through %d of %d", done.Through, end)
		}
		return err
	})
	return n
}

// TestCompaction: the newest value of each key stays at its offset, also on the next leader, after a restart, and in an index
// that is built again. All replicas have the same.
func TestCompaction(t *testing.T) {
	for name, snapshots := range map[string]uint64{"with snapshots": 50, "without snapshots": 1 << 20} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := newTestCluster(t, 3, func(c *testConfig) {
					compacts(c)
					c.replication = func(r *replication.Config) { r.SnapshotEntries, r.TrailingEntries = snapshots, 10 }
				})
				c.create("t", 1, compactedTopic...)
				m := newKeyValueModel(1)
				for round := range 4 {
					n := c.leader("t", 0)
					for range 30 {
						m.write(t, n, n.partition("t", 0))
						time.Sleep(20 * time.Millisecond)
					}
					n = c.compacted("t")
					m.check(t, n, n.partition("t", 0), true)
					switch round {
					case 0:
						c.transferLeadership(n)
					case 1:
						c.rebuild()
					case 2:
						c.restart(c.nodes[1])
					}
					n = c.leader("t", 0)
					m.check(t, n, n.partition("t", 0), true)
				}
				c.caughtUp(c.leader("t", 0))
				rows, states := c.nodes[1].rows(), map[int32][]string{}
				for id, n := range c.nodes {
					same(t, fmt.Sprintf("rows of node %d", id), n.rows(), rows)
					n.stop()
					states[id] = n.state()
				}
				for _, n := range c.nodes {
					n.start()
				}
				c.rebuild()
				m.check(t, c.leader("t", 0), c.leader("t", 0).partition("t", 0), true)
				c.caughtUp(c.leader("t", 0))
				for id, n := range c.nodes {
					n.stop()
					same(t, fmt.Sprintf("index of node %d", id), n.state(), states[id])
				}
			})
		})
	}
}

// TestFetchFromGap: a consumer that asks for an offset whose record is gone gets the next one.
func TestFetchFromGap(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, compacts)
		c.create("t", 1, compactedTopic...)
		n := c.leader("t", 0)
		p, m := n.partition("t", 0), newKeyValueModel(2)
		for range 30 {
			m.write(t, n, p)
		}
		time.Sleep(time.Second)
		c.compacted("t")
		all := n.read(p, 0)
		_, end := bounds(t, p)
		for from := range end {
			want := all[slices.IndexFunc(all, func(line string) bool {
				var offset record.Offset
				_, err := fmt.Sscanf(line, "%d=", &offset)
				return err == nil && offset >= from
			}):]
			if got := n.read(p, from); !slices.Equal(got, want) {
				t.Fatalf("from %d: %d records, want %d", from, len(got), len(want))
			}
		}
	})
}

// TestTombstones: a deleted key stays deleted, and its tombstone is gone after delete.retention.ms.
func TestTombstones(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, compacts)
		c.create("t", 1, compactedTopic...)
		n := c.leader("t", 0)
		p := n.partition("t", 0)
		write := func(key string, value []byte) {
			b := record.NewBuilder()
			b.Add(time.Now().UnixMilli(), []byte(key), value, nil)
			if r := n.produceBuilt(t, p, b); r.Err != nil {
				t.Fatal(r.Err)
			}
			time.Sleep(time.Second)
		}
		write("a", []byte("1"))
		write("b", []byte("1"))
		write("a", nil)
		write("b", []byte("2"))
		c.compacted("t")
		if got, want := n.read(p, 0), []string{"2=", "3=2"}; !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
		n.setConfig("t", "delete.retention.ms", "1000")
		time.Sleep(time.Second)
		write("b", []byte("3"))
		c.compacted("t")
		if got, want := n.read(p, 0), []string{"4=3"}; !slices.Equal(got, want) {
			t.Errorf("%q after delete.retention.ms, want %q", got, want)
		}
	})
}

// TestCompactionFreesSegments: what compaction and deletion leave does not keep the segments of the log.
func TestCompactionFreesSegments(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3, relocates)
		c.create("t", 1, compactedTopic...)
		c.create("short", 1, "retention.ms", "5000")
		m := newKeyValueModel(3)
		for range 150 {
			n := c.leader("t", 0)
			m.write(t, n, n.partition("t", 0))
			n.mustProduce(n.partition("short", 0), testBatch{values: []string{strings.Repeat("v", 2000)}})
			time.Sleep(10 * time.Millisecond)
		}
		c.awaitRemoval(1, 4)
		c.rebuild()
		n := c.leader("t", 0)
		m.check(t, n, n.partition("t", 0), true)
	})
}

// TestRetentionAfterCompaction: what compaction removed does not count for retention.bytes.
func TestRetentionAfterCompaction(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, compacts)
		c.create("t", 1, "cleanup.policy", "compact,delete", "retention.bytes", "30000", "segment.ms", "100", "min.cleanable.dirty.ratio", "0.01")
		n := c.leader("t", 0)
		p := n.partition("t", 0)
		for i := range 100 {
			b := record.NewBuilder()
			b.Add(time.Now().UnixMilli(), fmt.Append(nil, "key-", i%6), []byte(strings.Repeat("v", 500)), nil)
			if r := n.produceBuilt(t, p, b); r.Err != nil {
				t.Fatal(r.Err)
			}
			time.Sleep(50 * time.Millisecond)
		}
		time.Sleep(3 * time.Second)
		if got := n.read(p, 0); len(got) != 6 {
			t.Errorf("%d records are left of 6 keys", len(got))
		}
	})
}
