package browse

import (
	"context"
	"slices"
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

const (
	// windowGrowth is the factor by which a backward scan widens and narrows its window.
	windowGrowth = 8
	// minWindowBytes is how large a window may turn out before it is abandoned, however small the
	// partition's share is.
	minWindowBytes = 256 << 10
	// bytesPerClockCheck is how much a lane examines between two looks at the clock.
	bytesPerClockCheck = 16 << 10
)

// A lane is one partition's part of a read.
type lane struct {
	topic      Topic
	request    *Request
	partition  int32
	start, end record.Offset // of the partition

	from, scanned record.Offset // The lane has examined the offsets between these.
	scannedBytes  int
	inTimeAt      int // scannedBytes when the deadline was last seen to lie ahead
	matchBytes    int
	keepBytes     int     // how much more of its matches the lane may keep
	width         int64   // of the next window of a backward scan
	matches       []match // in the direction of the read
	taken         int     // how many of the matches are in the page

	undecoded []record.Offset // of the examined records that the filter could not look into
}

type match struct {
	offset    record.Offset
	timestamp int64
	cost      int
	place     int                 // in the page
	kept      *subscription.Event // a copy, or nil
}

// remaining returns the number of offsets beyond a position, in the direction of the read.
func (l *lane) remaining(position record.Offset) int64 {
	if l.request.Backward {
		return int64(position - l.start)
	}
	return max(0, int64(l.end-position))
}

// next returns the position before the first match that did not fit into the page.
func (l *lane) next() record.Offset {
	switch {
	case l.taken == len(l.matches):
		return l.scanned
	case l.request.Backward:
		return l.matches[l.taken].offset + 1
	}
	return l.matches[l.taken].offset
}

// isLate reports whether the deadline has passed. Bytes alone do not bound a scan that waits for downloads.
func (l *lane) isLate() bool {
	if l.scannedBytes-l.inTimeAt < bytesPerClockCheck {
		return false
	}
	if time.Now().After(l.request.Deadline) {
		return true
	}
	l.inTimeAt = l.scannedBytes
	return false
}

// examine adds a record to matches if the read selects it.
func (l *lane) examine(e *subscription.Event, matches []match) []match {
	selected := l.request.Filter == nil || l.request.Filter(e)
	work, hasFailed := l.request.Decoding.take()
	if l.scannedBytes += costOf(e) + work; !selected {
		if hasFailed {
			l.undecoded = append(l.undecoded, e.Offset)
		}
		return matches
	}
	m := match{offset: e.Offset, timestamp: e.Timestamp, cost: costOf(l.request.clipped(e))}
	if l.keepBytes -= costOf(e); l.keepBytes >= 0 {
		m.kept = new(e.Clone())
	}
	return append(matches, m)
}

// scan looks for a number of further matches within about share bytes, and stops early once they fill a
// page. It always advances. Without a filter, it finds at least one unless the partition ends.
func (l *lane) scan(ctx context.Context, records, share int) error {
	had, limit, counted := len(l.matches), l.scannedBytes+share, len(l.matches)
	isDone := func() bool {
		for ; counted < len(l.matches); counted++ {
			l.matchBytes += l.matches[counted].cost
		}
		if len(l.matches) == had {
			return l.request.Filter != nil && (l.scannedBytes >= limit || l.isLate())
		}
		return len(l.matches) >= had+records || l.scannedBytes >= limit || l.matchBytes >= l.request.Bytes || l.isLate()
	}
	if l.request.Backward {
		return l.scanBackward(ctx, share, isDone)
	}
	from := l.scanned
	l.scanned = l.end
	return l.topic.Scan(ctx, l.partition, from, l.end, func(e *subscription.Event) bool {
		if l.matches = l.examine(e, l.matches); !isDone() {
			return true
		}
		l.scanned = e.Offset + 1
		return false
	})
}

// scanBackward reads windows of offsets, because the log can only be read forward. A window counts
// only when it is complete, so it starts with one record and grows as far as their size allows.
func (l *lane) scanBackward(ctx context.Context, share int, isDone func() bool) error {
	limit := l.scannedBytes + share
	for from := l.scanned; l.scanned > l.start && (l.scanned == from || !isDone()); {
		width := min(max(1, l.width), l.remaining(l.scanned))
		before, undecoded, tooWide := l.scannedBytes, len(l.undecoded), false
		var found []match
		err := l.topic.Scan(ctx, l.partition, l.scanned-record.Offset(width), l.scanned, func(e *subscription.Event) bool {
			found = l.examine(e, found)
			tooWide = width > 1 && (l.scannedBytes-before > max(2*share, minWindowBytes) || l.isLate())
			return !tooWide
		})
		if err != nil {
			return err
		}
		if tooWide {
			l.width, l.undecoded = width/windowGrowth, l.undecoded[:undecoded]
			continue
		}
		slices.Reverse(found)
		l.matches, l.scanned = append(l.matches, found...), l.scanned-record.Offset(width)
		left := limit - l.scannedBytes
		if len(found) > 0 { // The next window may be all matches, and more than a page of them is wasted.
			left = min(left, l.request.Bytes)
		}
		affordable := float64(width) * float64(left) / float64(max(1, l.scannedBytes-before))
		if l.scannedBytes == before { // Compaction has left a gap.
			affordable = float64(width) * windowGrowth
		}
		l.width = int64(min(affordable, float64(width)*windowGrowth))
	}
	return nil
}

// load copies the matches that were taken to their places. One that is gone gets the offset -1.
func (l *lane) load(ctx context.Context, page []Record) error {
	taken := slices.Clone(l.matches[:l.taken])
	if l.request.Backward {
		slices.Reverse(taken)
	}
	wanted := make([]match, 0, len(taken))
	for _, m := range taken {
		if m.kept != nil {
			page[m.place] = l.request.CopyOf(m.kept)
		} else {
			page[m.place].Offset, wanted = -1, append(wanted, m)
		}
	}
	var err error
	if len(wanted) > 0 {
		err = l.topic.Scan(ctx, l.partition, wanted[0].offset, wanted[len(wanted)-1].offset+1, func(e *subscription.Event) bool {
			for len(wanted) > 0 && wanted[0].offset < e.Offset {
				wanted = wanted[1:]
			}
			if len(wanted) > 0 && wanted[0].offset == e.Offset {
				page[wanted[0].place] = l.request.CopyOf(e)
			}
			return true
		})
	}
	for _, m := range taken {
		if r := &page[m.place]; r.Transactional && err == nil {
			r.Outcome, err = l.topic.Outcome(l.partition, r.Producer, r.Offset)
		}
	}
	return err
}
