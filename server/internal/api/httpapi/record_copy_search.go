package httpapi

import (
	"context"
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/imports"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

const versionsPerLookup = 1024

// A copySearch reads those records of one partition that the copies of an upload may match.
type copySearch struct {
	*upload
	replica   subscription.Topic
	partition int32
	indexes   []int         // of the partition's records in the upload
	end       record.Offset // The search ignores the records from here on.

	expected   map[int]record.Offset   // by index: where to look first for each copy, or -1
	candidates []record.Offset         // where they may be
	next       map[string]int64        // by key: the version after the stream's newest
	firstKept  map[record.Offset]int64 // the versions of the candidates that directly follow erased events
	found      imports.Stored
}

func (c *copySearch) run(ctx context.Context) error {
	if err := subscription.AwaitOffset(ctx, c.replica, c.partition, c.end); err != nil {
		return fmt.Errorf("%w: %w", apierr.ErrLeaderNotAvailable, err)
	}
	c.expected, c.next, c.firstKept = map[int]record.Offset{}, map[string]int64{}, map[record.Offset]int64{}
	c.found = imports.Stored{EventStore: true, SetsTimes: c.topic.Options.LogAppendTime}
	if err := c.findCandidates(ctx); err != nil {
		return err
	}
	if err := c.readCandidates(ctx); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return fmt.Errorf("search the streams: %w", apierr.ErrTimedOut)
	}
	if err := c.match(); err != nil {
		return err
	}
	return c.checkMarkers()
}

func (c *copySearch) findCandidates(ctx context.Context) error {
	ids, withoutID := map[streams.EventID]bool{}, map[string]bool{}
	for _, i := range c.indexes {
		r := c.records[i]
		if !r.IsCopy() {
			continue
		}
		at, err := c.offsetOfVersion(r)
		if err != nil {
			return err
		}
		switch id, source := streams.EventIdentity(r.Content()); {
		case c.stored[i] != nil: // An earlier attempt has found or written it.
			at = record.Offset(c.stored[i].Offset)
		case at >= 0:
			c.next[string(r.Key)] = 0
		case r.Key == nil:
			at = record.Offset(r.Offset)
		case len(id) == 0:
			at, withoutID[string(r.Key)] = record.Offset(r.Offset), true
		default:
			ids[streams.HashID(id)], ids[streams.HashIdentity(id, source)], c.next[string(r.Key)] = true, true, 0
		}
		c.expected[i], c.candidates = at, append(c.candidates, at)
	}
	for key := range c.next {
		if err := c.searchIndex(ctx, key, ids); err != nil {
			return err
		}
		if err := c.searchFirstKept([]byte(key)); err != nil {
			return err
		}
	}
	for key := range withoutID {
		if err := c.searchErased(ctx, []byte(key)); err != nil {
			return err
		}
	}
	return nil
}

func (c *copySearch) readCandidates(ctx context.Context) error {
	slices.Sort(c.candidates)
	left := slices.DeleteFunc(slices.Compact(c.candidates), func(offset record.Offset) bool { return offset < 0 || offset >= c.end })
	for prefetched := 0; len(left) > 0 && ctx.Err() == nil; {
		if prefetched <= 0 {
			prefetched = subscription.PrefetchNext(ctx, c.replica, c.partition, left)
		}
		const near = 64 // Passing this many records is cheaper than another lookup.
		n := 1
		for n < len(left) && left[n]-left[n-1] <= near {
			n++
		}
		err := c.replica.Scan(ctx, c.partition, left[0], left[n-1]+1, func(e *subscription.Event) bool {
			if _, wanted := slices.BinarySearch(left[:n], e.Offset); wanted {
				line := lineOf(e)
				c.found.Add(&line)
				if version, ok := c.firstKept[e.Offset]; ok {
					c.found.AddVersion(&line, version)
				}
			}
			return ctx.Err() == nil
		})
		if left, prefetched = left[n:], prefetched-n; err != nil {
			return err
		}
	}
	return nil
}

