package cleaner

import (
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/log/record"
)

// compacted are the configs of a topic that is compacted as soon as possible.
const compacted = "segment.ms=100 min.cleanable.dirty.ratio=0.01 cleanup.policy=compact"

func TestCompaction(t *testing.T) {
	const twice, untouched, once = "a=1 a=2", "0:a=1 1:a=2", "1:a=2"
	for _, test := range []struct {
		name, configs, batches string
		prepare                func(*testNode)
		want                   string
	}{
		{"newest values", compacted, "a=1 b=1,a=2 c=1 b=2", nil, "2:a=2 3:c=1 4:b=2"},
		{"within a batch", compacted, "a=1,a=2,b=1", nil, "1:a=2 2:b=1"},
		{"within a large batch", compacted, "a=1+,b=1+,c=1+,d=1+,e=1+ b=2", nil, "0:a=1 2:c=1 3:d=1 4:e=1 5:b=2"},
		{"tombstone", compacted, "a=1 a= b=1", nil, "1:a= 2:b=1"},
		{"no key", compacted, "a=1 =1,a=2 =2 a=3", nil, "1:=1 3:=2 4:a=3"},
		{"not compacted", "segment.ms=100", twice, nil, untouched},
		{"active segment", "cleanup.policy=compact", twice, nil, untouched},
		{"sealed segment", "cleanup.policy=compact", twice, func(n *testNode) { n.roll() }, once},
		{"within segment.bytes", "cleanup.policy=compact segment.bytes=2500", "a=1+ a=2+", nil, untouched},
		{"beyond segment.bytes", "cleanup.policy=compact segment.bytes=2500", "a=1+ a=2+ a=3+ a=4+ a=5+ a=6+", nil, "3:a=4 4:a=5 5:a=6"},
		{"segment.bytes before the minimum lag", "cleanup.policy=compact segment.bytes=14 min.compaction.lag.ms=5000", twice + " a=3", nil, untouched + " 2:a=3"},
		{"before the maximum lag", "cleanup.policy=compact max.compaction.lag.ms=5000", twice, nil, untouched},
		{"after the maximum lag", "cleanup.policy=compact max.compaction.lag.ms=500", twice, nil, once},
		{"before the minimum lag", compacted + " min.compaction.lag.ms=5000", twice, nil, untouched},
		{"after the minimum lag", compacted + " min.compaction.lag.ms=500", twice, nil, once},
		{"follower", compacted, twice, func(n *testNode) { n.shard.following = true }, untouched},
		{"unknown time", compacted, twice, (*testNode).loseTime, untouched},
		{"full disk", compacted, twice, func(n *testNode) { n.disk.fill() }, untouched},
	} {
		withNode(t, test.name, func(_ *testing.T, n *testNode) {
			p := n.create("t", test.configs)
			p.write(test.batches)
			if test.prepare != nil {
				test.prepare(n)
			}
			n.compact()
			p.wantRecords(test.want)
		})
	}
}

// TestCompactionRounds writes batches, lets time pass and compacts, several times.
func TestCompactionRounds(t *testing.T) {
	type round struct {
		batches string
		wait    time.Duration
		want    string
	}
	const lazy = "segment.ms=100 cleanup.policy=compact"
	for _, test := range []struct {
		name, configs string
		rounds        []round
	}{
		{"tombstones expire", compacted + " delete.retention.ms=60000", []round{
			{"a=1 b=1 a= b=2", 0, "2:a= 3:b=2"},
			{"b=3", 50 * time.Second, "2:a= 4:b=3"},
			{"b=4", 10 * time.Second, "5:b=4"},
		}},
		{"the retention of a tombstone starts with its first pass", compacted + " delete.retention.ms=60000", []round{
			{"a=1 a= b=1", time.Hour, "1:a= 2:b=1"},
			{"b=2", 0, "1:a= 3:b=2"},
		}},
		{"dirty ratio", lazy, []round{
			{"a=1+ b=1+ c=1+", 0, "0:a=1 1:b=1 2:c=1"},
			{"a=2+", 0, "0:a=1 1:b=1 2:c=1 3:a=2"},
			{"a=3+ a=4+ a=5+", 0, "1:b=1 2:c=1 6:a=5"},
		}},
		{"the maximum lag overrides the ratio", lazy + " max.compaction.lag.ms=5000", []round{
			{"a=1+ b=1+ c=1+", 0, "0:a=1 1:b=1 2:c=1"},
			{"a=2", 0, "0:a=1 1:b=1 2:c=1 3:a=2"},
			{"", 5 * time.Second, "1:b=1 2:c=1 3:a=2"},
		}},
		{"an idle partition is examined again", compacted + " min.compaction.lag.ms=30000", []round{
			{"a=1 a=2", 0, "0:a=1 1:a=2"},
			{"", time.Minute, "1:a=2"},
		}},
	} {
		withNode(t, test.name, func(_ *testing.T, n *testNode) {
			p := n.create("t", test.configs)
			for _, r := range test.rounds {
				p.write(r.batches)
				n.skip(r.wait)
				n.compact()
				p.wantRecords(r.want)
			}
		})
	}
}

