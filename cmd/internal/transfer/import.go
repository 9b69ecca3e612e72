package transfer

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/server/imports"
	"github.com/stela-db/stela/server/offline"
)

// A Request describes an import.
type Request struct {
	Topic      string
	Source     Source
	Label      string            // tells a person which source an unfinished topic has
	Partitions int32             // 0 for those of the source
	Configs    map[string]string // replace those of the source
	// Append allows the topic to have other records.
	Append bool
	// KeepVersions refuses to append an event behind others that its original did not follow.
	KeepVersions bool
	// KeepOffsets fails unless all records keep their offsets.
	KeepOffsets bool
	// Groups are the source's consumer groups and queues that are to continue in the topic.
	Groups []offline.Group
	// Original identifies the topic that a backup has the source from, and is otherwise zero.
	Original imports.Original
	// SkipErased leaves out the lines that may be erased events of the topic, instead of failing.
	SkipErased bool
	// SkipEqual takes equal bytes for the same record in a topic that replaces times, instead of failing.
	SkipEqual bool
	// Upload posts JSON Lines to the topic's records in the HTTP API, which is how copied markers truncate
	// their streams. Without lines, it only checks that the API responds and that the user may truncate.
	Upload func(ctx context.Context, lines []byte) error
}

// A Result counts what became of the source's records.
type Result struct {
	Topic    string `json:"topic"`
	Created  bool   `json:"created"`
	Imported int64  `json:"imported"`
	Present  int64  `json:"present"` // The topic had them already.
	Removed  int64  `json:"removed"` // The topic has compacted or expired them, or has newer values of their keys.
	Aborted  int64  `json:"aborted"`
	Skipped  int64  `json:"skipped"`            // They may be events that the topic has erased.
	Finished int64  `json:"finished,omitempty"` // They are left out, because the queues would run them again.

	KeptOffsets bool     `json:"keptOffsets"`
	Groups      []string `json:"groups,omitempty"` // The groups and queues that have got their positions.
}

// A job is the state of one import.
type job struct {
	*Cluster
	Request
	result Result
	survey survey
	target *liveTopic

	isEventStore bool
	isClosed     bool // The topic is closed, or will be created so.
	hashesKeys   bool // The topic's earlier records have had their keys hashed, so the source's must follow them.
	movesKeys    bool // A pass has put the copy of a record with a key into another partition than its original.

	// These describe an open topic before the first write.
	ends    []int64
	counts  []int64 // of the records, by partition
	stored  imports.Stored
	lengths map[string]int64 // of the streams with a marker in the source; with KeepVersions and Append, of all
	// newer has the latest timestamp of each key that is newer in a compacted topic than in the source. Until
	// keepNewer has run, it has all keys of the topic. It is nil without Append.
	newer map[string]int64
}

// Import writes the records of a source that a topic lacks, and creates the topic if necessary. It reads
// the whole source first, and changes nothing if that is invalid or does not fit the topic.
func (c *Cluster) Import(ctx context.Context, request Request) (Result, error) {
	j := &job{Cluster: c, Request: request, result: Result{Topic: request.Topic}, lengths: map[string]int64{}}
	for _, step := range []func(context.Context) error{j.surveySource, j.findTarget, j.checkSource, j.followTarget, j.orderKeys, j.chooseOffsets, j.checkGroups, j.prepareTarget} {
		if err := step(ctx); err != nil {
			return j.result, err
		}
	}
	for _, step := range []func(context.Context) error{j.configureQueues, j.write, j.tightenConfigs} {
		if err := step(ctx); err != nil {
			hint := "the same command resumes it"
			if j.Append && !j.isClosed && j.survey.unplaced {
				hint += ", but adds the lines again that have neither an id nor an offset"
			}
			return j.result, command.WithHint(fmt.Errorf("the import is unfinished: %w", err), "%s", hint)
		}
	}
	if j.survey.sparse && j.canKeepOffsets() && !j.result.KeptOffsets && !j.Append && j.result.Imported > 0 {
		j.Note("the records may have other offsets than in the source; %s", offsetsNeed)
	}
	if j.movesKeys && j.result.Imported > 0 {
		j.Note("keys have moved to other partitions than in the source; producers must hash them as Java's client does, " +
			"so give kcat and librdkafka partitioner=murmur2_random")
	}
	var err error
	if !j.isClosed { // Otherwise fill has placed them.
		err = j.restoreGroups(ctx)
	}
	slices.Sort(j.result.Groups)
	return j.result, err
}

func (j *job) checkSource(ctx context.Context) error {
	s, effective := &j.survey, j.target.effective
	j.isEventStore = effective.isEventStore()
	switch {
	case s.highest >= j.target.Partitions:
		return fmt.Errorf("a record is for partition %d, and topic %s has 0 to %d; give it more partitions", s.highest, j.Topic, j.target.Partitions-1)
	case s.disorder != "" && (j.isEventStore || effective.isCompacted()):
		return command.WithHint(fmt.Errorf("%s in the source, and the order matters in topic %s", s.disorder, j.Topic),
			"sort the records with \"jq -s 'unique_by(.partition, .offset, .topic)'\"")
	case j.isEventStore && len(s.marked) > 0:
		if err := j.Upload(ctx, nil); err != nil {
			return command.WithHint(err, "nothing was imported; truncated streams need the HTTP API (--http) and the permission Delete on the topic")
		}
	}
	return nil
}

const offsetsNeed = "they keep them only in a new topic with the same partitions"

