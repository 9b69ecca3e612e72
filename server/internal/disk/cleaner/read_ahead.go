package cleaner

import (
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// A partition's runs are scattered over the log, and each takes several reads that bypass the page
// cache. One run at a time would leave the disk idle, so compaction keeps a window of reads going.
const (
	readAheadRuns  = 8
	readAheadBytes = 8 << 20 // one run may exceed it
)

// A pendingRead is a run in the window. The other fields are set once done is closed.
type pendingRead struct {
	run     index.Run
	done    chan struct{}
	stored  []byte
	release func()
	err     error
}

// finish waits for the read, calls visit if it succeeded, and releases the batches.
func (r *pendingRead) finish(visit func(*index.Run, []byte) (bool, error)) (bool, error) {
	if <-r.done; r.err != nil {
		return false, r.err
	}
	if r.release != nil {
		defer r.release()
	}
	return visit(&r.run, r.stored)
}

// readRuns is EachRun with the batches of each run, or nil for a run that is not needed.
func (w *writer) readRuns(
	partition record.Partition, from, to record.Offset, isNeeded func(*index.Run) bool, visit func(*index.Run, []byte) (bool, error),
) error {
	var window []*pendingRead
	defer func() {
		for _, r := range window {
			_, _ = r.finish(func(*index.Run, []byte) (bool, error) { return false, nil }) // the result is no longer needed
		}
	}()
	bytes, more := 0, true
	shrink := func(runs int) (err error) {
		for more && err == nil && (len(window) > runs || bytes >= readAheadBytes) {
			r := window[0]
			window, bytes = window[1:], bytes-int(r.run.Bytes)
			more, err = r.finish(visit)
		}
		return err
	}
	err := EachRun(w.config.Index, partition, from, to, func(run *index.Run) (bool, error) {
		r, err := w.startRead(run, isNeeded(run))
		if err != nil {
			return false, err
		}
		window, bytes = append(window, r), bytes+int(run.Bytes)
		err = shrink(readAheadRuns - 1)
		return more, err
	})
	if err != nil {
		return err
	}
	return shrink(0)
}

// startRead begins to read a run, if it is needed.
func (w *writer) startRead(run *index.Run, needed bool) (*pendingRead, error) {
	r := &pendingRead{run: *run, done: make(chan struct{})}
	if !needed {
		close(r.done)
		return r, nil
	}
	if err := w.countRead(run); err != nil {
		return nil, err
	}
	go func() { // ends before finish returns
		defer close(r.done)
		r.stored, r.release, r.err = w.ReadRun(&r.run)
	}()
	return r, nil
}

// countRead counts a run that is about to be read, and waits until the rate limit allows that.
func (w *writer) countRead(run *index.Run) error {
	if err := w.throttle(int(run.Bytes)); err != nil {
		return err
	}
	w.read.Add(int64(run.Bytes))
	return nil
}
