package delivery

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

func TestResponsesShrinkOnEveryLeader(t *testing.T) {
	for _, sizes := range [][]record.Offset{{400}, {400, 1}, {400, 400, 1}, {400, 400, 16, 1, 1}, {400, 400, 400, 256, 16, 1, 1}} {
		p := newPartition(t)
		p.options.DeliveryLimit = len(sizes)
		p.append(plain(400)...)
		for i, size := range sizes {
			p.expect(1, 500, Range{0, size - 1, int32(i + 1)})
			p.acknowledge(1, 0, size-1, Release)
			p.commit()
			p.failOver()
		}
	}
}

func TestCrashBesideOtherJobsIsExcused(t *testing.T) {
	for _, c := range []struct {
		busy, renews bool
		deliveries   int
	}{{false, false, 3}, {false, true, 4}, {true, false, 3 + maxExcuses}} {
		p := newPartition(t)
		p.append(plain(1)...)
		got := 0
		for ; p.use().Status(p.end).Backlog > 0 && got < 20; got++ {
			if d, err := p.use().Acquire(p, &Request{Holder: 1, MaxRecords: 1, Busy: c.busy}); err != nil || d.Alone != (got >= 2) || d.Spare != (got == 2) ||
				d.Ranges[0].Deliveries != int32(got+1) {
				t.Fatalf("%+v: delivery %d is %+v: %v", c, got+1, d, err)
			}
			if c.renews {
				p.acknowledge(1, 0, 0, Renew)
			}
			p.pass(time.Second)
			p.use()
			p.commit()
			p.failOver()
		}
		if got != c.deliveries {
			t.Errorf("%+v: %d deliveries", c, got)
		}
	}
}

func TestOrderlyCloseCountsForEveryRecord(t *testing.T) {
	p := newPartition(t)
	p.append(plain(5)...)
	p.expect(1, 10, Range{0, 4, 1})
	p.use().Leave(1, true)
	p.expect(1, 10, Range{0, 4, 2})
	p.use().Leave(1, false)
	p.expect(1, 10, Range{0, 0, 3})
	p.use().Leave(1, false)
	p.expect(1, 10, Range{1, 1, 3})
}

func TestLastAttemptThatMayBeFetchedAheadIsRepeated(t *testing.T) {
	p := newPartition(t)
	p.options.DeadLetterTopic = "dlq.t"
	p.append(plain(1)...)
	const most = 3 + maxExcuses
	for i := range int32(most) {
		p.expect(1, 10, Range{0, 0, i + 1})
		p.use().Leave(1, true)
		p.commit()
		p.failOver()
	}
	if got := p.use().Dead(10); !slices.Equal(got, []Dead{{Range{0, 0, most}, OverLimit, ""}}) {
		t.Errorf("dead: %v", got)
	}
}

// The worker handles each response in order. At a bad job it closes without acknowledging that response.
func TestLimitBoundsTheRestartsOfAClosingWorker(t *testing.T) {
	const jobs = 100
	// With fewer than four attempts, the worker is productive before the last one, which is then repeated.
	for limit, want := range map[int]int{1: 3, 2: 3, 3: 4, 4: 4, 5: 5, 10: 10} {
		for _, bad := range []record.Offset{0, 47, jobs - 1} {
			p := newPartition(t)
			p.options.DeliveryLimit = limit
			p.append(plain(jobs)...)
			restarts, productive, runs := 0, false, [jobs]int32{}
			for got := p.acquire(1, 500); len(got) > 0; got = p.acquire(1, 500) {
				for _, r := range got {
					for offset := r.First; offset <= r.Last; offset++ {
						if runs[offset]++; r.Deliveries != runs[offset] || int(r.Deliveries) > want {
							t.Fatalf("limit %d: delivery %d of job %d has the count %d", limit, runs[offset], offset, r.Deliveries)
						}
					}
				}
				if got[0].First <= bad && bad <= got[len(got)-1].Last {
					p.use().Leave(1, productive)
					restarts, productive = restarts+1, false
					continue
				}
				p.acknowledge(1, got[0].First, got[len(got)-1].Last, Accept)
				productive = true
			}
			if got := p.use().Status(p.end); restarts < limit || restarts > want || got.Accepted != jobs-1 || got.Failed != 1 {
				t.Errorf("limit %d, bad job %d: %d restarts, %+v", limit, bad, restarts, got)
			}
		}
	}
}

