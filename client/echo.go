package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/stela-db/stela/internal/echo"
)

// Readers connects the open Readers of some clients with the appends of those clients; see Config.Readers. The zero
// value is ready to use.
type Readers struct {
	mu   sync.Mutex // guards open
	open []*echoes  // oldest first
}

func (r *Readers) add(e *echoes) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open = append(r.open, e)
}

func (r *Readers) remove(e *echoes) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open = slices.DeleteFunc(r.open, func(other *echoes) bool { return other == e })
}

// find returns the oldest reader of a partition, or nil. Other readers fetch as usual.
func (r *Readers) find(topic string, partition int32) *echoes {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.open {
		if e.positions[readPartition{topic, partition}] != nil {
			return e
		}
	}
	return nil
}

// echoes merges the records that a Reader fetches with those that appends pass to it; see package echo. The
// result has each record once, in the order of its partition.
type echoes struct {
	id echo.Reader
	// positions has a fixed set of keys. Only the goroutine that polls uses the values.
	positions map[readPartition]*readPosition

	mu        sync.Mutex         // guards the fields below
	pending   []Record           // committed, but not returned yet; the responses may have come in any order
	interrupt context.CancelFunc // ends the latest wait for a fetch; nil before the first
	headers   headerReader
}

type readPartition struct {
	topic  string
	number int32
}

// A readPosition is how far a Reader has come in one partition.
type readPosition struct {
	next int64 // follows the last record that was returned
	// unfetched has the times of the records right before next that were echoes, and that no fetch has repeated yet.
	unfetched []int64
	epoch     int32 // of those records
}

// add takes a batch that the leader has stored at an offset. It copies the batch.
func (e *echoes) add(a *pendingAppend, offset int64, epoch int32) {
	batch := bytes.Clone(a.batch)
	binary.BigEndian.PutUint64(batch, uint64(offset))
	binary.BigEndian.PutUint32(batch[batchEpochAt:], uint32(epoch))
	stored := fetched{span: span{topic: a.topic, partition: a.partition, next: offset, end: math.MaxInt64}, plain: batch}
	e.mu.Lock()
	defer e.mu.Unlock()
	_ = stored.each(&e.headers, func(r *Record) error { // This client has encoded the batch.
		e.pending = append(e.pending, *r)
		return nil
	})
	if e.interrupt != nil {
		e.interrupt()
	}
}

// await reports whether no echo can be returned yet. The next one that arrives calls interrupt.
func (e *echoes) await(interrupt context.CancelFunc) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.interrupt = interrupt
	return !slices.ContainsFunc(e.pending, func(r Record) bool { return e.positionOf(&r).isFollowedBy(&r) })
}

func (e *echoes) positionOf(r *Record) *readPosition {
	return e.positions[readPartition{r.Topic, r.Partition}]
}

// isFollowedBy reports whether an echo is the next record. After a change of leader, a fetch first has to confirm the earlier echoes.
func (p *readPosition) isFollowedBy(r *Record) bool {
	return r.Offset == p.next && (len(p.unfetched) == 0 || r.LeaderEpoch == p.epoch)
}

// withoutRepeats removes the fetched records that were returned as echoes. It fails if the log has other records in
// their place. A new epoch alone does not show that, since a leader that rewrites a batch gives it its own.
func (e *echoes) withoutRepeats(records []Record) ([]Record, error) {
	kept := records[:0]
	for i := range records {
		r := &records[i]
		p := e.positionOf(r)
		if p == nil {
			kept = append(kept, *r)
			continue
		}
		behind := int(p.next - r.Offset)
		if behind <= 0 || behind > len(p.unfetched) {
			kept, p.next, p.unfetched = append(kept, *r), r.Offset+1, nil
			continue
		}
		at := len(p.unfetched) - behind
		if r.LeaderEpoch != p.epoch && r.Time.UnixMilli() != p.unfetched[at] {
			return nil, markedError{fmt.Errorf("fetch %s partition %d: %w: offset %d has another record now", r.Topic, r.Partition, ErrLostHistory, r.Offset), ErrOutOfRange}
		}
		p.unfetched = p.unfetched[at+1:]
	}
	return kept, nil
}

// appendNext appends the echoes that follow what was returned, until there are limit records (0: no limit).
func (e *echoes) appendNext(records []Record, limit int) []Record {
	e.mu.Lock()
	defer e.mu.Unlock()
	slices.SortFunc(e.pending, func(a, b Record) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	e.pending = slices.DeleteFunc(e.pending, func(r Record) bool {
		p := e.positionOf(&r)
		if p.isFollowedBy(&r) && (limit <= 0 || len(records) < limit) {
			records = append(records, r)
			p.next, p.epoch, p.unfetched = p.next+1, r.LeaderEpoch, append(p.unfetched, r.Time.UnixMilli())
		}
		return r.Offset < p.next
	})
	return records
}
