package delivery

import (
	"encoding/hex"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

func TestSlowRecordDoesNotStopThePartition(t *testing.T) {
	p := newPartition(t)
	p.options.MaxLocks = 10
	p.append(plain(1000)...)
	p.expect(1, 1, Range{0, 0, 1})
	for first := record.Offset(1); first < 1000; first += 9 {
		p.expect(2, 100, Range{first, first + 8, 1})
		p.acknowledge(2, first, first+8, Accept)
		p.commit()
	}
	if got := p.use().Status(p.end); got.Backlog != 1 || got.Oldest != 0 || len(p.rows) != 2 {
		t.Errorf("%+v with %d rows", got, len(p.rows))
	}
}

func TestBackoffDoublesUpToItsMaximum(t *testing.T) {
	p := newPartition(t)
	p.options.Backoff, p.options.MaxBackoff, p.options.DeliveryLimit = 100*time.Millisecond, 300*time.Millisecond, 10
	p.append(plain(1)...)
	for i, wait := range []int{100, 200, 300, 300} {
		p.expect(1, 1, Range{0, 0, int32(i + 1)})
		p.acknowledge(1, 0, 0, Release)
		p.commit()
		p.failOver()
		p.pass(time.Duration(wait) * time.Millisecond)
		p.expect(1, 1)
		p.pass(time.Millisecond)
	}
}

func TestLastAttemptAfterLostLocksIsMadeAlone(t *testing.T) {
	p := newPartition(t)
	p.append(plain(3)...)
	for attempt := range int32(2) {
		p.expect(1, 10, Range{0, 2, attempt + 1})
		p.use().ReleaseAll(1)
	}
	for offset := range record.Offset(3) {
		p.expect(1, 10, Range{offset, offset, 3})
	}
}

func TestCursorStopsAtThePendingLimit(t *testing.T) {
	p := newPartition(t)
	p.options.Delays = true
	later := record.Record{Value: []byte("v"), Headers: []record.Header{{Key: []byte(DeliverAtHeader), Value: []byte("2000000001000")}}}
	for range MaxPending / 1000 {
		p.append(slices.Repeat([]record.Record{later}, 1000)...)
	}
	p.append(plain(1)...)
	p.expect(1, 1)
	if pending := p.state.Pending(); pending != MaxPending {
		t.Errorf("%d records are pending", pending)
	}
	p.pass(time.Second)
	p.expect(1, 5, Range{0, 4, 1})
}

func TestRetentionSettlesAllButTheDead(t *testing.T) {
	p := newPartition(t)
	p.options.DeadLetterTopic = "dlq.t"
	p.append(plain(10)...)
	p.append(plain(10)...)
	p.expect(1, 3, Range{0, 2, 1})
	p.acknowledge(1, 1, 1, Reject)
	p.start = 15
	p.expect(2, 100, Range{15, 19, 1})
	if err := p.use().Acknowledge(1, Ack{0, 0, Accept}); !errors.Is(err, ErrNotHeld) {
		t.Errorf("accept an expired record: %v", err)
	}
	if got := p.state.Status(p.end); got.Expired != 14 || !slices.Equal(p.state.Dead(10), []Dead{{Range{1, 1, 1}, Rejected, ""}}) {
		t.Errorf("%+v, dead: %v", got, p.state.Dead(10))
	}
}

func TestDeletionLeavesNoRows(t *testing.T) {
	p := newPartition(t)
	p.append(plain(10)...)
	p.expect(1, 10, Range{0, 9, 1})
	p.acknowledge(1, 3, 4, Accept)
	p.commit()
	p.state.Reset(meta.Start{})
	if p.commit(); len(p.rows) != 0 {
		t.Errorf("rows %q", p.rows)
	}
}

// The bytes are in data folders, so they must never change.
const pinnedCommand = "000000070171010701010502020100010001090101e9c7a8ca9a3a00030400010001"

func TestCommandFormat(t *testing.T) {
	p := newPartition(t)
	p.options.DeadLetterTopic, p.options.Backoff = "dlq.t", time.Second
	p.append(plain(5)...)
	p.expect(1, 5, Range{0, 4, 1})
	p.acknowledge(1, 4, 4, Accept)
	p.commit()
	p.acknowledge(1, 0, 0, Accept)
	p.acknowledge(1, 1, 2, Release)
	p.acknowledge(1, 3, 3, Reject)
	if got := hex.EncodeToString(p.commit()); got != pinnedCommand {
		t.Errorf("the command is %s", got)
	}
}

// FuzzApply: any command is either refused, or leaves rows that are refused or can be used.
func FuzzApply(f *testing.F) {
	seed, _ := hex.DecodeString(pinnedCommand)
	f.Add(seed)
	f.Fuzz(func(t *testing.T, body []byte) {
		p := newPartition(t)
		p.append(plain(10)...)
		_, _, err := Apply(body, p.write)
		if err == nil {
			p.state, err = Load(testID, p.scan)
		}
		if err == nil {
			p.acquire(1, 10)
			p.commit()
			p.failOver()
		} else if !errors.Is(err, record.ErrCorrupt) {
			t.Fatal(err)
		}
	})
}

func TestCheckDelay(t *testing.T) {
	const stored, retention = 2e12, 60_000 // 2033-05-18T03:33:20Z
	for value, valid := range map[string]bool{
		"2000000059999": true, "2033-05-18T03:33:21Z": true, "2033-05-18T05:33:21.5+02:00": true, "1999999999999": true, "1960-01-01T00:00:00Z": true,
		"2000000060000": false, "9999-01-01T00:00:00Z": false, "2000000001": false, "30s": false, "": false, "2033-05-18 03:33:21": false,
	} {
		r := &record.Record{Headers: []record.Header{{Key: []byte(DeliverAtHeader), Value: []byte(value)}}}
		if err := CheckDelay(r, stored, stored, retention); (err == nil) != valid {
			t.Errorf("%q: %v", value, err)
		}
	}
}

// Compaction settles the head of a key's chain, which unblocks a redriven record with a lower offset.
func TestRangesAscend(t *testing.T) {
	keyed := func(key string) record.Record { return record.Record{Key: []byte(key), Value: []byte("v")} }
	p := newPartition(t)
	p.options.KeyOrder = true
	p.append(keyed("k"))
	p.expect(1, 10, Range{0, 0, 1})
	p.acknowledge(1, 0, 0, Reject)
	p.append(keyed("y"))
	p.append(keyed("k"))
	p.expect(1, 10, Range{1, 2, 1})
	p.acknowledge(1, 1, 2, Release)
	if revival, err := p.use().Revive(p, 0); revival != Revived || err != nil {
		t.Fatal(revival, err)
	}
	p.batches = p.batches[:2]
	p.expect(1, 10, Range{1, 1, 2})
	p.expect(1, 10, Range{0, 0, 1})
}

func TestTurningDelaysOffReleasesDelayedRecords(t *testing.T) {
	for _, failsOver := range []bool{false, true} {
		p := newPartition(t)
		p.options.Delays, p.options.Backoff = true, time.Second
		p.append(record.Record{Value: []byte("v"), Headers: []record.Header{{Key: []byte(DeliverAtHeader), Value: []byte("2000000001000")}}}, plain(1)[0])
		p.expect(1, 10, Range{1, 1, 1})
		p.acknowledge(1, 1, 1, Release)
		if p.commit(); failsOver {
			p.failOver()
		}
		p.options.Delays = false
		p.expect(1, 10, Range{0, 0, 1})
	}
}
