package browse

import (
	"context"
	"slices"
	"time"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

// A Position lies before an offset of each of some consecutive partitions, so it serves both
// directions.
type Position struct {
	First   int32 // the number of the first partition
	Offsets []int64
}

// NewPosition returns the position that offsetOf gives for one partition, or with -1 for all.
func NewPosition(topic Topic, partition int32, offsetOf func(partition int32) (record.Offset, error)) (Position, error) {
	p := Position{First: partition, Offsets: make([]int64, 1)}
	if partition < 0 {
		p = Position{Offsets: make([]int64, topic.Partitions())}
	}
	for i := range p.Offsets {
		offset, err := offsetOf(p.First + int32(i))
		if err != nil {
			return Position{}, err
		}
		p.Offsets[i] = int64(offset)
	}
	return p, nil
}

// End returns the position after the newest records of one partition, or with -1 of all.
func End(topic Topic, partition int32) (Position, error) {
	return NewPosition(topic, partition, func(partition int32) (record.Offset, error) {
		_, end, err := topic.Offsets(partition)
		return end, err
	})
}

// A Request is one read of a topic.
type Request struct {
	From     Position
	Backward bool
	Filter   subscription.Filter // nil selects all records
	Limits
}

// A Page is the result of a read. It may be short or empty although offsets remain.
type Page struct {
	Records      []Record
	Next         Position
	Remaining    int64 // offsets beyond Next, in the direction of the read
	Scanned      int64 // offsets that the read has passed
	ScannedBytes int
	Undecoded    int // records among those offsets that the search could not look into
}

// Read returns the next records. Each partition's are in the order of their offsets, and the
// partitions are merged by time. A search is merged only within a page, because it would otherwise
// have to withhold its first match until it had searched all other partitions.
//
// It notes only where the matches are, and reads those of the page again. Keeping them would take a
// page of memory for each partition. A search keeps each partition's share of a page, because its matches may be far
// apart, and it would read all between them twice.
func Read(ctx context.Context, topic Topic, request Request) (Page, error) {
	lanes, err := openLanes(topic, &request)
	if err != nil {
		return Page{}, err
	}
	unfinished := slices.DeleteFunc(slices.Clone(lanes), func(l *lane) bool { return l.remaining(l.from) == 0 })
	topic.Prefetch(ctx, func(yield func(int32, record.Offset) bool) {
		slices.Values(unfinished)(func(l *lane) bool {
			if request.Backward {
				return yield(l.partition, l.from-1)
			}
			return yield(l.partition, l.from)
		})
	})
	scanned, err := scanAll(ctx, unfinished, &request)
	if err != nil {
		return Page{}, err
	}
	count, err := merge(ctx, unfinished, &request, scanned)
	if err != nil {
		return Page{}, err
	}
	page := Page{Records: make([]Record, count), Next: Position{First: request.From.First}}
	for _, l := range lanes {
		if err := l.load(ctx, page.Records); err != nil {
			return Page{}, err
		}
		next := l.next()
		page.Next.Offsets = append(page.Next.Offsets, int64(next))
		page.Remaining += l.remaining(next)
		page.Scanned += l.remaining(l.from) - l.remaining(next)
		page.ScannedBytes += l.scannedBytes
		for _, offset := range l.undecoded {
			if (offset >= next) == request.Backward { // The next page examines the others again.
				page.Undecoded++
			}
		}
	}
	// Retention or compaction may have removed a record between the two scans.
	page.Records = slices.DeleteFunc(page.Records, func(r Record) bool { return r.Offset < 0 })
	return page, nil
}

func openLanes(topic Topic, request *Request) ([]*lane, error) {
	lanes := make([]*lane, len(request.From.Offsets))
	for i, offset := range request.From.Offsets {
		l := &lane{topic: topic, request: request, partition: request.From.First + int32(i)}
		var err error
		if l.start, l.end, err = topic.Offsets(l.partition); err != nil {
			return nil, err
		}
		// A forward position beyond the end stays there, since it may come from a node that is ahead.
		if l.from = max(record.Offset(offset), l.start); request.Backward {
			l.from = min(l.from, l.end)
		}
		if l.scanned, lanes[i] = l.from, l; request.Filter != nil {
			l.keepBytes = request.Bytes / len(lanes)
		}
	}
	return lanes, nil
}

// scanAll gives each lane its first scan. Without a filter, that finds the lane's part of an even page,
// and no lane is left out, because each may have the page's first record. It returns the bytes examined.
func scanAll(ctx context.Context, lanes []*lane, request *Request) (scanned int, err error) {
	// The first lane varies with the position, so that a search that runs out of time starves none.
	first := 0
	for _, l := range lanes {
		first = (31*first + int(l.from%record.Offset(len(lanes)))) % len(lanes)
	}
	for i := range lanes {
		l, records, bytes := lanes[(first+i)%len(lanes)], request.Records, request.ScanBytes
		if request.Filter == nil {
			records, bytes = records/len(lanes), min(bytes, request.Bytes)
		} else if i > 0 && request.isSpent(scanned) {
			break
		}
		if err := l.scan(ctx, records, bytes/len(lanes)); err != nil {
			return 0, err
		}
		scanned += l.scannedBytes
	}
	return scanned, nil
}

func (l *Limits) isSpent(scanned int) bool {
	return scanned >= l.ScanBytes || time.Now().After(l.Deadline)
}

// merge gives the matches that make up the page their places in it, and returns how many there are.
func merge(ctx context.Context, lanes []*lane, request *Request, scanned int) (count int, err error) {
	lanes = slices.DeleteFunc(slices.Clone(lanes), func(l *lane) bool { return len(l.matches) == 0 })
	for bytes := 0; len(lanes) > 0; {
		first := 0
		for i, l := range lanes {
			at, best := l.matches[l.taken].timestamp, lanes[first].matches[lanes[first].taken].timestamp
			if request.Backward && at >= best || !request.Backward && at < best {
				first = i
			}
		}
		l := lanes[first]
		l.matches[l.taken].place = count
		count, bytes, l.taken = count+1, bytes+l.matches[l.taken].cost, l.taken+1
		if count >= request.Records || bytes >= request.Bytes {
			break
		}
		// This partition's next record may precede those of the others. Doubling its scans bounds both
		// their number and what is read in vain.
		if l.taken == len(l.matches) && request.Filter == nil && l.remaining(l.scanned) > 0 {
			if request.isSpent(scanned) {
				break
			}
			before := l.scannedBytes
			if err := l.scan(ctx, min(l.taken, request.Records-count), min(before, request.ScanBytes-scanned)); err != nil {
				return 0, err
			}
			scanned += l.scannedBytes - before
		}
		if l.taken == len(l.matches) {
			lanes = slices.Delete(lanes, first, first+1)
		}
	}
	return count, nil
}
