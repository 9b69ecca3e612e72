package transfer

import (
	"context"
	"fmt"
	"slices"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/server/imports"
)

// A comparison says which records of the source an open topic lacks. One pass over the source uses it.
type comparison struct {
	*job

	// Without Append, each record has one place. These fields are by partition.
	keptEnds []int64 // Before this offset, records have kept their own.
	next     []int64 // the place of the next record that has not
	unseen   []int64 // the records of the topic that the source has not shown
	// unproven says that records count as removed or erased, and no later one has shown that the topic's
	// records came from this source.
	unproven []bool

	// With Append, a record may be anywhere.
	matcher *imports.Matcher
	written map[string]bool  // the keys of a compacted topic that get a record
	skipped map[string]int64 // by key: the lines that may be erased events
	// isSkipped says that the present line is one of those.
	isSkipped bool

	present, removed, finished int64
}

// loadTarget reads the fingerprints of the topic's records.
func (j *job) loadTarget(ctx context.Context) error {
	ends, err := j.Library.EndOffsets(ctx, j.Topic)
	if err != nil {
		return err
	}
	if copy(j.ends, ends[j.Topic]); len(ends[j.Topic]) != len(j.ends) {
		return fmt.Errorf("topic %s has just got more partitions; run the command again", j.Topic)
	}
	if j.Append && j.target.effective.isCompacted() && !j.survey.untimed && !j.target.effective.setsTimes() {
		j.newer = map[string]int64{}
	}
	j.stored = imports.Stored{EventStore: j.isEventStore, SetsTimes: j.target.effective.setsTimes(), Renumbered: true, ErasedInSource: j.survey.erased}
	read, partition := int64(0), int32(0)
	versions := map[string]int64{} // of the next events, in the present partition
	j.Progress("reading what the topic has", 0, 0)
	return j.read(ctx, j.Topic, ends, func(r *recordline.Record) error {
		read += sizeOf(r)
		j.Progress("reading what the topic has", read, 0)
		j.stored.Add(r)
		j.counts[r.Partition]++
		if j.Append && j.isEventStore && r.Key != nil {
			if r.Partition != partition {
				partition = r.Partition
				clear(versions)
			}
			j.stored.AddVersion(r, versions[string(r.Key)])
			versions[string(r.Key)]++
		}
		if j.newer != nil && r.Key != nil && r.Timestamp > j.newer[string(r.Key)] {
			j.newer[string(r.Key)] = r.Timestamp
		}
		if j.isMarked(r) || j.KeepVersions && j.Append && j.isEventStore && r.Key != nil {
			j.lengths[string(r.Key)]++
		}
		return nil
	})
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

// compare visits the committed records of the source, and counts those that need no write.
func (j *job) compare(ctx context.Context, step string, visit func(r *recordline.Record, partition int32, isMissing bool) error) (*comparison, error) {
	c := &comparison{job: j, keptEnds: j.findKeptEnds(), unproven: make([]bool, len(j.ends)), written: map[string]bool{}, skipped: map[string]int64{}}
	c.next, c.unseen = slices.Clone(c.keptEnds), slices.Clone(j.counts)
	lacks, added := c.lacksInPlace, map[string]int64{}
	if j.Append {
		lacks, c.matcher = c.lacksAnywhere, j.stored.NewMatcher()
	}
	err := j.eachRecord(ctx, step, func(r *recordline.Record, partition int32) error {
		isMissing, err := lacks(r, partition)
		if isMissing {
			isMissing, err = c.isUnfinished(r)
		}
		if isMissing && j.isMarked(r) {
			err = r.CheckVersion(j.lengths[string(r.Key)] + added[string(r.Key)])
			added[string(r.Key)]++
		}
		if err != nil || c.isSkipped && r.Truncates() { // A marker that is left out must have no effect.
			return err
		}
		return visit(r, partition, isMissing)
	})
	if partition := slices.Index(c.unproven, true); err == nil && partition >= 0 {
		err = otherRecords("partition %d of topic %s has deleted records, which may not have been these", partition, j.Topic)
	}
	return c, err
}

// findKeptEnds returns up to where an earlier import has kept the offsets of its source.
func (j *job) findKeptEnds() []int64 {
	ends := make([]int64, len(j.ends))
	if o := j.target.origin(); o.Digest != "" && j.canKeepOffsets() {
		copy(ends, j.ends) // The origin has no room for the ends of many thousand partitions.
		copy(ends, o.Ends)
	}
	return ends
}

// lacksInPlace is for a topic that only imports of this source have written to.
func (c *comparison) lacksInPlace(r *recordline.Record, partition int32) (bool, error) {
	at := imports.Position{Partition: partition, Offset: r.Offset}
	if !r.IsCopy() || r.Offset >= c.keptEnds[partition] {
		at.Offset = c.next[partition]
		c.next[partition]++
	}
	if at.Offset >= c.ends[partition] {
		if c.isEventStore && c.unseen[partition] > 0 { // This may be one of them, and even an erased one.
			return false, otherRecords("partition %d of topic %s has events that the source lacks", partition, c.Topic)
		}
		return true, nil
	}
	switch verdict := c.stored.At(r, at); verdict {
	case imports.Missing: // Writing it again would undo a compaction or a trim.
		c.removed, c.unproven[partition] = c.removed+1, true
	case imports.Present, imports.MaybeErased:
		c.unseen[partition]--
		c.present, c.unproven[partition] = c.present+1, verdict == imports.MaybeErased
	case imports.ReusedID:
		return false, c.reusedID(r, at)
	case imports.Displaced, imports.MaybePresent, imports.BeforeErasure:
		return false, otherRecords("topic %s has another record at offset %d of partition %d", c.Topic, at.Offset, partition)
	}
	return false, nil
}

func (c *comparison) lacksAnywhere(r *recordline.Record, partition int32) (bool, error) {
	// Compaction keeps a key's last record, so an older one must not be written without its successors.
	if c.written[string(r.Key)] {
		return true, nil
	}
	verdict, at := c.matcher.Match(r, imports.Position{Partition: partition, Offset: r.Offset})
	c.isSkipped = c.SkipErased && (verdict == imports.MaybeErased || verdict == imports.BeforeErasure)
	switch {
	case verdict == imports.Present, verdict == imports.MaybePresent && c.SkipEqual:
		c.present++
		return false, nil
	case verdict == imports.MaybePresent:
		return false, command.WithHint(fmt.Errorf("topic %s replaces times, and offset %d of partition %d may be a copy of a line or only look like it, so nothing was imported", c.Topic, at.Offset, at.Partition),
			"add --skip-equal if you are repeating this import, or else give the topic message.timestamp.type=CreateTime during it")
	case verdict == imports.ReusedID:
		return false, c.reusedID(r, at)
	case c.isSkipped:
		c.skipped[string(r.Key)]++
		return false, nil
	case verdict == imports.BeforeErasure:
		return false, command.WithHint(fmt.Errorf("stream %.100q was erased, and the input has an event from before that erasure, so nothing was imported", r.Key),
			"leave such events out with --skip-erased")
	case verdict == imports.MaybeErased:
		return false, command.WithHint(fmt.Errorf("a record without an id may be an erased event of stream %.100q, so nothing was imported", r.Key),
			"give it the header ce_id if it is new, or leave such records out with --skip-erased")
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

func (c *comparison) reusedID(r *recordline.Record, at imports.Position) error {
	return command.WithHint(fmt.Errorf("stream %.100q of topic %s has another event with the same id at offset %d, so nothing was imported", r.Key, c.Topic, at.Offset), "use a new name")
}

func otherRecords(format string, args ...any) error {
	return command.WithHint(fmt.Errorf(format+", so nothing was imported", args...), "use a new name, or add the records that it lacks with --append")
}
