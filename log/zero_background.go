package log

import (
	"errors"
	"fmt"
	"syscall"
)

// blockBytes is the usual block size of file systems. Direct writes of whole blocks can run beside other writes to the same file.
const blockBytes = 4 << 10

// A zeroing is a write of zeros that runs while groups are written before it. It begins at the file's writtenTo.
type zeroing struct {
	bytes int64
	done  chan struct{}
	err   error // set before done is closed
}

func (z *zeroing) isDone() bool {
	select {
	case <-z.done:
		return true
	default:
		return false
	}
}

// startZeroing extends the zeros in the background when a group that ended at end has left few of them. It does not sync: the
// kernel reports a failure only to one sync, which has to be the writer's.
func (w *writer) startZeroing(end, groupBytes int64) {
	file := w.file
	from := file.writtenTo
	if file.zeroing != nil || !file.direct || from-end > 2*max(zeroAheadBytes, zeroAheadFactor*groupBytes) {
		return
	}
	bytes := w.zerosAfter(from, groupBytes, zeroingBytes)
	if bytes == 0 {
		return
	}
	if w.zeros == nil {
		w.zeros = newAlignedBuffer(zeroingBytes)
	}
	zeros := w.zeros[:bytes]
	z := &zeroing{bytes: bytes, done: make(chan struct{})}
	file.zeroing = z
	go func() { // ends when the disk responds
		defer close(z.done)
		z.err = file.WriteVector([][]byte{zeros}, from)
	}()
}

// finishZeroing takes the result of the zeroing. It waits for it if a write up to end could meet the zeros, which would destroy records.
func (w *writer) finishZeroing(end int64) error {
	file := w.file
	z := file.zeroing
	if z == nil || end <= file.writtenTo && !z.isDone() {
		return nil
	}
	w.watchdog.Start("a write to the log", z.bytes)
	<-z.done
	w.watchdog.End()
	file.zeroing, file.unsynced = nil, true
	switch err := z.err; {
	case err == nil:
		file.writtenTo += z.bytes
		w.stats.zeroed.Add(z.bytes)
	case !isFull(err) && !errors.Is(err, syscall.EINVAL): // those two are handled when records meet them
		return fmt.Errorf("write %d zeros at %d of the active segment: %w", z.bytes, file.writtenTo, err)
	}
	return nil
}
