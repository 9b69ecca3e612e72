package transfer

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/log/record"
)

// A survey is what the first pass over a source has found.
type survey struct {
	topic   *recordline.Topic // nil if the source is not an export
	all     extent
	aborted int64
	untimed bool // Some record has no time.
	// highest is the highest partition that a line without an offset asks for, or -1.
	highest int32
	// disorder describes the first copy whose offset is not above that of the one before it, or is "".
	disorder string
	// marked has the keys of the streams with the marker of a truncation.
	marked map[string]bool
}

func (j *job) surveySource(ctx context.Context) (err error) {
	type origin struct {
		topic     string
		partition int32
	}
	s, next := &j.survey, map[origin]int64{}
	s.highest, s.marked = -1, map[string]bool{}
	s.topic, err = j.Source(ctx, func(r *recordline.Record) error {
		if r.IsAborted() {
			s.aborted++
			return nil
		}
		s.all.add(r, r.Partition)
		j.Progress("checking the records", s.all.bytes, 0)
		if s.untimed = s.untimed || r.Untimed; !r.IsCopy() {
			s.highest = max(s.highest, r.Partition)
			return nil
		}
		from := origin{r.Topic, r.Partition}
		if r.Offset < next[from] && s.disorder == "" {
			s.disorder = fmt.Sprintf("offset %d follows offset %d", r.Offset, next[from]-1)
		}
		next[from] = r.Offset + 1
		if _, ok := r.Marker(); ok && r.Effect == "" || r.Truncates() {
			s.marked[string(r.Key)] = true
		}
		return nil
	})
	return err
}

// An extent sums up records, to compare them with the limits of a topic.
type extent struct {
	records, bytes int64
	largest        int64
	byPartition    map[int32]int64 // bytes
	fullest        int64           // the largest value of byPartition
	timed          bool            // oldest and newest are valid
	oldest, newest int64
	keyless        bool
}

func (e *extent) add(r *recordline.Record, partition int32) {
	if e.records++; e.records == 1 {
		e.byPartition, e.oldest = map[int32]int64{}, math.MaxInt64
	}
	size := sizeOf(r)
	e.byPartition[partition] += size
	e.bytes, e.largest, e.fullest = e.bytes+size, max(e.largest, size), max(e.fullest, e.byPartition[partition])
	if e.keyless = e.keyless || r.Key == nil; !r.Untimed && r.Timestamp >= 0 {
		e.timed, e.oldest, e.newest = true, min(e.oldest, r.Timestamp), max(e.newest, r.Timestamp)
	}
}

// toAccept returns the changes that a topic's configs need for it to accept the records, from now until a time.
func (e *extent) toAccept(c configs, until time.Time) configs {
	changes, unlimited := configs{}, strconv.FormatInt(math.MaxInt64, 10)
	if need := e.largest + record.BatchHeaderBytes; c.isBelow("max.message.bytes", need) {
		changes["max.message.bytes"] = strconv.FormatInt(need, 10)
	}
	if e.keyless && c.isCompacted() {
		changes["cleanup.policy"] = ""
	}
	if e.timed && !c.setsTimes() {
		if c.isBelow("message.timestamp.before.max.ms", until.UnixMilli()-e.oldest) {
			changes["message.timestamp.before.max.ms"] = unlimited
		}
		if c.isBelow("message.timestamp.after.max.ms", e.newest-time.Now().UnixMilli()) {
			changes["message.timestamp.after.max.ms"] = unlimited
		}
	}
	return changes
}

// toKeep returns the changes that a topic's configs need for it to keep the records until a time.
func (e *extent) toKeep(c configs, until time.Time) configs {
	changes := configs{}
	if !c.has("cleanup.policy", "delete") {
		return changes
	}
	if e.timed && !c.setsTimes() && c.isBelow("retention.ms", until.UnixMilli()-e.oldest) {
		changes["retention.ms"] = "-1"
	}
	if c.isBelow("retention.bytes", e.fullest) {
		changes["retention.bytes"] = "-1"
	}
	return changes
}
