package tags

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// maxSeeks bounds the work of one search. It is enough for several steps of the largest query, so
// every search makes progress.
const maxSeeks = 4 * MaxItems * (MaxTypes + MaxTags)

// A Seeker returns the nearest offset with a hash, starting at from, or -1 if there is none.
type Seeker func(hash index.TagHash, from record.Offset, backward bool) (record.Offset, error)

// A Matcher is a Query with hashes in place of names. An event matches if it meets any element.
type Matcher []allOf

type (
	allOf []anyOf
	anyOf []index.TagHash
)

// A Range is the offsets from From up to, but not including, To.
type Range struct{ From, To record.Offset }

// Empty reports whether the range has no offsets.
func (r Range) Empty() bool { return r.From >= r.To }

// Search returns up to limit matching offsets from one end of a range, and the part of the range
// that it has not examined. It may stop before the limit, because its work is bounded.
func (m Matcher) Search(seek Seeker, within Range, backward bool, limit int) (found []record.Offset, rest Range, err error) {
	s := search{seek: seek, within: within, backward: backward}
	// Each item has no further match at less than its distance. The one that is furthest behind
	// moves next, so the matches appear in order.
	distances := make([]record.Offset, len(m))
	examined := record.Offset(0)
	for examined < s.length() && len(found) < limit && s.seeks < maxSeeks && s.err == nil {
		i := slices.Index(distances, examined)
		if distances[i] = s.leap(m[i], examined); distances[i] == examined {
			found = append(found, s.offset(examined))
			for i := range distances {
				distances[i] = max(distances[i], examined+1)
			}
		}
		examined = slices.Min(distances)
	}
	if s.err != nil {
		return nil, within, fmt.Errorf("%w: %w", apierr.ErrStorage, s.err)
	}
	if backward {
		return found, Range{within.From, within.To - examined}, nil
	}
	return found, Range{within.From + examined, within.To}, nil
}

// A search counts in distances from the end of the range where it starts, so that both directions
// work alike.
type search struct {
	seek     Seeker
	within   Range
	backward bool
	seeks    int
	err      error
}

func (s *search) length() record.Offset { return s.within.To - s.within.From }

func (s *search) offset(distance record.Offset) record.Offset {
	if s.backward {
		return s.within.To - 1 - distance
	}
	return s.within.From + distance
}

// leap returns distance if the event there meets an item. Otherwise it returns a greater distance,
// and no event in between meets the item.
func (s *search) leap(item allOf, distance record.Offset) record.Offset {
	for _, hashes := range item {
		from, nearest := s.offset(distance), s.length()
		for i := 0; i < len(hashes) && nearest > distance; i++ {
			offset, err := s.seek(hashes[i], from, s.backward)
			s.seeks, s.err = s.seeks+1, cmp.Or(s.err, err)
			if offset >= 0 {
				nearest = min(nearest, distance+max(offset-from, from-offset))
			}
		}
		distance = nearest
	}
	return distance
}
