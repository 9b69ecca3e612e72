package log

import (
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/log/segment"
)

// prepareRetry is the wait before another attempt when the disk is too full for a new segment.
const prepareRetry = time.Second

// A segmentPreparer creates the next segment file in advance, on its own goroutine, which stop ends.
type segmentPreparer struct {
	log  *Log
	done chan struct{}

	mu      sync.Mutex // guards the fields below
	changed *sync.Cond
	number  int64          // of the segment to prepare
	ready   *segmentOutput // the prepared segment, or nil
	failure error          // of the last attempt
	retry   *time.Timer
	closed  bool
}

func newSegmentPreparer(l *Log, number int64) *segmentPreparer {
	p := &segmentPreparer{log: l, done: make(chan struct{}), number: number}
	p.changed = sync.NewCond(&p.mu)
	go p.run() // until stop
	return p
}

func (p *segmentPreparer) run() {
	defer close(p.done)
	p.mu.Lock()
	defer p.mu.Unlock()
	defer func() {
		if p.ready != nil {
			_ = p.ready.Close() // it was synced when it was created
			p.ready = nil       // a writer whose disk hung may still call next
		}
	}()
	for {
		for !p.closed && p.isIdle() {
			p.changed.Wait()
		}
		if p.closed {
			return
		}
		p.prepare()
		p.changed.Broadcast()
	}
}

// isIdle reports whether there is nothing to do. The caller holds p.mu.
func (p *segmentPreparer) isIdle() bool {
	return p.ready != nil || p.retry != nil || p.failure != nil && !isFull(p.failure)
}

// prepare creates the segment file. The caller holds p.mu, which is released during disk operations.
func (p *segmentPreparer) prepare() {
	config, number := &p.log.config, p.number
	p.mu.Unlock()
	err := config.checkSegmentFits()
	size := config.SegmentBytes
	if config.NoReserve {
		size = 0
	}
	var file vfs.File
	if err == nil {
		file, err = segment.Prepare(config.FS, config.Dir, number, size) // fallocate rejects 0, which Prepare tolerates.
	}
	var ready *segmentOutput
	if err == nil {
		if ready, err = p.log.output(file); err != nil {
			err = errors.Join(err, file.Close())
		}
	}
	p.failUnlessFull(err)
	p.mu.Lock()
	p.setResult(ready, err)
}

// failUnlessFull ends the log after an error, except when the disk is full: then prepare can be retried. The
// caller must not hold p.mu.
func (p *segmentPreparer) failUnlessFull(err error) {
	if err != nil && !isFull(err) {
		p.log.fail(fmt.Errorf("prepare the next segment: %w", err))
	}
}

// isFull reports whether an error means only that the disk is full. After a failed sync the state of the disk is
// unknown, whatever the reason.
func isFull(err error) bool {
	return !errors.Is(err, fsync.ErrSync) && (errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT))
}

// setResult stores the result of an attempt. The caller holds p.mu.
func (p *segmentPreparer) setResult(ready *segmentOutput, err error) {
	if err != nil && p.failure == nil && isFull(err) {
		p.log.config.Logger.Error("cannot preallocate the next segment: writes will fail when the active one is full", "error", err)
	}
	p.ready, p.failure = ready, err
	if err != nil && !p.closed && isFull(err) {
		p.retry = time.AfterFunc(prepareRetry, p.retryNow)
	}
}

func (p *segmentPreparer) retryNow() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.retry = nil
	p.changed.Broadcast()
}

// next returns the prepared segment, waiting for it if necessary, and starts preparing the one after it. If the
// last attempt failed, it returns the error.
func (p *segmentPreparer) next() (*segmentOutput, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.ready == nil && p.failure == nil && !p.closed {
		p.changed.Wait()
	}
	switch {
	case p.ready == nil && p.failure != nil:
		return nil, p.failure
	case p.ready == nil:
		return nil, ErrClosed
	}
	file := p.ready
	p.ready = nil
	p.number++
	p.changed.Broadcast()
	return file, nil
}

// err returns why the next segment cannot be prepared, or nil.
func (p *segmentPreparer) err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failure
}

// stop ends the goroutine after its current disk operation. The next start uses the prepared file.
func (p *segmentPreparer) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	if p.retry != nil {
		p.retry.Stop()
	}
	p.changed.Broadcast()
}
