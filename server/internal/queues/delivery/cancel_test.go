package delivery

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// A ledger runs a partition from which records vanish in every way.
type ledger struct {
	*partition

	random *rand.Rand
	ended  map[record.Offset]bool // accepted or cancelled
}

func TestEveryOffsetIsCountedOnce(t *testing.T) {
	for seed := range uint64(32) {
		l := &ledger{newPartition(t), rand.New(rand.NewPCG(seed, 0)), map[record.Offset]bool{}}
		l.options.Delays = seed%2 == 0
		steps := []func(){l.produce, l.work, l.cancel, l.cancel, l.remove, l.failOver}
		for range 300 {
			steps[l.random.IntN(len(steps))]()
			l.use()
			l.commit()
			s, listed := l.state.Status(l.end), int64(0)
			for _, u := range l.state.List(0, l.end, MaxPending) {
				listed += int64(u.Last-u.First) + 1
			}
			held, err := FirstUnsettled(testID, meta.Start{Epoch: 1}, l.scan)
			if s.Accepted+s.Expired+s.Removed+s.Cancelled+s.Backlog != int64(l.end) || listed != s.Backlog || held != s.Oldest || err != nil {
				t.Fatalf("seed %d: %d offsets, %d listed, held from %d: %+v, %v", seed, l.end, listed, held, s, err)
			}
		}
		l.state.Reset(meta.Start{})
		if l.commit(); len(l.rows) > 0 {
			t.Fatalf("seed %d: the deleted queue has the rows %q", seed, l.rows)
		}
	}
}

func (l *ledger) produce() {
	batch := plain(8)
	for range l.random.IntN(3) {
		batch[l.random.IntN(len(batch))].Value = nil
	}
	l.append(batch...)
}

func (l *ledger) finish(offset record.Offset) {
	if l.ended[offset] {
		l.t.Fatalf("offset %d ends twice", offset)
	}
	l.ended[offset] = true
}

func (l *ledger) work() {
	for _, r := range l.acquire(1, 1+l.random.IntN(9)) {
		for offset := r.First; offset <= r.Last; offset++ {
			outcome := []Outcome{Accept, Accept, Unsent, Gap}[l.random.IntN(4)]
			if l.acknowledge(1, offset, offset, outcome); outcome == Accept {
				l.finish(offset)
			}
		}
	}
}

func (l *ledger) cancel() {
	offset := l.state.Status(l.end).Oldest + record.Offset(l.random.IntN(20))
	if offset >= l.end {
		return
	}
	if result, err := l.use().Cancel(l, offset); err != nil {
		l.t.Fatal(err)
	} else if result == Cancelled {
		l.finish(offset)
	}
}

func (l *ledger) remove() {
	if i := l.random.IntN(2*len(l.batches) + 1); i < len(l.batches) {
		l.batches = slices.Delete(l.batches, i, i+1)
	} else {
		l.start = max(l.start, l.end-record.Offset(l.random.IntN(60)))
	}
}

func TestCancelDuringABurial(t *testing.T) {
	p := newPartition(t)
	p.options.DeadLetterTopic = "dlq"
	p.append(plain(3)...)
	p.expect(1, 10, Range{0, 2, 1})
	p.acknowledge(1, 0, 2, Reject)
	p.use().Dead(10)
	if result, err := p.use().Cancel(p, 1); result != Cancelled || err != nil {
		t.Fatal(result, err)
	}
	// Its letter is stored all the same, and a redrive returns the record before the burial ends.
	p.use().Revive(p, 1)
	p.expect(1, 10, Range{1, 1, 1})
	p.acknowledge(1, 1, 1, Reject)
	p.use().Bury(0, 2)
	if got := p.use().Dead(10); !slices.Equal(got, []Dead{{Range{1, 1, 1}, Rejected, ""}}) {
		t.Errorf("%v wait for their letters", got)
	}
}

// The offsets that a recovery has lost will belong to other records.
func TestRepairForgetsLostCancellations(t *testing.T) {
	p := newPartition(t)
	p.append(plain(5)...)
	p.use()
	p.state.Cancel(p, 1)
	p.state.Cancel(p, 3)
	p.commit()
	if err := Repair(testID, p.scan, meta.Start{Epoch: 1}, 3, p.write); err != nil {
		t.Fatal(err)
	}
	p.failOver()
	p.expect(1, 10, Range{0, 0, 1}, Range{2, 4, 1})
}