func TestCompactionOfTransactions(t *testing.T) {
	withNode(t, "open, aborted and committed", func(_ *testing.T, n *testNode) {
		p := n.create("t", compacted)
		p.write("a=1 a=2")
		p.writeTransactional("a=aborted")
		n.compact()
		p.wantRecords("1:a=2 2:a=aborted")
		p.endTransaction(false)
		p.write("b=1")
		n.compact()
		p.wantRecords("1:a=2 3:marker 4:b=1") // consumers are still told of the transaction
		for i, want := range []string{"4:b=1 5:a=0 6:marker", "4:b=1 7:a=1 8:marker"} {
			p.writeTransactional(fmt.Sprint("a=", i))
			p.endTransaction(true)
			n.compact()
			p.wantRecords(want)
		}
	})
}

// TestCompactionAgainstModel uses batches of all sizes and codecs, so that passes take many entries.
func TestCompactionAgainstModel(t *testing.T) {
	withNode(t, "random updates", func(t *testing.T, n *testNode) {
		p, random := n.create("t", compacted), rand.New(rand.NewPCG(1, 0))
		var model []string // the newest records, by offset
		for range 5 {
			for range 20 {
				var records []string
				for i := range 1 + random.IntN(8) {
					key, value := fmt.Sprint("k", random.IntN(60), "="), []string{"", "v", "v+"}[random.IntN(3)]
					model = slices.DeleteFunc(model, func(r string) bool { return strings.Contains(r, key) })
					model = append(model, fmt.Sprint(int(p.state().end)+i, ":", key, strings.TrimSuffix(value, "+")))
					records = append(records, key+value)
				}
				b := record.NewBuilder()
				b.Codec = []record.Codec{record.CodecNone, record.CodecNone, record.CodecSnappy}[random.IntN(3)]
				p.store(p.batch(b, strings.Join(records, ",")))
			}
			n.compact()
			p.wantRecords(strings.Join(model, " "))
			next := record.Offset(0)
			for _, run := range p.runs() {
				if run.First != next {
					t.Fatalf("a run starts at %d, want %d", run.First, next)
				}
				next = run.Last + 1
			}
		}
	})
}

func TestCompactionKeepsAppendTimes(t *testing.T) {
	withNode(t, "a batch that loses a record", func(t *testing.T, n *testNode) {
		p := n.create("t", compacted)
		batch, appended := p.batch(record.NewBuilder(), "a=1,b=1"), n.now().UnixMilli()-5000
		batch.StampLogAppendTime(appended)
		p.store(batch)
		p.write("a=2")
		n.compact()
		p.wantRecords("1:b=1 2:a=2")
		if first := p.batches()[0]; !first.IsLogAppendTime() || first.MaxTimestamp() != appended {
			t.Errorf("attributes %b and time %d, want the append time %d", first.Attributes(), first.MaxTimestamp(), appended)
		}
	})
}

func TestCompactionWork(t *testing.T) {
	withNode(t, "dead runs are read once", func(t *testing.T, n *testNode) {
		p := n.create("t", compacted)
		p.write(strings.Repeat("a=1+ ", 10) + "=keyless,a=1+ " + strings.Repeat("a=1+ ", 10))
		n.compact()
		p.wantRecords("10:=keyless 21:a=1")
		if stats, reads := n.compactor.Stats(), n.shard.calls["ReadRun"]; reads != 21+2 || stats.Partitions != 1 || stats.RemovedRecords != 20 {
			t.Errorf("%+v after %d reads", stats, reads)
		}
	})
	for runs, want := range map[int]int{mergedRuns - 1: mergedRuns - 1, mergedRuns: 1} {
		withNode(t, fmt.Sprint(runs, " runs that lose nothing"), func(t *testing.T, n *testNode) {
			p := n.create("t", compacted)
			p.writeBatches(runs, 200)
			if n.compact(); len(p.runs()) != want {
				t.Errorf("%d runs, want %d", len(p.runs()), want)
			}
		})
	}
	withNode(t, "a large run gets an entry of its own", func(t *testing.T, n *testNode) {
		p := n.create("t", compacted)
		p.write("a=1 a=2+,b=1+,c=1+,d=1+,e=1+ " + strings.Repeat("f=1+,", 15) + "f=2")
		n.compact()
		if p.wantRecords("1:a=2 2:b=1 3:c=1 4:d=1 5:e=1 21:f=2"); n.shard.calls["Rewrite"] != 2 {
			t.Errorf("calls %v, want two rewrites", n.shard.calls)
		}
	})
	withNode(t, "a failure does not stop other partitions", func(t *testing.T, n *testNode) {
		failing, other := n.create("t", compacted), n.create("u", compacted)
		failing.write("a=1 a=2")
		other.write("a=1 a=2")
		n.shard.before["ReadRun"] = func() error { return record.ErrCorrupt }
		n.compact()
		other.wantRecords("1:a=2")
		if logged := n.logged.take(slog.LevelError); len(logged) != 1 {
			t.Errorf("logged %q", logged)
		}
	})
}

