package transfer

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/streams"
)

// A storedRecord is a record that the topic had when the import began.
type storedRecord struct {
	digest  recordline.Digest
	offset  int64
	content uint32 // see contentOf
}

// contentOf tells different events with the same id apart. It returns 0 if there is nothing to compare.
func (j *job) contentOf(r *recordline.Record) uint32 {
	if !j.isEventStore || r.IsErased() {
		return 0
	}
	kind, _ := r.Content().Header("ce_type")
	return record.Castagnoli(record.Castagnoli(0, kind), r.Value) | 1
}

func (j *job) checkContent(stored *storedRecord, r *recordline.Record) error {
	if content := j.contentOf(r); content == 0 || stored.content == 0 || content == stored.content {
		return nil
	}
	return command.WithHint(fmt.Errorf("stream %.100q of topic %s has another event with the same id at offset %d, so nothing was imported", r.Key, j.Topic, stored.offset), "use a new name")
}

// A storedEvent has the digests of an event as it is, and as an erasure would leave it.
type storedEvent struct{ digest, erased recordline.Digest }

// A comparison says which records of the source a topic lacks. One pass over the source uses it.
type comparison struct {
	*job
	next    []int64         // by partition: how many records of the source have been compared by their place
	taken   [][]uint32      // like job.stored: at the first of equal digests, how many of them have been matched
	written map[string]bool // the keys of a compacted topic that get a record

	// unproven says by partition that records count as removed, and no later one has shown that the
	// topic's records came from this source.
	unproven []bool

	// matchedErased counts, by key, the erased events without an id that the source has too.
	matchedErased map[string]int

	present, removed, guessed int64
}

// loadTarget reads the digests of the topic's records.
func (j *job) loadTarget(ctx context.Context) error {
	ends, err := j.Library.EndOffsets(ctx, j.Topic)
	if err != nil {
		return err
	}
	if copy(j.ends, ends[j.Topic]); len(ends[j.Topic]) != len(j.ends) {
		return fmt.Errorf("topic %s has just got more partitions; run the command again", j.Topic)
	}
	if j.Append && j.target.effective.isCompacted() && !j.ignoresTimes {
		j.newer = map[string]int64{}
	}
	j.erased, j.erasedAt, j.erasedCounts = recordline.ErasedTimes{}, recordline.ErasedInstants{}, map[string]int{}
	earlier := earlierEvents{recordline.ErasedTimes{}, map[string]int64{}}
	tails := map[string]streamTail{}
	read := int64(0)
	j.Progress("reading what the topic has", 0, 0)
	err = j.read(ctx, j.Topic, ends, func(r *recordline.Record) error {
		read += sizeOf(r)
		j.Progress("reading what the topic has", read, 0)
		j.stored[r.Partition] = append(j.stored[r.Partition], storedRecord{j.digest(r, r.IsErased()), r.Offset, j.contentOf(r)})
		if j.newer != nil && r.Key != nil && r.Timestamp > j.newer[string(r.Key)] {
			j.newer[string(r.Key)] = r.Timestamp
		}
		if j.isEventStore && j.Append {
			j.noteErasure(r, earlier)
			j.noteErasedInstants(r, tails)
		}
		if j.KeepVersions && j.Append && j.isEventStore && r.Key != nil {
			j.lengths[string(r.Key)]++
		}
		if j.isMarked(r) {
			j.events[string(r.Key)] = append(j.events[string(r.Key)], storedEvent{j.digest(r, r.IsErased()), j.digest(r, true)})
		}
		return nil
	})
	if j.Append {
		for _, stored := range j.stored {
			slices.SortFunc(stored, func(a, b storedRecord) int { return cmp.Or(byDigest(a, b), cmp.Compare(a.offset, b.offset)) })
		}
	}
	return err
}

// earlierEvents describes what a marker may cover before the nodes have rewritten it.
type earlierEvents struct {
	times  recordline.ErasedTimes // of the events without an id
	withID map[string]int64       // by key: how many events precede the first one without an id
}