// searchErased notes a stream's erasure. Its other hidden events become candidates, because they may be
// copies of erased ones.
func (c *copySearch) searchErased(ctx context.Context, key []byte) error {
	start, erased, err := c.replica.StreamStart(c.partition, key)
	if err != nil {
		return err
	}
	if erased > 0 {
		c.found.AddErasure(key, -1, erased) // A recovery may have lost the last erased event.
	}
	for from := max(erased-1, 0); from < start && ctx.Err() == nil; {
		versions, err := c.replica.Versions(c.partition, key, from, int(min(versionsPerLookup, start-from)), false)
		if err != nil || len(versions) == 0 {
			return err
		}
		for _, v := range versions {
			if from, c.candidates = v.Version+1, append(c.candidates, v.Offset); v.Version < erased {
				c.found.AddErasure(key, int64(v.Offset), erased)
			}
		}
	}
	return nil
}

// searchFirstKept makes the event after a stream's erased ones a candidate. It is the erasure's marker if
// the whole stream was erased.
func (c *copySearch) searchFirstKept(key []byte) error {
	_, erased, err := c.replica.StreamStart(c.partition, key)
	if err != nil || erased == 0 {
		return err
	}
	versions, err := c.replica.Versions(c.partition, key, erased, 1, false)
	for _, v := range versions {
		c.firstKept[v.Offset], c.candidates = v.Version, append(c.candidates, v.Offset)
	}
	return err
}

// searchIndex finds the events of a stream that have one of the ids, until ctx ends.
func (c *copySearch) searchIndex(ctx context.Context, key string, ids map[streams.EventID]bool) error {
	for ctx.Err() == nil {
		versions, err := c.replica.Versions(c.partition, []byte(key), c.next[key], versionsPerLookup, false)
		if err != nil || len(versions) == 0 {
			return err
		}
		for _, v := range versions {
			if v.Offset >= c.end {
				return nil
			}
			if c.next[key] = v.Version + 1; ids[v.EventID] {
				c.candidates = append(c.candidates, v.Offset)
			}
		}
	}
	return nil
}

// offsetOfVersion returns where the topic may have a copy that truncates, or -1. Its version finds it even
// if its id is missing or repeated.
func (c *copySearch) offsetOfVersion(r *recordline.Record) (record.Offset, error) {
	if !r.Truncates() {
		return -1, nil
	}
	versions, err := c.replica.Versions(c.partition, r.Key, r.Version, 1, false)
	if err != nil || len(versions) == 0 {
		return -1, err
	}
	id, source := streams.EventIdentity(r.Content())
	if v := versions[0]; v.Version == r.Version && (v.EventID == streams.HashID(id) || v.EventID == streams.HashIdentity(id, source)) {
		return v.Offset, nil
	}
	return -1, nil
}

// match notes the positions of the copies that the topic has. It rejects one that may bring erased data
// back, because leaving it out could lose a different event.
func (c *copySearch) match() error {
	matcher := c.found.NewMatcher()
	for _, i := range c.indexes {
		if !c.records[i].IsCopy() {
			continue
		}
		switch verdict, at := matcher.Match(c.records[i], imports.Position{Partition: c.partition, Offset: int64(c.expected[i])}); {
		case c.stored[i] != nil:
		case verdict == imports.MaybeErased:
			return badRequest("record %d has no id, and may be an erased event of its stream; use 'stela topic import', or remove its offset if it is another event", i+1)
		case verdict == imports.BeforeErasure:
			return badRequest("record %d is from before the erasure of its stream; leave it out, or use 'stela topic import --append --skip-erased'", i+1)
		case verdict != imports.Missing:
			c.stored[i] = &storedAt{at.Partition, at.Offset}
		}
	}
	return nil
}

// checkMarkers returns an error if a new marker would get another version than it had.
func (c *copySearch) checkMarkers() error {
	for _, i := range c.indexes {
		if r := c.records[i]; c.stored[i] == nil && r.Key != nil {
			if err := r.CheckVersion(c.next[string(r.Key)]); err != nil {
				return badRequest("record %d: %v", i+1, err)
			}
			c.next[string(r.Key)]++
		}
	}
	return nil
}