func TestCompactionSchedule(t *testing.T) {
	after := func(d time.Duration) {
		time.Sleep(d)
		synctest.Wait()
	}
	withNode(t, "a sealed segment starts a round", func(_ *testing.T, n *testNode) {
		p := n.create("t", "cleanup.policy=compact")
		p.write("a=1 a=2")
		n.compactor.Start()
		after(n.compactor.config.Interval)
		p.wantRecords("0:a=1 1:a=2")
		n.roll()
		after(time.Second)
		p.wantRecords("1:a=2")
	})
	withNode(t, "a segment is sealed during a round", func(_ *testing.T, n *testNode) {
		p := n.create("t", compacted)
		p.write("a=1 a=2")
		n.shard.before["SetCompacted"] = then(func() {
			p.write("a=3")
			n.filler.writeBatches(9, segmentBytes/8)
		})
		n.compactor.Start()
		after(n.compactor.config.Interval + time.Second)
		p.wantRecords("2:a=3")
		p.write("a=4")
		after(n.compactor.config.Interval / 2)
		p.wantRecords("2:a=3 3:a=4")
		after(n.compactor.config.Interval / 2)
		p.wantRecords("3:a=4")
	})
	for name, prepare := range map[string]func(*fakeShard){
		"a failure":     func(s *fakeShard) { s.before["SetCompacted"] = func() error { return errOutdated } },
		"slow planning": func(s *fakeShard) { s.after["Offsets"] = then(func() { time.Sleep(time.Second) }) },
	} {
		withNode(t, "the compactor rests after "+name, func(_ *testing.T, n *testNode) {
			p := n.create("t", compacted)
			p.write("a=1 a=2")
			prepare(n.shard)
			n.compactor.Start()
			after(n.compactor.config.Interval + time.Second)
			p.write("a=3")
			n.roll()
			after(5 * time.Second)
			p.wantRecords("1:a=2 2:a=3")
			after(10 * time.Second)
			p.wantRecords("2:a=3")
		})
	}
}

// TestRateLimit reads 50 kB twice and writes them once, or reads and writes them once to move them.
func TestRateLimit(t *testing.T) {
	for _, test := range []struct {
		name  string
		limit float64
		move  bool
		want  time.Duration
	}{
		{"compaction without a limit", math.MaxFloat64, false, 0},
		{"compaction", 10_000, false, 15 * time.Second},
		{"relocation without a limit", math.Inf(1), true, 0},
		{"relocation", 10_000, true, 10 * time.Second},
	} {
		withNode(t, test.name, func(t *testing.T, n *testNode) {
			p, work := n.create("t", ""), n.compactor.relocateSegments
			if test.move {
				n.spread(p, 5, 10_000)
				n.roll()
			} else {
				n.alter("t", compacted)
				for i := range 50 {
					p.write(fmt.Sprintf("%d=,%d=+", i, i))
				}
				work = n.compact
			}
			n.setLimit(test.limit)
			start := time.Now()
			work()
			if took := time.Since(start); (took-test.want).Abs() > test.want/10 || n.compactor.Stats().WrittenBytes < 50_000 {
				t.Errorf("%+v in %v, want %v", n.compactor.Stats(), took, test.want)
			}
		})
	}
	withNode(t, "a new limit takes effect within a second", func(_ *testing.T, n *testNode) {
		p := n.create("t", compacted)
		p.write("a=1+ a=2+")
		n.setLimit(1)
		n.compactor.Start()
		time.Sleep(time.Minute)
		p.wantRecords("0:a=1 1:a=2")
		n.setLimit(math.Inf(1))
		time.Sleep(maxPause)
		synctest.Wait()
		p.wantRecords("1:a=2")
	})
}

func TestTombstoneMarks(t *testing.T) {
	const retention = 7000
	var c Compacted
	for now := int64(0); now < 10*retention; now += 100 { // one record and one pass every 100 ms
		removed := c.expired(now, retention)
		c = c.advance(record.Offset(now/100+1), removed, now, retention)
		if len(c.Tombstones) > MaxTombstoneMarks {
			t.Fatalf("%d marks at %d", len(c.Tombstones), now)
		}
		if age := now - int64(removed-1)*100; removed > 0 && (age < retention || age > retention*8/7) {
			t.Fatalf("at %d, the newest tombstone that goes is %d ms old", now, age)
		}
	}
	if oldest := c.Tombstones[0]; oldest.At < 8*retention {
		t.Errorf("tombstones since %+v are left", oldest)
	}
}