func (j *job) noteErasure(r *recordline.Record, earlier earlierEvents) {
	key := string(r.Key)
	switch latest, lacksIDs := earlier.times[key]; {
	case !hasID(r):
		if earlier.times.AddEvent(r); r.IsErased() {
			j.erased.AddEvent(r)
			j.erasedCounts[key]++
		}
	case !lacksIDs:
		earlier.withID[key]++
	default:
		// The marker of a copy may count other versions than this topic, so erased events decide too.
		if m, ok := r.Marker(); ok && m.Erase && (m.Before > earlier.withID[key] || j.erasedCounts[key] > 0) {
			j.erased.AddEvent(&recordline.Record{Key: r.Key, Timestamp: latest})
			j.erased.AddMarker(r)
		}
	}
}

// A streamTail has the timestamps of the events that no marker has erased so far.
type streamTail struct {
	version    int64 // of the first
	timestamps []int64
}

// noteErasedInstants follows the markers too, because the nodes may not have rewritten their events yet.
func (j *job) noteErasedInstants(r *recordline.Record, tails map[string]streamTail) {
	if r.IsErased() {
		j.erasedAt[r.Instant()] = true
	}
	key := string(r.Key)
	tail := tails[key]
	if m, ok := r.Marker(); ok && m.Erase {
		for tail.version < m.Before && len(tail.timestamps) > 0 {
			j.erasedAt[recordline.Instant{Key: key, Timestamp: tail.timestamps[0]}] = true
			tail = streamTail{tail.version + 1, tail.timestamps[1:]}
		}
	}
	tails[key] = streamTail{tail.version, append(tail.timestamps, r.Timestamp)}
}

// keepNewer finds the keys that must get no record, because compaction would then delete a newer value.
func (j *job) keepNewer(ctx context.Context) error {
	if len(j.newer) == 0 {
		return nil
	}
	inTopic := j.newer
	j.newer = map[string]int64{}
	_, err := j.Source(ctx, func(r *recordline.Record) error {
		switch at, ok := inTopic[string(r.Key)]; {
		case !ok || r.Key == nil || r.IsAborted():
		case r.Timestamp < at:
			j.newer[string(r.Key)] = at
		default:
			delete(inTopic, string(r.Key))
			delete(j.newer, string(r.Key))
		}
		return nil
	})
	if err == nil && len(j.newer) > 0 {
		j.Note("topic %s keeps its newer values for %d of the keys; to get the older ones, use a new name", j.Topic, len(j.newer))
	}
	return err
}

func byDigest(a, b storedRecord) int { return bytes.Compare(a.digest[:], b.digest[:]) }

// digest covers what identifies a record in the topic. Of an event, that must be what its erasure
// leaves, or a repeated import would bring erased data back.
func (j *job) digest(r *recordline.Record, asErased bool) recordline.Digest {
	identity := *r
	if j.ignoresTimes {
		identity.Timestamp = 0
	}
	if j.isEventStore && r.Key != nil {
		if id, source := streams.EventIdentity(r.Content()); len(id) > 0 {
			identity = recordline.Record{Key: r.Key, Headers: []record.Header{{Key: source, Value: id}}}
		} else if asErased {
			identity.Value, identity.Headers = nil, []record.Header{{Key: []byte("ce_erased")}}
		}
	}
	return identity.Digest()
}

func (j *job) newComparison() *comparison {
	n := len(j.ends)
	return &comparison{
		job: j, next: make([]int64, n), taken: make([][]uint32, n), written: map[string]bool{}, unproven: make([]bool, n),
		matchedErased: map[string]int{},
	}
}

