package client

import (
	"context"
	"errors"
	"net"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/history"
)

const (
	// maxUnbatchedAppends is the number of appends in flight up to which the next one is sent at once. Above it,
	// appends are queued and sent in one request: a request costs a node much more than an append in it.
	maxUnbatchedAppends = 8
	// maxLinger bounds how long a request waits for callers that just got a response to append again.
	maxLinger = 5 * time.Millisecond
)

// A nodeBatcher sends the appends to one node.
type nodeBatcher struct {
	appender *kafkaAppender
	kafka    *kgo.Client
	node     int32
	// readsAfterConflict says that a caller reads after a conflict before it appends again.
	readsAfterConflict bool

	mu           sync.Mutex // guards the rest
	queue        []*pendingAppend
	starting     bool          // start has not taken the queue yet
	inFlight     int           // appends
	lingerTarget int           // linger ends when the queue is this long; 0 while nothing lingers
	lingerDone   chan struct{} // signals that; capacity 1
}

// A pendingAppend is one append that is queued or in flight.
type pendingAppend struct {
	topic     string
	partition int32
	expected  Expected
	history   *history.ID // of expected; nil if it is not known
	batch     []byte
	key       kgo.Record        // only with the stream's key, for the partitioner
	result    chan appendResult // capacity 1
}

// An outcome is what is known about an append.
type outcome uint8

const (
	outcomeUnknown outcome = iota
	outcomeStored
	outcomeConflict
	outcomeNotStored // the append was not sent, or reached a node that does not lead
)

// isFinal reports whether the append needs no further attempt.
func (o outcome) isFinal() bool { return o == outcomeStored || o == outcomeConflict }

// An appendResult is the position of the stored events, or the actual version after a conflict.
type appendResult struct {
	outcome   outcome
	version   int64
	offset    int64
	duplicate bool
}

// appendOnNode queues an append for a node's next request and waits for the result or the end of ctx.
func (k *kafkaAppender) appendOnNode(ctx context.Context, node int32, a *pendingAppend) appendResult {
	k.mu.Lock()
	w := k.batchers[node]
	if w == nil && k.kafka != nil {
		w = &nodeBatcher{appender: k, kafka: k.kafka, node: node, readsAfterConflict: !k.client.config.WithoutUnseen, lingerDone: make(chan struct{}, 1)}
		k.batchers[node] = w
	}
	k.mu.Unlock()
	if w == nil { // closed
		return appendResult{outcome: outcomeNotStored}
	}
	w.enqueue(a)
	select {
	case p := <-a.result:
		return p
	case <-ctx.Done():
		return appendResult{outcome: w.cancel(a)}
	}
}

// cancel removes an append from the queue if it has not been sent.
func (b *nodeBatcher) cancel(a *pendingAppend) outcome {
	b.mu.Lock()
	defer b.mu.Unlock()
	if at := slices.Index(b.queue, a); at >= 0 {
		b.queue = slices.Delete(b.queue, at, at+1)
		return outcomeNotStored
	}
	return outcomeUnknown
}

func (b *nodeBatcher) enqueue(a *pendingAppend) {
	b.mu.Lock()
	b.queue = append(b.queue, a)
	if b.lingerTarget > 0 && len(b.queue) >= b.lingerTarget {
		b.lingerTarget = 0
		b.lingerDone <- struct{}{}
	}
	if !b.starting && b.inFlight < maxUnbatchedAppends {
		b.starting = true
		go b.start() // ends when the queue is empty
	}
	b.mu.Unlock()
}

// start sends the queued appends after the other runnable goroutines had their turn. That takes no
// time in an idle process, and in a busy one it puts a burst of appends into one request.
func (b *nodeBatcher) start() {
	runtime.Gosched()
	b.mu.Lock()
	b.starting = false
	appends := b.nextBatches()
	b.mu.Unlock()
	b.sendLoop(appends)
}

// nextBatches is nextBatch, and also starts further requests for what does not fit into one.
func (b *nodeBatcher) nextBatches() []*pendingAppend {
	appends := b.nextBatch()
	for more := b.nextBatch(); more != nil; more = b.nextBatch() {
		go b.sendLoop(more) // ends when the queue is empty
	}
	return appends
}

