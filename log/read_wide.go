package log

import (
	"sync"
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/log/segment"
)

const (
	// wideWindowBytes is the unit in which LoadWidely loads the log.
	wideWindowBytes = 1 << 20
	// widePause is the time without wide reads after which the next one starts a new pass over the log. Loading
	// also stops for this long after a reader has missed a window.
	widePause = time.Minute
	// wideLoadTime is how long the disk may take for a window. Until then, a missing page may still be on its way.
	wideLoadTime = time.Second
)

// A CacheProbe is a file that can tell whether the page cache has the byte at an offset.
type CacheProbe interface {
	IsCached(offset int64) bool
}

// wideReads records what the current pass has loaded.
type wideReads struct {
	mu       sync.Mutex             // guards the fields below
	segments map[int64]*wideWindows // by number
	usedAt   time.Time
	missedAt time.Time // when a reader last found that the kernel had dropped a window
}

// wideWindows are the loaded windows of one segment.
type wideWindows struct {
	loaded   [segment.MaxBytes / wideWindowBytes]bool
	loadedAt time.Time // of the last one
}

// claim reports whether the caller should load the window at a position.
func (w *wideReads) claim(at record.Position) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.usedAt) > widePause {
		w.segments = map[int64]*wideWindows{}
	}
	w.usedAt = time.Now()
	number, offset := segment.SplitPosition(at)
	if w.segments[number] == nil {
		w.segments[number] = new(wideWindows)
	}
	windows := w.segments[number]
	if windows.loaded[offset/wideWindowBytes] || time.Since(w.missedAt) < widePause {
		return false
	}
	windows.loaded[offset/wideWindowBytes], windows.loadedAt = true, w.usedAt
	return true
}

// has reports whether the window at a position was requested in this pass, at least some time ago.
func (w *wideReads) has(at record.Position, age time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	number, offset := segment.SplitPosition(at)
	windows := w.segments[number]
	return windows != nil && windows.loaded[offset/wideWindowBytes] && time.Since(windows.loadedAt) >= age && time.Since(w.usedAt) <= widePause
}

func (w *wideReads) noteMiss() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.missedAt = time.Now()
}

// removeSegment forgets a segment whose file was removed or replaced.
func (w *wideReads) removeSegment(number int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.segments, number)
}

// LoadWidely makes the kernel load all of the log between two positions and a little beyond, for several
// readers that each want a part of it. It requests up to about budget bytes that it has not requested before, and
// returns the rest of the budget. wanted is a position that some reader has yet to read; if the kernel has
// dropped that again, loading pauses. See "Wide reads" in DESIGN.md.
func (l *Log) LoadWidely(from, to, wanted record.Position, budget int64) int64 {
	if l.wideReads.has(wanted, wideLoadTime) && !l.isCached(wanted) {
		l.wideReads.noteMiss()
	}
	end := l.tail.startPosition()
	for ahead := int64(ReadAheadBytes); ahead > 0 && budget > 0; {
		start, bound := l.writer.nextReadable(from)
		if start == 0 || start >= end {
			break
		}
		start -= start % wideWindowBytes
		if from = min(start+wideWindowBytes, bound); from > to {
			ahead -= int64(from - start)
		}
		if l.wideReads.claim(start) {
			l.announce(SegmentOf(start), []logRange{{start: start, end: from}})
			budget -= int64(from - start)
		}
	}
	return budget
}

// isLoadedWidely reports whether a wide read has brought a position into the page cache, and it is still there.
func (l *Log) isLoadedWidely(at record.Position) bool {
	return l.wideReads.has(at, 0) && l.isCached(at)
}

// isCached returns false if the page cache is known to lack a position.
func (l *Log) isCached(at record.Position) bool {
	number, offset := segment.SplitPosition(at)
	h, err := l.readers.acquire(number)
	if err != nil {
		return true
	}
	defer l.readers.release(h)
	file := h.file
	if fs, ok := l.config.FS.(VectorFS); ok {
		file = fs.Vector(file)
	}
	probe, ok := file.(CacheProbe)
	return !ok || probe.IsCached(offset)
}
