package broker

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/tier"
)

const tenYears = 10 * 365 * 24 * time.Hour

// A datedTopic is the partition of a topic "t" that accepts any timestamp.
type datedTopic struct{ *testCluster }

func newDatedTopic(t *testing.T, tune func(*testConfig), configs string) datedTopic {
	t.Helper()
	c := newTestCluster(t, 3, func(config *testConfig) {
		config.settings.CompactionInterval, config.settings.RetentionInterval = time.Second, time.Second
		if tune != nil {
			tune(config)
		}
	})
	c.create("t", 1, strings.Fields("message.timestamp.after.max.ms 9223372036854775807 "+configs)...)
	return datedTopic{c}
}

// write stores one batch, whose first record is dated ahead of the present. Each further one is a millisecond later.
func (d datedTopic) write(ahead time.Duration, key string, values ...string) record.Offset {
	d.t.Helper()
	n := d.leader("t", 0)
	return n.mustProduce(n.partition("t", 0), testBatch{key: []byte(key), values: values, time: time.Now().Add(ahead).UnixMilli()})
}

func (d datedTopic) trim(before record.Offset) {
	d.t.Helper()
	n := d.leader("t", 0)
	if _, err := n.DeleteRecords(d.t.Context(), n.partition("t", 0), before); err != nil {
		d.t.Fatal(err)
	}
}

func (d datedTopic) wantStart(want record.Offset) {
	d.t.Helper()
	for _, n := range d.nodes {
		if start, _ := bounds(d.t, n.partition("t", 0)); start != want {
			d.t.Errorf("on node %d the partition starts at %d, want %d", n.id, start, want)
		}
	}
}

// times returns the last offset and the time of each run, which must be equal on all nodes.
func (d datedTopic) times() (first []string) {
	d.t.Helper()
	time.Sleep(time.Second) // The followers apply the last entry.
	for _, n := range d.nodes {
		runs, err := n.index.Runs(n.partition("t", 0).ID(), 0, math.MaxInt32, nil)
		if err != nil {
			d.t.Fatal(err)
		}
		var lines []string
		for _, run := range runs {
			lines = append(lines, fmt.Sprint(run.Last, run.MaxTimestamp))
		}
		if first == nil {
			first = lines
		}
		same(d.t, "the runs of two replicas", lines, first)
	}
	return first
}

// snapshot makes an index rebuild restore the runs instead of applying their entries again.
func (d datedTopic) snapshot() {
	d.t.Helper()
	for _, n := range d.nodes {
		if err := n.partition("t", 0).state.shard.group.Snapshot(); err != nil {
			d.t.Fatal(err)
		}
	}
}

// TestRetentionResumesAfterAFutureRecord removes the record in several ways. The records behind it must then
// expire at their own times, neither later nor earlier.
func TestRetentionResumesAfterAFutureRecord(t *testing.T) {
	for name, test := range map[string]struct {
		configs string
		history func(datedTopic)
	}{
		"trimmed to the end": {history: func(d datedTopic) {
			d.write(tenYears, "k", "future")
			d.trim(-1)
		}},
		"within the default limit": {history: func(d datedTopic) {
			d.trim(d.write(50*time.Minute, "k", "future") + 1)
		}},
		"two, of which the later one is first": {history: func(d datedTopic) {
			d.write(tenYears, "k", "future")
			second := d.write(tenYears/2, "k", "future")
			d.write(0, "k", "present")
			d.trim(second)
			time.Sleep(70 * time.Second)
			d.wantStart(second)
			d.trim(second + 1)
		}},
		"trimmed within its batch": {history: func(d datedTopic) {
			b, n := record.NewBuilder(), d.leader("t", 0)
			b.Add(time.Now().Add(tenYears).UnixMilli(), nil, nil, nil)
			b.Add(time.Now().UnixMilli(), nil, nil, nil)
			batch, err := b.AppendBatch(nil, nil)
			if err != nil {
				d.t.Fatal(err)
			}
			f, stored := n.pool.GetWithPrefix(BatchRoom, len(batch)), make(chan ProduceResult, 1)
			copy(f.Bytes(), batch)
			n.Produce([]ProduceBatch{{Partition: n.partition("t", 0), Batch: f.Bytes(), Frame: f, Receiver: ReceiverFunc(func(r ProduceResult) { stored <- r })}})
			time.Sleep(5 * time.Second) // The leader finds that the time is right.
			d.trim((<-stored).BaseOffset + 1)
		}},
		"deleted by size": {configs: "retention.bytes 1000", history: func(d datedTopic) {
			d.write(tenYears, "k", "future")
			d.write(0, "k", strings.Repeat("x", 1000))
		}},
		"compacted away": {configs: "cleanup.policy compact,delete segment.bytes 100 min.cleanable.dirty.ratio 0", history: func(d datedTopic) {
			d.write(0, "before", "present")
			d.write(tenYears, "k", "future")
			d.write(0, "k", "present")
			d.write(0, "after", "present")
			time.Sleep(5 * time.Second)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				d := newDatedTopic(t, nil, "retention.ms 60000 "+test.configs)
				test.history(d)
				d.write(0, "a", "present")
				time.Sleep(30 * time.Second)
				young := d.write(0, "b", "present")
				before := d.times()
				d.snapshot()
				d.rebuild()
				d.leader("t", 0)
				same(t, "the runs after a rebuild", d.times(), before)
				time.Sleep(40 * time.Second)
				d.wantStart(young)
				time.Sleep(30 * time.Second)
				d.wantStart(young + 1)
			})
		})
	}
}

