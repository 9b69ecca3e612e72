package subscription

import (
	"context"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/tags"
)

const (
	// maxMatches is how many events one read looks up in the index.
	maxMatches = 2000
	// nearby is the distance up to which two matches are read in one scan. They probably share a
	// batch, which each scan has to decode from its start.
	nearby = 16
)

// UseIndex lets the reader skip the events that a query does not select, if the topic indexes tags.
// The reader's filter must reject these events too.
func (r *TopicReader) UseIndex(query tags.Query) {
	if len(query.Items) > 0 && r.topic.IndexesTags() {
		r.matcher = query.Matcher()
	}
}

// search adds events from one end of a range to the page, and returns the offset to continue at.
// That offset is also valid with apierr.ErrLoading.
func (r *TopicReader) search(ctx context.Context, page *Page, left *allowance, p int32, within tags.Range, backward bool) (record.Offset, error) {
	topic, release := r.topic.ForPage()
	defer release()
	scan := r.scanForward
	if backward {
		scan = r.scanBackward
	}
	if r.matcher == nil || within.Empty() {
		return scan(ctx, topic, page, left, p, within.From, within.To)
	}
	var found []record.Offset
	err := r.topic.SeekTags(p, func(seek tags.Seeker) (err error) {
		found, within, err = r.matcher.Search(seek, within, backward, min(left.Events, maxMatches))
		return err
	})
	if err != nil {
		return 0, err
	}
	for prefetched := 0; len(found) > 0; {
		if prefetched <= 0 {
			prefetched = PrefetchNext(ctx, r.topic, p, found)
		}
		n := 1
		for n < len(found) && max(found[n]-found[n-1], found[n-1]-found[n]) <= nearby {
			n++
		}
		next, err := scan(ctx, topic, page, left, p, min(found[0], found[n-1]), max(found[0], found[n-1])+1)
		if err != nil || left.spent() {
			return next, err
		}
		found, prefetched = found[n:], prefetched-n
	}
	if backward {
		return within.To, nil
	}
	return within.From, nil
}
