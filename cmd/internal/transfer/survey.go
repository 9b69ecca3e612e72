package transfer

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/log/record"
)

// A survey is what the first pass over a source has found.
type survey struct {
	topic *recordline.Topic // nil if the source is not an export
	// partitions is the number of partitions of the source's topic, or 0 if that is unknown.
	partitions int32
	all        extent
	untimed    bool // Some record has no time.
	crc        crcFit
	// highest is the highest partition that a line without an offset asks for, or -1.
	highest int32
	// disorder describes the first copy whose offset is not above that of the one before it, or is "".
	disorder string
	// marked has the keys of the streams with the marker of a truncation.
	marked map[string]bool
	erased map[string]bool // the keys of erased events
	// digest identifies the source, so that no other one continues its import.
	digest string

	// These compare the lines with the partitions of the source's topic.
	unplaced bool // Some line lacks its offset or a valid partition.
	unhashed bool // Some key is not in the partition that an event store would choose.
	sparse   bool // Some offsets have no record.

	next map[sourcePartition]int64 // the offset after the last copy
}

type sourcePartition struct {
	topic     string
	partition int32
}

func (j *job) surveySource(ctx context.Context) error {
	enough := errors.New("only the topic is needed")
	topic, err := j.Source(ctx, func(*recordline.Record) error { return enough })
	if err != nil && !errors.Is(err, enough) {
		return err
	}
	j.survey = survey{topic: topic, highest: -1, marked: map[string]bool{}, erased: map[string]bool{}, next: map[sourcePartition]int64{}}
	s, hash, scratch := &j.survey, sha256.New(), []byte(nil)
	s.topic, err = j.Source(ctx, func(r *recordline.Record) error {
		if r.IsAborted() {
			j.result.Aborted++
			return nil
		}
		s.add(r)
		scratch = appendSummary(scratch[:0], *r)
		hash.Write(scratch)
		j.Progress("checking the records", s.all.bytes, 0)
		return nil
	})
	if s.topic != nil {
		s.partitions = s.topic.Partitions
		fmt.Fprint(hash, s.partitions)
	} else {
		s.partitions = s.countPartitions()
	}
	s.digest = fmt.Sprintf("%.8x", hash.Sum(nil))
	return err
}

// countPartitions returns the number of partitions that the copies come from, if those look like all
// partitions of one topic, and otherwise 0.
func (s *survey) countPartitions() int32 {
	count, topics := int32(len(s.next)), map[string]bool{}
	for from := range s.next {
		if topics[from.topic] = true; len(topics) > 1 || from.partition < 0 || from.partition >= count {
			return 0
		}
	}
	return count
}

func appendSummary(b []byte, r recordline.Record) []byte {
	if !r.IsCopy() {
		r.Timestamp = 0 // A time such as "2h ago" differs in each run.
	}
	digest := r.Digest()
	return binary.AppendVarint(binary.AppendVarint(append(b, digest[:]...), int64(r.Partition)), r.Offset)
}

func (s *survey) add(r *recordline.Record) {
	s.all.add(r, r.Partition)
	s.untimed = s.untimed || r.Untimed
	s.unplaced = s.unplaced || s.topic == nil || !r.IsCopy() || r.Topic != "" || r.Partition < 0 || r.Partition >= s.topic.Partitions
	s.unhashed = s.unhashed || s.topic == nil || r.Key != nil && client.PartitionOf(string(r.Key), s.topic.Partitions) != r.Partition
	if !r.IsCopy() {
		s.highest = max(s.highest, r.Partition)
		return
	}
	s.crc.add(r)
	from := sourcePartition{r.Topic, r.Partition}
	if r.Offset < s.next[from] && s.disorder == "" {
		s.disorder = fmt.Sprintf("offset %d follows offset %d", r.Offset, s.next[from]-1)
	}
	s.sparse, s.next[from] = s.sparse || r.Offset > s.next[from], r.Offset+1
	if _, ok := r.Marker(); ok && r.Effect == "" || r.Truncates() {
		s.marked[string(r.Key)] = true
	}
	if r.IsErased() {
		s.erased[string(r.Key)] = true
	}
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