func (j *job) canKeepOffsets() bool {
	s := &j.survey
	return j.keepsPartitions() && !s.unplaced && s.disorder == "" && (!j.isEventStore || !s.unhashed)
}

func (j *job) chooseOffsets(context.Context) error {
	j.result.KeptOffsets = j.isClosed && j.canKeepOffsets() || j.target.origin().Digest == j.survey.digest
	if j.KeepOffsets && !j.result.KeptOffsets {
		return command.WithHint(fmt.Errorf("groups and queues need the offsets that the records would lose in topic %s, so nothing was imported", j.Topic), offsetsNeed)
	}
	return nil
}

// prepareTarget creates the topic, or compares it with the source.
func (j *job) prepareTarget(ctx context.Context) error {
	j.ends, j.counts = make([]int64, j.target.Partitions), make([]int64, j.target.Partitions)
	switch {
	case j.result.Created:
		if len(j.survey.marked) > 0 || len(j.Groups) > 0 && !j.result.KeptOffsets {
			if _, err := j.compare(ctx, "checking the records", func(*recordline.Record, int32, bool) error { return nil }); err != nil {
				return err
			}
		}
		return j.createTarget(ctx)
	case j.isClosed:
		return nil
	}
	if err := j.loadTarget(ctx); err != nil {
		return err
	}
	if err := j.keepNewer(ctx); err != nil {
		return err
	}
	return j.checkTarget(ctx)
}

// checkTarget returns an error unless an open topic can take the records that it lacks.
func (j *job) checkTarget(ctx context.Context) error {
	var missing extent
	unmatched := maps.Clone(j.lengths)
	c, err := j.compare(ctx, "comparing", func(r *recordline.Record, partition int32, isMissing bool) error {
		if isMissing {
			missing.add(r, partition)
		}
		if j.KeepVersions && j.Append && r.Key != nil && unmatched[string(r.Key)] > 0 {
			if isMissing {
				return command.WithHint(fmt.Errorf("stream %.100q of topic %s has other events, which the restored ones would follow, so nothing was imported", r.Key, j.Topic), "use a new name")
			}
			unmatched[string(r.Key)]--
		}
		return nil
	})
	switch {
	case err != nil:
		return err
	case !j.Append && c.present == 0 && j.survey.all.records > 0 && slices.Max(j.ends) > 0:
		return otherRecords("topic %s is in use and has none of these records", j.Topic)
	case c.removed > 0 && !j.target.effective.isCompacted():
		j.Note("topic %s has expired or trimmed %d of the records; to get them back, use a new name or --append", j.Topic, c.removed)
	}
	for _, key := range slices.Sorted(maps.Keys(c.skipped)) {
		j.result.Skipped += c.skipped[key]
		j.Note("skipping %d records that may be erased events of stream %.100q", c.skipped[key], key)
	}
	if c.finished > 0 {
		j.Note("leaving out %d jobs that the topic's queues had finished; to get them too, use a new name", c.finished)
	}
	j.result.Present, j.result.Removed, j.result.Finished = c.present, c.removed, c.finished
	return j.checkLimits(&missing)
}

// eachRecord visits the committed records of the source, with their partitions in the topic.
func (j *job) eachRecord(ctx context.Context, step string, visit func(r *recordline.Record, partition int32) error) error {
	done, versions := int64(0), map[string]int64{}
	_, err := j.Source(ctx, func(r *recordline.Record) error {
		if r.IsAborted() {
			return nil
		}
		done += sizeOf(r)
		if j.Progress(step, done, j.survey.all.bytes); j.isMarked(r) {
			r.AssumeEffect(versions[string(r.Key)])
			versions[string(r.Key)]++
		}
		partition := j.partitionOf(r)
		j.movesKeys = j.movesKeys || r.Key != nil && r.Partition >= 0 && r.Partition != partition
		return visit(r, partition)
	})
	if err == nil && done != j.survey.all.bytes {
		err = fmt.Errorf("the source of topic %s changed while it was read", j.Topic)
	}
	return err
}

// isMarked reports whether a record is an event of a stream that has the marker of a truncation.
func (j *job) isMarked(r *recordline.Record) bool {
	return j.isEventStore && r.Key != nil && j.survey.marked[string(r.Key)]
}

// write stores the missing records, and then truncates the streams as their markers say.
func (j *job) write(ctx context.Context) error {
	if j.isClosed {
		return j.fill(ctx)
	}
	w := j.newWriter()
	var markers markerLines
	_, err := j.compare(ctx, "importing", func(r *recordline.Record, partition int32, isMissing bool) error {
		if j.isMarked(r) {
			markers.add(r, partition)
		}
		if !isMissing {
			return nil
		}
		j.result.Imported++
		return w.add(ctx, partition, r)
	})
	if err == nil {
		err = w.flushAll(ctx)
	}
	if err != nil {
		return err
	}
	return j.truncateStreams(ctx, markers)
}

// markerLines are the lines that truncate their streams.
type markerLines [][]byte

func (m *markerLines) add(r *recordline.Record, partition int32) {
	if line := *r; line.Truncates() {
		line.Partition = partition
		*m = append(*m, append(line.Append(nil), '\n'))
	}
}

// truncateStreams uploads markers that the topic has already, which gives them their effect.
func (j *job) truncateStreams(ctx context.Context, markers markerLines) (err error) {
	const markersPerUpload = 100 // Each is a write of its own, and a request has seconds.
	j.Progress("truncating streams", 0, 0)
	for some := range slices.Chunk(markers, markersPerUpload) {
		if err == nil {
			err = j.Upload(ctx, slices.Concat(some...))
		}
	}
	return err
}