// TestTimesAreLoweredUnderLoad writes while the leader reads the partition, which the rate limit makes slow.
// The first leader is replaced halfway.
func TestTimesAreLoweredUnderLoad(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDatedTopic(t, nil, "retention.ms -1")
		d.anyNode().setConfig("", meta.KeyCleanerRate, strconv.Itoa(minCleanerRate))
		d.write(tenYears, "k", "future")
		var written []int64
		write := func(value string) {
			time.Sleep(50 * time.Millisecond)
			written = append(written, time.Now().UnixMilli())
			d.write(0, "k", value)
		}
		for range 50 {
			write(strings.Repeat("x", 10<<10))
		}
		d.trim(1)
		for i := range 400 {
			if write("x"); i == 130 {
				d.transferLeadership(d.leader("t", 0))
			}
		}
		d.times()
		n := d.leader("t", 0)
		p := n.partition("t", 0)
		if last, _, err := n.index.LastRun(p.ID()); err != nil || last.MaxTimestamp != slices.Max(written) {
			t.Errorf("the last run has the time %d, want %d: %v", last.MaxTimestamp, slices.Max(written), err)
		}
		for i, at := range written {
			if found, err := n.ListOffsets(t.Context(), nil, p, at); err != nil || found.Offset != record.Offset(i+1) {
				t.Fatalf("the time of offset %d leads to %+v: %v", i+1, found, err)
			}
		}
	})
}

func TestCompactionPassesAFutureRecord(t *testing.T) {
	for _, configs := range []string{
		"min.compaction.lag.ms 20000 segment.ms 1000 min.cleanable.dirty.ratio 0",
		"max.compaction.lag.ms 20000 min.cleanable.dirty.ratio 1",
	} {
		t.Run(configs, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				d := newDatedTopic(t, nil, "cleanup.policy compact "+configs)
				d.write(tenYears, "f", "future")
				for _, round := range []struct {
					value         string
					before, after []string
				}{
					{"a", []string{"0=future", "1=a", "2=a"}, []string{"0=future", "2=a"}},
					{"b", []string{"0=future", "2=a", "3=b", "4=b"}, []string{"0=future", "4=b"}},
				} {
					d.write(0, "k", round.value, round.value)
					n := d.leader("t", 0)
					time.Sleep(15 * time.Second)
					same(t, "within the lag", n.read(n.partition("t", 0), 0), round.before)
					time.Sleep(75 * time.Second)
					same(t, "after the lag", n.read(n.partition("t", 0), 0), round.after)
				}
			})
		})
	}
}

func TestTieringPassesAFutureRecord(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := blob.Directory(t.TempDir())
		d := newDatedTopic(t, func(c *testConfig) { c.settings.Tier = tier.Settings{Store: store, MarkInterval: time.Second} },
			"remote.storage.enable true local.retention.ms 10000 retention.ms 90000 segment.ms 1000")
		d.write(tenYears, "k", "future")
		for want := range record.Offset(2) {
			last := d.write(0, "k", "present")
			p := d.leader("t", 0).partition("t", 0)
			time.Sleep(5 * time.Second)
			if start, err := p.LocalStart(); start != 2*want {
				t.Fatalf("within the local retention, the local records start at %d: %v", start, err)
			}
			time.Sleep(25 * time.Second)
			if start, err := p.LocalStart(); start != last+1 {
				t.Fatalf("after the local retention, the local records start at %d: %v", start, err)
			}
		}
		d.trim(1) // The record stays in its slice.
		time.Sleep(5 * time.Second)
		before := d.times()
		d.snapshot()
		d.rebuild()
		d.leader("t", 0)
		same(t, "the runs after a rebuild", d.times(), before)
		time.Sleep(35 * time.Second)
		d.wantStart(2)
	})
}