func TestReportedCrashesAreBounded(t *testing.T) {
	p := newPartition(t)
	p.append(plain(1)...)
	for i := range int32(3 + maxExcuses) {
		p.expect(1, 10, Range{0, 0, i + 1})
		p.use().AcknowledgeWith(1, Ack{0, 0, Unsent}, Note{Reason: "killed"})
	}
	p.expect(1, 10)
}

func TestNotesAndLocksAreStored(t *testing.T) {
	p := newPartition(t)
	p.options.DeadLetterTopic = "dlq.t"
	p.append(plain(3)...)
	p.expect(1, 10, Range{0, 2, 1})
	p.use().AcknowledgeWith(1, Ack{0, 0, Reject}, Note{Reason: "why"})
	p.use().AcknowledgeWith(1, Ack{1, 1, Unsent}, Note{Delay: time.Hour})
	if bytes.Contains(p.commit(), []byte("why")) {
		t.Errorf("the rows are %q", p.rows)
	}
	if got := p.use().Dead(10); !slices.Equal(got, []Dead{{Range{0, 0, 1}, Rejected, "why"}}) {
		t.Errorf("dead: %v", got)
	}
	p.failOver()
	p.expect(2, 10)
	if got := p.use().Dead(10); !slices.Equal(got, []Dead{{Range{0, 0, 1}, Rejected, ""}}) {
		t.Errorf("dead: %v", got)
	}
	// A restore ends the locks.
	if err := Repair(testID, p.scan, meta.Start{Epoch: 1}, p.end, p.write); err != nil {
		t.Fatal(err)
	}
	p.failOver()
	p.expect(2, 10, Range{2, 2, 1})
}

func TestRedrivenRecordsWaitForAnInheritedLock(t *testing.T) {
	for _, redriven := range []record.Offset{1, 2, 3} {
		p := newPartition(t)
		p.options.KeyOrder = true
		p.append(slices.Repeat([]record.Record{{Key: []byte("k"), Value: []byte("v")}}, 5)...)
		for offset := range redriven {
			p.expect(1, 10, Range{offset, offset, 1})
			p.acknowledge(1, offset, offset, Reject)
		}
		p.expect(1, 10, Range{redriven, redriven, 1})
		for offset := range redriven {
			if got, err := p.use().Revive(p, offset); got != Revived {
				t.Fatalf("revive %d: %v, %v", offset, got, err)
			}
		}
		p.commit()
		p.failOver()
		p.expect(2, 10)
		p.acknowledge(1, redriven, redriven, Accept)
		p.expect(2, 10, Range{0, 0, 1})
	}
}

func TestReturnedRecordKeepsItsAge(t *testing.T) {
	p := newPartition(t)
	p.append(plain(1)...)
	p.expect(1, 10, Range{0, 0, 1})
	p.use().AcknowledgeWith(1, Ack{0, 0, Unsent}, Note{Delay: time.Minute})
	if due, first := p.use().Overdue(); due != 0 || first != 0 {
		t.Errorf("the age counts from time %d or offset %d", due, first)
	}
}

func TestOrderlyCloseUsesTheOnlyAttempt(t *testing.T) {
	p := newPartition(t)
	p.options.DeliveryLimit = 1
	p.append(plain(1)...)
	p.expect(1, 10, Range{0, 0, 1})
	p.use().Leave(1, false)
	p.expect(1, 10)
}
