package delivery

import (
	"iter"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// A partition is a Log with one queue, its rows and a clock.
type partition struct {
	t       testing.TB
	batches []record.Batch
	aborted map[record.Offset]bool // by the first offset of the batch
	start   record.Offset
	end     record.Offset
	rows    map[string][]byte
	now     Now
	options meta.GroupOptions
	state   *State
}

var testID = ID{Partition: 7, Group: "q"}

func newPartition(t testing.TB) *partition {
	p := &partition{t: t, aborted: map[record.Offset]bool{}, rows: map[string][]byte{}, now: Now{Date: 2e12, Uptime: 1}}
	p.options = meta.GroupOptions{LockDuration: time.Second, MaxLocks: 2000, DeliveryLimit: 3, MaxBackoff: time.Second, Renew: true}
	p.failOver()
	return p
}

// append stores a batch. Records with a nil value are left out, as if compaction had removed them.
func (p *partition) append(records ...record.Record) {
	builder := record.NewBuilder()
	for i := range records {
		if r := &records[i]; r.Value != nil {
			builder.AddAt(int32(i), 1, r.Key, r.Value, r.Headers)
		}
	}
	if builder.Count() > 0 {
		built, err := builder.AppendBatch(nil, nil)
		if err != nil {
			p.t.Fatal(err)
		}
		record.Batch(built).Stamp(p.end, 1)
		p.batches = append(p.batches, built)
	}
	p.end += record.Offset(len(records))
}

func plain(count int) []record.Record {
	return slices.Repeat([]record.Record{{Value: []byte("v")}}, count)
}

func (p *partition) Read(offset record.Offset) (Stored, error) {
	i, _ := slices.BinarySearchFunc(p.batches, offset, func(b record.Batch, offset record.Offset) int { return int(b.LastOffset() - offset) })
	if i == len(p.batches) {
		return Stored{First: max(offset, p.end)}, nil
	}
	b := p.batches[i]
	return Stored{First: max(offset, b.BaseOffset()), Batch: b, Aborted: p.aborted[b.BaseOffset()]}, nil
}

func (*partition) Keep() {}

func (p *partition) RemovedBefore() record.Offset { return p.end }

func (*partition) Records(batch record.Batch) iter.Seq2[record.Record, error] {
	return (*record.Codecs)(nil).Records(batch, 1<<30)
}

func (p *partition) scan(prefix []byte) (iter.Seq2[[]byte, []byte], func() error) {
	return func(yield func(key, value []byte) bool) {
		for _, key := range slices.Sorted(maps.Keys(p.rows)) {
			if strings.HasPrefix(key, string(prefix)) && !yield([]byte(key), p.rows[key]) {
				return
			}
		}
	}, func() error { return nil }
}

func (p *partition) write(key, value []byte) {
	if p.rows[string(key)] = slices.Clone(value); value == nil {
		delete(p.rows, string(key))
	}
}

// commit applies what has changed, and returns the body of the command.
func (p *partition) commit() []byte {
	command := p.state.Flush()
	if command == nil {
		return nil
	}
	body := command[len(record.AppendCommand(nil, 0, nil)):]
	if _, _, err := Apply(body, p.write); err != nil {
		p.t.Fatal(err)
	}
	return body
}

// failOver replaces the state by the one that a new leader would load.
func (p *partition) failOver() {
	var err error
	if p.state, err = Load(testID, p.scan); err != nil {
		p.t.Fatal(err)
	}
	if p.state.Epoch() == 0 {
		p.state.Reset(meta.Start{Epoch: 1})
	}
}

// use returns the state after bringing it up to date.
func (p *partition) use() *State {
	p.state.Advance(p.now, new(p.options), p.start)
	return p.state
}

func (p *partition) pass(d time.Duration) {
	p.now.Date, p.now.Uptime = p.now.Date+d.Milliseconds(), p.now.Uptime+d.Milliseconds()
}

func (p *partition) acquire(holder Holder, records int) []Range {
	d, err := p.use().Acquire(p, &Request{Holder: holder, MaxRecords: records, MaxBytes: 1 << 30})
	if err != nil {
		p.t.Fatal(err)
	}
	return d.Ranges
}

// expect acquires records, and compares their ranges.
func (p *partition) expect(holder Holder, records int, want ...Range) {
	p.t.Helper()
	if got := p.acquire(holder, records); !slices.Equal(got, want) {
		p.t.Fatalf("got %v, want %v", got, want)
	}
}

func (p *partition) acknowledge(holder Holder, first, last record.Offset, outcome Outcome) {
	p.t.Helper()
	if err := p.use().Acknowledge(holder, Ack{first, last, outcome}); err != nil {
		p.t.Fatal(err)
	}
}