// lacks reports whether the next record of the source has to be written. The version counts only in a
// stream with a marker.
func (c *comparison) lacks(r *recordline.Record, partition int32, version int64) (bool, error) {
	if c.next[partition] >= c.ends[partition] { // With Append, next stays 0.
		return true, nil
	}
	digest := c.digest(r, r.IsErased())
	// The source may have erased an event since the topic got it. The key alone would not prove that.
	if events := c.events[string(r.Key)]; !c.ignoresTimes && version < int64(len(events)) && events[version].erased == digest {
		digest = events[version].digest
	}
	if c.Append {
		return c.lacksAnywhere(r, partition, digest)
	}
	// In a topic that only imports of this source have written to, a record's place is its offset.
	offset, stored := c.next[partition], c.stored[partition]
	c.next[partition]++
	i, found := slices.BinarySearchFunc(stored, offset, func(s storedRecord, offset int64) int { return cmp.Compare(s.offset, offset) })
	switch {
	case !found: // Writing it again would undo a compaction or a trim.
		c.removed, c.unproven[partition] = c.removed+1, true
	case stored[i].digest == digest:
		c.present, c.unproven[partition] = c.present+1, false
		return false, c.checkContent(&stored[i], r)
	case stored[i].digest == c.digest(r, true):
		c.present, c.unproven[partition] = c.present+1, c.ignoresTimes
	default:
		return false, otherRecords("topic %s has another record at offset %d of partition %d", c.Topic, offset, partition)
	}
	return false, nil
}

func otherRecords(format string, args ...any) error {
	return command.WithHint(fmt.Errorf(format+", so nothing was imported", args...), "use a new name, or add the records that it lacks with --append")
}

func mayBeErased(r *recordline.Record) error {
	return command.WithHint(fmt.Errorf("a record without an id may be an erased event of stream %.100q, so nothing was imported", r.Key),
		"give it the header ce_id if it is new, leave it out if it is erased, or resume an import without --append")
}

func hasID(r *recordline.Record) bool {
	id, _ := streams.EventIdentity(r.Content())
	return len(id) > 0
}

func (c *comparison) lacksAnywhere(r *recordline.Record, partition int32, digest recordline.Digest) (bool, error) {
	// Compaction keeps a key's last record, so an older one must not be written without its successors.
	if !c.written[string(r.Key)] {
		if stored := c.take(partition, digest); stored != nil {
			c.present++
			if r.IsErased() && !hasID(r) && stored.content == 0 {
				c.matchedErased[string(r.Key)]++
			}
			return false, c.checkContent(stored, r)
		}
	}
	if c.isEventStore && c.take(partition, c.digest(r, true)) != nil {
		if c.present++; c.ignoresTimes {
			return false, mayBeErased(r)
		}
		c.guessed++
		c.matchedErased[string(r.Key)]++
		return false, nil
	}
	if c.resemblesErased(r) && !hasID(r) {
		return false, mayBeErased(r)
	}
	if _, ok := c.newer[string(r.Key)]; ok && r.Key != nil {
		c.removed++
		return false, nil
	}
	if c.target.effective.isCompacted() {
		c.written[string(r.Key)] = true
	}
	return true, nil
}

// resemblesErased reports whether a record that matches no stored one has a time that an erased event may have had.
func (c *comparison) resemblesErased(r *recordline.Record) bool {
	if c.erasedAt.Covers(r) {
		return true
	}
	unmatched := c.matchedErased[string(r.Key)] < max(1, c.erasedCounts[string(r.Key)])
	return !c.ignoresTimes && c.erased.Covers(r) && (unmatched || c.erased.CoversAll(r.Key))
}

// take matches each stored record once, since a source may have equal records.
func (c *comparison) take(partition int32, digest recordline.Digest) *storedRecord {
	stored := c.stored[partition]
	first, found := slices.BinarySearchFunc(stored, storedRecord{digest: digest}, byDigest)
	if !found {
		return nil
	}
	if c.taken[partition] == nil {
		c.taken[partition] = make([]uint32, len(stored))
	}
	i := first + int(c.taken[partition][first])
	c.taken[partition][first]++
	if i >= len(stored) || stored[i].digest != digest {
		return nil
	}
	return &stored[i]
}