// sendLoop sends these appends, and then queued ones until the queue is empty.
func (b *nodeBatcher) sendLoop(appends []*pendingAppend) {
	request := new(appendRequest)
	for appends != nil {
		start := time.Now()
		results, reached := b.sendProduce(request, appends)
		elapsed := time.Since(start)
		shouldLinger := len(appends) > maxUnbatchedAppends && b.startLinger(results) // before callers get their results
		for i, a := range appends {
			a.result <- results[i]
			if !results[i].outcome.isFinal() {
				b.appender.invalidate(a.topic, !reached)
			}
		}
		if !reached {
			b.failQueued()
			request = new(appendRequest) // the Kafka client may still be using the other one
		}
		if shouldLinger {
			b.linger(min(elapsed/4, maxLinger))
		}
		b.mu.Lock()
		b.inFlight -= len(appends)
		clear(appends) // the queue shares the array and keeps it
		appends = b.nextBatches()
		b.mu.Unlock()
	}
}

// startLinger sets how many more appends linger should wait for: those of callers that can append again at once. It
// returns false if waiting is not worth it, because there are none or the next request is full.
func (b *nodeBatcher) startLinger(results []appendResult) bool {
	returning := 0
	for i := range results {
		if results[i].outcome == outcomeStored || results[i].outcome == outcomeConflict && !b.readsAfterConflict {
			returning++
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	bytes := 0
	for _, a := range b.queue {
		bytes += len(a.batch)
	}
	if returning == 0 || bytes >= maxKafkaAppendBytes {
		return false
	}
	b.lingerTarget = len(b.queue) + returning
	return true
}

// linger waits until callers that got a result have appended again, or until the timeout. Sending them in one request
// costs less than in two. Only one goroutine lingers, since nothing else is sent while many appends are in flight.
func (b *nodeBatcher) linger(timeout time.Duration) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-b.lingerDone:
		return
	case <-timer.C:
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.lingerTarget == 0 { // signalled in the meantime
		<-b.lingerDone
	}
	b.lingerTarget = 0
}

// failQueued ends all queued appends without sending them: HTTP may find another node before this one responds.
func (b *nodeBatcher) failQueued() {
	b.mu.Lock()
	waiting := b.queue
	b.queue = nil
	b.mu.Unlock()
	for _, a := range waiting {
		a.result <- appendResult{outcome: outcomeNotStored}
	}
}

// nextBatch returns the appends for the next request, nil if there are none or too many are in flight. The caller holds
// mu.
func (b *nodeBatcher) nextBatch() []*pendingAppend {
	if len(b.queue) == 0 || b.inFlight >= maxUnbatchedAppends {
		return nil
	}
	bytes, n := 0, 0
	for n < len(b.queue) && (n == 0 || bytes+len(b.queue[n].batch) <= maxKafkaAppendBytes) {
		bytes += len(b.queue[n].batch)
		n++
	}
	appends := b.queue[:n:n]
	b.queue = b.queue[n:]
	b.inFlight += n
	return appends
}

// sendProduce sends one Produce request, with a batch for each append, and returns the result of each.
func (b *nodeBatcher) sendProduce(request *appendRequest, appends []*pendingAppend) (results []appendResult, reached bool) {
	results = make([]appendResult, len(appends))
	ctx, cancel := context.WithTimeout(context.Background(), kafkaAppendTimeout)
	defer cancel()
	request.encode(appends)
	got, err := b.kafka.Broker(int(b.node)).Request(ctx, request)
	if err != nil {
		if failed, ok := errors.AsType[*net.OpError](err); ok && failed.Op == "dial" {
			for i := range results {
				results[i].outcome = outcomeNotStored
			}
		}
		return results, false
	}
	response, ok := got.(*appendResponse)
	if !ok {
		return results, true
	}
	for i := range response.results[:min(len(response.results), len(appends))] {
		if r := &response.results[i]; r.topic == appends[i].topic && r.partition == appends[i].partition {
			results[i] = r.appendResult
		}
	}
	return results, true
}
