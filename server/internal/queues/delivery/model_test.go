package delivery

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stela-db/stela/log/record"
)

// A modelRecord is what the simplest possible queue would know of one offset.
type modelRecord struct {
	key      string
	due      int64
	failures int32
	excuses  int32
	holder   Holder
	lockEnd  int64
	dead     bool
	settled  bool
	absent   bool // compacted or aborted

	suspect, exposed, inherited bool
}

// A model runs a partition beside a list of all its records.
type model struct {
	*partition

	random  *rand.Rand
	records []modelRecord
}

// TestAgainstModel does random things to a queue. It must always deliver exactly the records that the
// model finds ready, also after the state was loaded from its rows.
func TestAgainstModel(t *testing.T) {
	for seed := range uint64(64) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &model{partition: newPartition(t), random: rand.New(rand.NewPCG(seed, 0))}
			m.options.KeyOrder, m.options.Delays, m.options.Backoff = seed&1 != 0, seed&2 != 0, time.Duration(seed&4)*50*time.Millisecond
			if seed&8 != 0 {
				m.options.DeadLetterTopic = "dlq.t"
			}
			steps := []func(){m.produce, m.receive, m.receive, m.answer, m.answer, m.answer, m.wait, m.bury, m.revive, m.elect}
			for range 400 {
				steps[m.random.IntN(len(steps))]()
				m.commit()
			}
		})
	}
}

func (m *model) produce() {
	batch, aborted := plain(1+m.random.IntN(6)), m.random.IntN(10) == 0
	for i := range batch {
		r := modelRecord{absent: aborted}
		if key := m.random.IntN(5); key > 0 {
			r.key, batch[i].Key = fmt.Sprint(key), fmt.Append(nil, key)
		}
		if due := m.now.Date + m.random.Int64N(2000); m.random.IntN(4) == 0 {
			if batch[i].Headers = []record.Header{{Key: []byte(DeliverAtHeader), Value: strconv.AppendInt(nil, due, 10)}}; m.options.Delays {
				r.due = due
			}
		}
		if m.random.IntN(10) == 0 {
			r.absent, batch[i].Value = true, nil
		}
		r.settled = r.absent
		m.records = append(m.records, r)
	}
	m.aborted[m.end] = aborted
	m.append(batch...)
}

func (m *model) receive() {
	var want, got []Range
	waiting, holder := map[string]bool{}, Holder(1+m.random.IntN(3))
	for offset := range m.records {
		r := &m.records[offset]
		if r.settled {
			continue
		}
		if r.holder == 0 && !r.dead && r.due <= m.now.Date && !waiting[r.key] {
			want = append(want, Range{record.Offset(offset), record.Offset(offset), r.failures + r.excuses + 1})
			r.exposed, r.inherited = !r.suspect, false
			r.holder, r.lockEnd = holder, m.now.Uptime+m.options.LockDuration.Milliseconds()
		}
		waiting[r.key] = m.options.KeyOrder && r.key != ""
	}
	for ranges := []Range{{}}; len(ranges) > 0; {
		ranges = m.acquire(holder, 1+m.random.IntN(8))
		for _, r := range ranges {
			for offset := r.First; offset <= r.Last; offset++ {
				got = append(got, Range{offset, offset, r.Deliveries})
			}
		}
	}
	if !slices.Equal(got, want) {
		m.t.Fatalf("got %v, want %v", got, want)
	}
}

func (m *model) answer() {
	if m.end == 0 {
		return
	}
	first := max(0, m.end-1-record.Offset(m.random.IntN(30)))
	ack := Ack{first, min(m.end-1, first+record.Offset(m.random.IntN(12))), Accept + Outcome(m.random.IntN(5))}
	holder, stale := Holder(1+m.random.IntN(3)), false
	for offset := ack.First; offset <= ack.Last; offset++ {
		if r := &m.records[offset]; r.holder == holder {
			m.apply(r, ack.Outcome)
		} else {
			stale = true
		}
	}
	if err := m.use().Acknowledge(holder, ack); errors.Is(err, ErrNotHeld) != stale {
		m.t.Fatalf("%+v: %v", ack, err)
	}
}

func (m *model) apply(r *modelRecord, outcome Outcome) {
	if outcome == Renew {
		r.exposed, r.inherited = r.exposed || r.excuses == 0, false
		r.lockEnd = m.now.Uptime + m.options.LockDuration.Milliseconds()
		return
	}
	if r.holder, r.settled = 0, outcome == Accept; outcome == Accept || outcome == Unsent {
		return
	}
	r.suspect = false
	if r.failures++; outcome == Reject || int(r.failures) == m.options.DeliveryLimit {
		r.dead = m.options.DeadLetterTopic != ""
		r.settled = !r.dead
	} else if m.options.Backoff > 0 {
		r.due = m.now.Date + m.options.Backoff.Milliseconds()<<(r.failures-1) + 1
	}
}

func (m *model) wait() {
	m.pass(time.Duration(m.random.IntN(600)) * time.Millisecond)
	for i := range m.records {
		if r := &m.records[i]; r.holder != 0 && r.lockEnd <= m.now.Uptime {
			m.loseLock(r)
		}
	}
	m.use()
}

func (m *model) loseLock(r *modelRecord) {
	switch {
	case r.inherited:
		r.holder = 0
	case r.exposed && int(r.failures) == m.options.DeliveryLimit-1:
		r.holder, r.suspect, r.excuses = 0, true, r.excuses+1
	default:
		m.apply(r, Release)
		r.suspect = true
	}
}

func (m *model) bury() {
	for _, d := range m.use().Dead(1000) {
		for offset := d.First; offset <= d.Last; offset++ {
			r := &m.records[offset]
			if !r.dead || r.failures+r.excuses != d.Deliveries {
				m.t.Fatalf("%+v is dead, but offset %d is %+v", d, offset, *r)
			}
			r.dead, r.settled = false, true
		}
		m.state.Bury(d.First, d.Last)
	}
	if i := slices.IndexFunc(m.records, func(r modelRecord) bool { return r.dead }); i >= 0 {
		m.t.Fatalf("offset %d gets no dead letter", i)
	}
}

// revive takes a record without a key, since a revived record has lost its place in the order of its key.
func (m *model) revive() {
	offset := slices.IndexFunc(m.records, func(r modelRecord) bool { return r.settled && r.failures > 0 && r.key == "" })
	if offset < 0 {
		return
	}
	if revival, err := m.use().Revive(m, record.Offset(offset)); revival != Revived || err != nil {
		m.t.Fatalf("revive %d: %v, %v", offset, revival, err)
	}
	m.records[offset] = modelRecord{}
}

func (m *model) elect() {
	m.pass(storeLocksAfter * time.Millisecond)
	m.wait()
	m.commit()
	m.failOver()
	for i := range m.records {
		r := &m.records[i]
		r.inherited, r.exposed = true, false
	}
}
