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
	// queued is the offset after the inputs that all their streams have got, and queuedTime the time of the last one.
	queued     int64
	queuedTime time.Time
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
			t.partitions[partitionKey{topic, int32(partition)}] = &openInputs{next: next, queued: next}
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
	p.next, p.queued = max(p.next, next), max(p.queued, next)
}

// Queue notes that some started inputs have reached the queues of all their streams.
func (t *Tracker) Queue(records []client.Record) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for run := range PartitionRuns(records) {
		last := &run[len(run)-1]
		p := t.partitions[partitionKey{last.Topic, last.Partition}]
		p.queued, p.queuedTime = last.Offset+1, last.Time
	}
}

// Queued returns the offsets below which all inputs have reached their queues.
func (t *Tracker) Queued() client.Offsets {
	t.mu.Lock()
	defer t.mu.Unlock()
	offsets := client.Offsets{}
	for key, p := range t.partitions {
		offsets.Set(key.topic, key.partition, p.queued)
	}
	return offsets
}

// A Cursor is the place in a partition up to which the inputs have reached their queues.
type Cursor struct {
	Topic     string
	Partition int32
	Next      int64
	Time      time.Time // of the last input; zero before the first
}

// Slowest returns the cursor with the earliest time among those that are below some offsets, if there is one.
func (t *Tracker) Slowest(end client.Offsets) (slowest Cursor, found bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for topic, offsets := range end {
		for partition, offset := range offsets {
			c := Cursor{Topic: topic, Partition: int32(partition)}
			if p := t.partitions[partitionKey{topic, c.Partition}]; p != nil {
				c.Next, c.Time = p.queued, p.queuedTime
			}
			if c.Next < offset && (!found || c.Time.Before(slowest.Time)) {
				slowest, found = c, true
			}
		}
	}
	return slowest, found
}
