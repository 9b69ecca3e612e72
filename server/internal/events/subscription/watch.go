package subscription

import (
	"context"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/patience"
)

// recordsPerWakeUp is about how many keys can be examined in the time that one needless wake-up takes.
const recordsPerWakeUp = 100

// An interest names the streams that a subscription follows: the one with a key, or all with a prefix.
type interest struct {
	key      string
	isPrefix bool
}

// A signal has room for one value, which says that there may be events that the last read has not seen.
type signal chan struct{}

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

func (s signal) clear() {
	select {
	case <-s:
	default:
	}
}

// await reports whether the signal is raised within a duration.
func (s signal) await(ctx context.Context, d time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	select {
	case <-s:
		return true
	case <-ctx.Done():
		return false
	}
}

type watchedPartition struct {
	topic     record.TopicID
	partition int32
}

// A watch reads the keys of a partition's new records once for all subscriptions that follow only some of its streams,
// and wakes those whose streams have grown.
type watch struct {
	stop    context.CancelFunc
	running sync.WaitGroup

	mu       sync.Mutex // guards all below
	signals  map[interest]map[signal]struct{}
	prefixes map[int]int // how many subscriptions have a prefix of each length
	count    int         // of the subscriptions
}

// watches has the watch of each partition that has such subscriptions.
type watches struct {
	mu          sync.Mutex // guards byPartition, and comes before the mu of a watch
	byPartition map[watchedPartition]*watch
}

// join raises a signal for each event of interest that is applied from now on, until leave is called.
func (all *watches) join(topic Topic, partition int32, wanted interest, to signal) (leave func()) {
	all.mu.Lock()
	defer all.mu.Unlock()
	id := watchedPartition{topic.ID(), partition}
	w := all.byPartition[id]
	if w == nil {
		ctx, stop := context.WithCancel(context.Background())
		w = &watch{stop: stop, signals: map[interest]map[signal]struct{}{}, prefixes: map[int]int{}}
		all.byPartition[id] = w
		_, end, _ := topic.Offsets(partition) // After an error the watch starts too early, which only costs a wake-up.
		w.running.Go(func() { w.run(ctx, topic, partition, end) })
	}
	w.add(wanted, to)
	return func() {
		all.mu.Lock()
		isLast := w.remove(wanted, to) == 0
		if isLast {
			delete(all.byPartition, id)
		}
		all.mu.Unlock()
		if isLast { // A node closes its index when its subscriptions have ended, so the watch must not read any longer.
			w.stop()
			w.running.Wait()
		}
	}
}

func (w *watch) add(wanted interest, to signal) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.signals[wanted] == nil {
		w.signals[wanted] = map[signal]struct{}{}
	}
	w.signals[wanted][to] = struct{}{}
	if w.count++; wanted.isPrefix {
		w.prefixes[len(wanted.key)]++
	}
}

// remove returns how many subscriptions remain.
func (w *watch) remove(wanted interest, to signal) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	if delete(w.signals[wanted], to); len(w.signals[wanted]) == 0 {
		delete(w.signals, wanted)
	}
	if length := len(wanted.key); wanted.isPrefix {
		if w.prefixes[length]--; w.prefixes[length] == 0 {
			delete(w.prefixes, length)
		}
	}
	w.count--
	return w.count
}

// run examines the records from an offset on. Whenever it cannot, or the subscriptions are cheaper to wake than the
// records to read, it wakes them all. They then meet any error in their own reads.
func (w *watch) run(ctx context.Context, topic Topic, partition int32, from record.Offset) {
	for ctx.Err() == nil {
		topic.Await(ctx, []End{{partition, from}})
		_, end, err := topic.Offsets(partition)
		if err != nil {
			w.wakeAll()
			_ = sleep.For(ctx, restAfterMiss) // The loop checks the context.
			continue
		}
		count, hasWoken := w.subscriptions(), false
		wake := func(e *Event) bool {
			hasWoken = w.wake(string(e.Key)) || hasWoken
			return true
		}
		if end < from || end-from > record.Offset(count*recordsPerWakeUp) || topic.Scan(patience.None(ctx), partition, from, end, wake) != nil {
			w.wakeAll()
		}
		if from = end; !hasWoken { // The watch then costs no more than its subscriptions would on their own.
			_ = sleep.For(ctx, restAfterMiss/time.Duration(max(count, 1))) // The loop checks the context.
		}
	}
}

func (w *watch) subscriptions() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.count
}

// wake wakes the subscriptions that follow a stream, and reports whether there are any.
func (w *watch) wake(key string) (found bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	raise := func(wanted interest) {
		for to := range w.signals[wanted] {
			to.raise()
			found = true
		}
	}
	raise(interest{key: key})
	for length := range w.prefixes {
		raise(interest{key: key[:min(length, len(key))], isPrefix: true})
	}
	return found
}

func (w *watch) wakeAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, signals := range w.signals {
		for to := range signals {
			to.raise()
		}
	}
}
