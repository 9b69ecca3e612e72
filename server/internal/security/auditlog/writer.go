package auditlog

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/security/access"
)

const (
	// maxQueuedBytes bounds the records of each partition that wait to be written.
	maxQueuedBytes = 4 << 20
	// recordOverhead is about what a queued record needs beside its key and value.
	recordOverhead = 128
	// maxBatchBytes is about how much is written at once.
	maxBatchBytes = 256 << 10
	// writeTimeout bounds an attempt to write. Within it the broker finds new leaders by itself.
	writeTimeout = 10 * time.Second
	// retryBackoff is the pause after an attempt that failed.
	retryBackoff = time.Second
)

// A writer writes records to one partition, in their order.
type writer struct {
	config    *Config
	partition int32
	memory    *budget.Budget
	shares    shares
	overflow  *writer     // for the records beyond a share; nil in an overflow
	failing   atomic.Bool // the last attempt has failed

	mu     sync.Mutex // guards queue
	queue  []queued
	wakeup chan struct{} // has room for one
}

type queued struct {
	at         time.Time
	key, value []byte
	written    chan struct{} // closed when it is; may be nil
}

func (q *queued) bytes() int64 { return int64(len(q.key) + len(q.value) + recordOverhead) }

func newWriter(config *Config, partition int32) *writer {
	return &writer{
		config: config, partition: partition, memory: budget.New(maxQueuedBytes), wakeup: make(chan struct{}, 1),
		shares: shares{refilled: map[string]time.Time{}},
	}
}

// add queues a record for which there is room, see memory.
func (w *writer) add(q queued) {
	w.mu.Lock()
	w.queue = append(w.queue, q)
	w.mu.Unlock()
	select {
	case w.wakeup <- struct{}{}:
	default:
	}
}

// next returns the records for the next batch, which stay queued.
func (w *writer) next() []queued {
	w.mu.Lock()
	defer w.mu.Unlock()
	bytes := 0
	for i := range w.queue {
		if bytes += len(w.queue[i].key) + len(w.queue[i].value); bytes > maxBatchBytes && i > 0 {
			return w.queue[:i:i]
		}
	}
	return slices.Clip(w.queue)
}

// run writes what is queued until ctx ends. Once closing is closed, it returns as soon as nothing is queued.
func (w *writer) run(ctx context.Context, closing <-chan struct{}) {
	for ctx.Err() == nil {
		batch := w.next()
		if len(batch) == 0 {
			select {
			case <-w.wakeup:
				continue
			case <-closing:
			}
			if len(w.next()) == 0 {
				return
			}
			continue
		}
		if err := w.write(ctx, batch); err != nil {
			if !w.failing.Swap(true) {
				w.config.Logger.Warn("audit: the topic cannot be written; its records wait", "topic", access.AuditTopic, "partition", w.partition, "error", err)
			}
			pause := time.NewTimer(retryBackoff)
			select {
			case <-pause.C:
			case <-ctx.Done():
				pause.Stop()
			}
			continue
		}
		if w.failing.Swap(false) {
			w.config.Logger.Info("audit: the topic is written again", "topic", access.AuditTopic, "partition", w.partition)
		}
		w.remove(batch)
	}
}

func (w *writer) write(ctx context.Context, batch []queued) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	builder := record.NewBuilder()
	for i := range batch {
		builder.Add(batch[i].at.UnixMilli(), batch[i].key, batch[i].value, nil)
	}
	return w.config.Topic.AppendInternal(ctx, access.AuditTopic, w.partition, builder)
}

// remove takes the first records, which are written, out of the queue.
func (w *writer) remove(batch []queued) {
	var bytes int64
	for i := range batch {
		bytes += batch[i].bytes()
		if batch[i].written != nil {
			close(batch[i].written)
		}
	}
	w.mu.Lock()
	clear(w.queue[:len(batch)])
	if w.queue = w.queue[len(batch):]; len(w.queue) == 0 {
		w.queue = nil
	}
	w.mu.Unlock()
	w.memory.Release(bytes)
}
