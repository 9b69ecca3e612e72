package cleaner

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/apierr"
)

// overLimit returns a partition with 20 updates of one key and then 10 other keys, 1 kB each, of
// which retention keeps 25. The cleaner has already added up the first 24.
func overLimit(n *testNode) testPartition {
	p := n.create("t", compacted+",delete retention.bytes=26000")
	p.write(strings.Repeat("hot=+ ", 20))
	p.writeBatches(4, 1000)
	n.cleaner.applyRetention()
	p.writeBatches(6, 1000)
	return p
}

// Another job changes a partition in the middle of a pass of retention. The partition must end up
// as if one of them had run first.
func TestRetentionBesideOtherJobs(t *testing.T) {
	for name, job := range map[string]func(*testNode, testPartition){
		"compaction":      func(n *testNode, _ testPartition) { n.compact() },
		"deleted records": func(_ *testNode, p testPartition) { p.deleteBefore(18) },
		"relocation":      func(_ *testNode, p testPartition) { p.move(p.runs()[len(p.runs())-16:]...) },
	} {
		var serial []string
		withNode(t, name+"/first", func(_ *testing.T, n *testNode) {
			p := overLimit(n)
			job(n, p)
			n.cleaner.applyRetention()
			serial = append(serial, p.read())
		})
		withNode(t, name+"/second", func(_ *testing.T, n *testNode) {
			p := overLimit(n)
			n.cleaner.applyRetention()
			job(n, p)
			serial = append(serial, p.read())
		})
		for _, method := range []string{"LastLogStart", "Offsets", "AdvanceLogStarts"} {
			withNode(t, name+"/at "+method, func(t *testing.T, n *testNode) {
				p, hooks := overLimit(n), n.shard.after
				if method == "AdvanceLogStarts" {
					hooks = n.shard.before
				}
				hooks[method] = then(func() { job(n, p) })
				n.cleaner.applyRetention()
				n.cleaner.applyRetention()
				if got := p.read(); len(hooks) > 0 || len(serial) == 2 && !slices.Contains(serial, got) {
					t.Errorf("records %q, want one of %q", got, serial)
				}
			})
		}
	}
}

// The state machine announces a rewrite before its index batch is committed. Sizes that are read
// in between are the old ones.
func TestRetentionBeforeTheIndexHasARewrite(t *testing.T) {
	withNode(t, "compaction", func(_ *testing.T, n *testNode) {
		p := n.create("t", compacted+",delete retention.bytes=26000")
		p.write(strings.Repeat("hot=+ ", 20))
		entry := n.shard.Applied() + 2 // the rewrite and the end of the pass
		n.shard.update(p.id, func(state *fakePartition) { state.rewritten, state.changedBy = true, entry })
		n.cleaner.applyRetention()
		n.compact()
		if p.state().changedBy != entry {
			t.Fatalf("compaction ended with entry %d, want %d", p.state().changedBy, entry)
		}
		p.writeBatches(10, 1000)
		n.cleaner.applyRetention()
		p.wantStart(0)
	})
}

// Retention leaves a half-compacted partition alone, and returns to it soon after the pass.
func TestRetentionWaitsForCompaction(t *testing.T) {
	withNode(t, "by size", func(t *testing.T, n *testNode) {
		p, other := n.create("t", compacted+",delete retention.bytes=20000"), n.create("other", "retention.bytes=0")
		for i := range 30 {
			p.write(fmt.Sprintf("%d=old+,%d=new+", i, i))
		}
		other.write("a=1")
		n.cleaner.config.RetentionInterval = time.Minute
		n.shard.after["Rewrite"] = then(func() {
			n.cleaner.Start()
			time.Sleep(time.Minute + 10*time.Second)
			p.wantStart(0)
			other.wantStart(1)
		})
		n.compact()
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if left := strings.Count(p.read(), "new"); left < 19 || left == 30 {
			t.Errorf("%d of 30 keys are left, want 20 kB", left)
		}
	})
}

// Records are deleted in the middle of a compaction. They stay deleted, and the rest is compacted.
func TestCompactionBesideRetention(t *testing.T) {
	for _, method := range []string{"ReadRun", "Rewrite", "SetCompacted"} {
		withNode(t, "at "+method, func(_ *testing.T, n *testNode) {
			p := n.create("t", compacted)
			p.write("a=1 b=1 c=1 b=2 d=1 d=2")
			n.shard.before[method] = then(func() { p.deleteBefore(2) })
			n.compact()
			p.wantRecords("2:c=1 3:b=2 5:d=2")
		})
	}
}

// A rewrite that timed out is committed in the middle of the next pass, and joins runs.
func TestLateRewrite(t *testing.T) {
	withNode(t, "clean and dirty runs", func(_ *testing.T, n *testNode) {
		p := n.create("t", compacted)
		p.write("a=1")
		n.compact()
		p.write("b=1 b=2")
		n.shard.onRewrite = func(r *Rewrite) error {
			late := *r
			n.shard.onRewrite, n.shard.before["ReadRun"] = nil, func() error { return n.shard.rewrite(&late) }
			return apierr.ErrTimedOut
		}
		n.compact()
		p.write("b=3")
		n.compact()
		p.wantRecords("0:a=1 3:b=3")
	})
	// Relocation joins runs regardless of transactions. The open one must not count as committed.
	for name, method := range map[string]string{"before keys are read": "ConfirmedView", "while keys are read": "ReadRun"} {
		withNode(t, name, func(_ *testing.T, n *testNode) {
			p := n.create("t", compacted)
			p.write("x=0,x=1,a=1")
			p.writeTransactional("a=aborted,x=aborted")
			n.shard.before[method] = then(func() { p.move(p.runs()...) })
			n.compact()
			p.endTransaction(false)
			n.compact()
			p.wantRecords("1:x=1 2:a=1 5:marker")
		})
	}
	withNode(t, "records within min.compaction.lag.ms", func(_ *testing.T, n *testNode) {
		p := n.create("t", compacted+" min.compaction.lag.ms=60000")
		p.write("x=1 a=1")
		n.skip(time.Hour)
		p.write("a=2 a=3")
		n.shard.before["ConfirmedView"] = then(func() { p.move(p.runs()[1:]...) })
		n.compact()
		p.wantRecords("0:x=1 1:a=1 2:a=2 3:a=3")
	})
}
