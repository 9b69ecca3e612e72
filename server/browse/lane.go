package browse

import (
	"slices"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/subscription"
)

const (
	// windowGrowth is the factor by which a backward scan widens and narrows its window.
	windowGrowth = 8
	// minWindowBytes is how large a window may turn out before it is abandoned, however small the
	// partition's share is.
	minWindowBytes = 4 << 20
)

// A lane is one partition's part of a read.
type lane struct {
	topic      Topic
	request    *Request
	partition  int32
	start, end record.Offset // of the partition

	from, scanned record.Offset // The lane has examined the offsets between these.
	scannedBytes  int
	matches       []match // in the direction of the read
	taken         int     // how many of the matches are in the page
}

type match struct {
	offset    record.Offset
	timestamp int64
	cost      int
	place     int // in the page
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

// examine adds a record to matches if the read selects it.
func (l *lane) examine(e *subscription.Event, matches []match) []match {
	l.scannedBytes += costOf(e)
	if filter := l.request.Filter; filter != nil && !filter(e) {
		return matches
	}
	return append(matches, match{offset: e.Offset, timestamp: e.Timestamp, cost: costOf(l.request.clipped(e))})
}

// scan looks for a page of matches within about share bytes. It always advances.
func (l *lane) scan(share int) error {
	if l.request.Backward {
		return l.scanBackward(share)
	}
	l.scanned = l.end
	return l.topic.Scan(l.partition, l.from, l.end, func(e *subscription.Event) bool {
		if l.matches = l.examine(e, l.matches); len(l.matches) < l.request.Records && l.scannedBytes < share {
			return true
		}
		l.scanned = e.Offset + 1
		return false
	})
}

// scanBackward reads windows of offsets, because the log can only be read forward. A window counts
// only when it is complete, so its width follows the size of the records in the one before.
func (l *lane) scanBackward(share int) error {
	width := int64(max(1, min(l.request.Records, share/recordOverhead)))
	for l.scanned == l.from || l.scanned > l.start && len(l.matches) < l.request.Records && l.scannedBytes < share {
		width = min(width, l.remaining(l.scanned))
		before, tooWide := l.scannedBytes, false
		var found []match
		err := l.topic.Scan(l.partition, l.scanned-record.Offset(width), l.scanned, func(e *subscription.Event) bool {
			found = l.examine(e, found)
			tooWide = width > 1 && l.scannedBytes-before > max(2*share, minWindowBytes)
			return !tooWide
		})
		if err != nil {
			return err
		}
		if tooWide {
			width = max(1, width/windowGrowth)
			continue
		}
		slices.Reverse(found)
		l.matches, l.scanned = append(l.matches, found...), l.scanned-record.Offset(width)
		affordable := float64(width) * float64(share-l.scannedBytes) / float64(max(1, l.scannedBytes-before))
		width = int64(max(1, min(affordable, float64(width)*windowGrowth)))
	}
	return nil
}

// load copies the matches that were taken to their places. One that is gone gets the offset -1.
func (l *lane) load(page []Record) error {
	taken := slices.Clone(l.matches[:l.taken])
	if len(taken) == 0 {
		return nil
	}
	if l.request.Backward {
		slices.Reverse(taken)
	}
	for _, m := range taken {
		page[m.place].Offset = -1
	}
	wanted := taken
	err := l.topic.Scan(l.partition, taken[0].offset, taken[len(taken)-1].offset+1, func(e *subscription.Event) bool {
		for len(wanted) > 0 && wanted[0].offset < e.Offset {
			wanted = wanted[1:]
		}
		if len(wanted) > 0 && wanted[0].offset == e.Offset {
			page[wanted[0].place] = l.request.copyOf(e)
		}
		return true
	})
	for _, m := range taken {
		if r := &page[m.place]; r.Transactional && err == nil {
			r.Outcome, err = l.topic.Outcome(l.partition, r.Producer, r.Offset)
		}
	}
	return err
}
