package progress

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
)

// A Tracker knows which inputs are in progress. They may finish in any order; a partition's checkpoint is the offset of
// its oldest unfinished input.
type Tracker struct {
	mu         sync.Mutex // guards all below
	partitions map[partitionKey]*openInputs
}

type partitionKey struct {
	topic     string
	partition int32
}

// openInputs are the inputs of one partition from the oldest unfinished one on.
type openInputs struct {
	next  int64 // offset after the newest started input
	queue []openInput
}

type openInput struct {
	offset int64
	time   time.Time
	done   bool
}

// NewTracker returns a tracker for the inputs from the given offsets on.
func NewTracker(from client.Offsets) *Tracker {
	t := &Tracker{partitions: map[partitionKey]*openInputs{}}
	for topic, offsets := range from {
		for partition, next := range offsets {
			t.partitions[partitionKey{topic, int32(partition)}] = &openInputs{next: next}
		}
	}
	return t
}

// Start registers an input. Inputs of a partition start in order.
func (t *Tracker) Start(topic string, partition int32, offset int64, at time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	key := partitionKey{topic, partition}
	p := t.partitions[key]
	if p == nil {
		p = &openInputs{}
		t.partitions[key] = p
	}
	p.queue = append(p.queue, openInput{offset: offset, time: at})
	p.next = offset + 1
}

// End marks an input as processed.
func (t *Tracker) End(topic string, partition int32, offset int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.partitions[partitionKey{topic, partition}]
	byOffset := func(in openInput, offset int64) int { return cmp.Compare(in.offset, offset) }
	if i, found := slices.BinarySearchFunc(p.queue, offset, byOffset); found {
		p.queue[i].done = true
	}
	for len(p.queue) > 0 && p.queue[0].done {
		p.queue = p.queue[1:]
	}
}

// Checkpoints returns the offsets below which all inputs are processed.
func (t *Tracker) Checkpoints() client.Offsets {
	t.mu.Lock()
	defer t.mu.Unlock()
	offsets := client.Offsets{}
	for key, p := range t.partitions {
		next := p.next
		if len(p.queue) > 0 {
			next = p.queue[0].offset
		}
		offsets.Set(key.topic, key.partition, next)
	}
	return offsets
}

// Oldest returns the time of the oldest unfinished input, zero if there is none.
func (t *Tracker) Oldest() time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	var oldest time.Time
	for _, p := range t.partitions {
		if len(p.queue) > 0 && (oldest.IsZero() || p.queue[0].time.Before(oldest)) {
			oldest = p.queue[0].time
		}
	}
	return oldest
}

// Pass moves one of the tracker's partitions past inputs that need no processing.
func (t *Tracker) Pass(topic string, partition int32, next int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.partitions[partitionKey{topic, partition}]
	p.next = max(p.next, next)
}
