package gateway

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/apierr"
	"github.com/stela-db/stela/server/streams"
	"github.com/stela-db/stela/server/subscription"
)

const versionsPerLookup = 1024

// A copySearch looks for the copies of an upload in one partition.
type copySearch struct {
	*upload
	replica   subscription.Topic
	partition int32
	indexes   []int         // of the partition's records in the upload
	end       record.Offset // The search ignores the records from here on.

	byID       map[eventIdentity][]int // the copies that have not been found yet
	byOffset   map[record.Offset]int   // the copies without an id
	byVersion  map[record.Offset]int   // the copies that truncate, at the offsets of their versions
	candidates []record.Offset         // where they may be
	next       map[string]int64        // by key: the version after the stream's newest

	// These cover the streams that get copies without an id.
	erasedEnd map[string]record.Offset // by key: the events before it are erased, or are about to be
	erased    recordline.ErasedTimes
	erasedAt  recordline.ErasedInstants
}

type eventIdentity struct{ key, id, source string }

// identityOf has no id for a record that belongs to no stream.
func identityOf(r *recordline.Record) eventIdentity {
	if r.Key == nil {
		return eventIdentity{}
	}
	id, source := streams.EventIdentity(r.Content())
	return eventIdentity{string(r.Key), string(id), string(source)}
}

func (c *copySearch) run(ctx context.Context) error {
	if err := subscription.AwaitOffset(ctx, c.replica, c.partition, c.end); err != nil {
		return fmt.Errorf("%w: %w", apierr.ErrLeaderNotAvailable, err)
	}
	c.byID, c.byOffset, c.next = map[eventIdentity][]int{}, map[record.Offset]int{}, map[string]int64{}
	ids, taken := map[streams.EventID]bool{}, map[record.Offset]bool{}
	c.byVersion = map[record.Offset]int{}
	for _, i := range c.indexes {
		at, err := c.offsetOfVersion(c.records[i])
		if err != nil {
			return err
		}
		switch r, identity := c.records[i], identityOf(c.records[i]); {
		case c.stored[i] != nil:
			taken[record.Offset(c.stored[i].Offset)] = true
		case !r.IsCopy():
		case at >= 0:
			c.byVersion[at], c.candidates, c.next[identity.key] = i, append(c.candidates, at), 0
		case identity.id == "": // Equal records may be different events, so only the same place shows a repetition.
			c.byOffset[record.Offset(r.Offset)], c.candidates = i, append(c.candidates, record.Offset(r.Offset))
		default:
			c.byID[identity], c.next[identity.key] = append(c.byID[identity], i), 0
			ids[streams.HashID([]byte(identity.id))] = true
			ids[streams.HashIdentity([]byte(identity.id), []byte(identity.source))] = true
		}
	}
	for key := range c.next {
		if err := c.searchIndex(ctx, key, ids); err != nil {
			return err
		}
	}
	if err := c.searchErased(ctx); err != nil {
		return err
	}
	slices.Sort(c.candidates)
	left := slices.DeleteFunc(slices.Compact(c.candidates), func(offset record.Offset) bool { return taken[offset] || offset >= c.end })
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
			if !taken[e.Offset] {
				c.match(e)
			}
			return ctx.Err() == nil
		})
		if left, prefetched = left[n:], prefetched-n; err != nil {
			return err
		}
	}
	if ctx.Err() != nil {
		return fmt.Errorf("search the streams: %w", apierr.ErrTimedOut)
	}
	return cmp.Or(c.checkErased(), c.checkMarkers())
}

// searchErased adds the truncated streams to the candidates, if they get copies without an id.
func (c *copySearch) searchErased(ctx context.Context) error {
	c.erasedEnd, c.erased, c.erasedAt = map[string]record.Offset{}, recordline.ErasedTimes{}, recordline.ErasedInstants{}
	keys := map[string]bool{}
	for _, i := range c.indexes {
		if r := c.records[i]; r.IsCopy() && r.Key != nil && identityOf(r).id == "" {
			keys[string(r.Key)] = true
		}
	}
	for key := range keys {
		start, erased, err := c.replica.StreamStart(c.partition, []byte(key))
		if err != nil {
			return err
		}
		// A stream that is only truncated may have copies of erased events.
		for from, more := int64(0), start > 0; more && ctx.Err() == nil; {
			versions, err := c.replica.Versions(c.partition, []byte(key), from, versionsPerLookup, false)
			if err != nil {
				return err
			}
			for _, v := range versions {
				if from, c.candidates = v.Version+1, append(c.candidates, v.Offset); v.Version < erased {
					c.erasedEnd[key] = v.Offset + 1
				}
			}
			more = len(versions) == versionsPerLookup && (erased > 0 || from < start)
		}
	}
	return nil
}

// checkErased refuses a copy that may bring erased data back. Leaving it out could lose a different event.
func (c *copySearch) checkErased() error {
	for _, i := range c.indexes {
		r := *c.records[i]
		r.Untimed = r.Untimed || c.topic.Options.LogAppendTime
		if c.stored[i] == nil && r.IsCopy() && identityOf(&r).id == "" && (c.erased.Covers(&r) || c.erasedAt.Covers(c.records[i])) {
			return badRequest("record %d has no id, and may be an erased event of its stream; use 'stela topic import', or remove its offset if it is another event", i+1)
		}
	}
	return nil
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

func (c *copySearch) match(e *subscription.Event) {
	stored := lineOf(e)
	identity, at := identityOf(&stored), storedAt{c.partition, stored.Offset}
	if i, ok := c.byVersion[e.Offset]; ok && c.isCopyOf(c.records[i], stored) {
		c.stored[i] = &at
	} else if waiting := c.byID[identity]; len(waiting) > 0 {
		c.stored[waiting[0]], c.byID[identity] = &at, waiting[1:]
	} else if i, ok := c.byOffset[e.Offset]; ok && (!stored.IsErased() || c.records[i].IsErased()) && c.isCopyOf(c.records[i], stored) {
		c.stored[i] = &at
	}
	isErased := stored.IsErased() || e.Offset < c.erasedEnd[identity.key]
	if isErased {
		c.erasedAt[stored.Instant()] = true
	}
	if identity.id == "" && isErased {
		stored.LogAppendTime = e.LogAppendTime
		c.erased.AddEvent(&stored)
	} else if _, ok := c.erased[identity.key]; ok {
		c.erased.AddMarker(&stored)
	}
}

func (c *copySearch) isCopyOf(r *recordline.Record, stored recordline.Record) bool {
	if identity := identityOf(&stored); identity.id != "" {
		return identity == identityOf(r)
	}
	if r.Untimed || c.topic.Options.LogAppendTime {
		stored.Timestamp = r.Timestamp
	}
	if stored.IsErased() || r.IsErased() {
		stored.Value, stored.Headers = r.Value, r.Headers
	}
	return stored.Digest() == r.Digest()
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
