package transfer

import (
	"context"
	"fmt"
	"slices"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/server/streams"
)

// A Request describes an import.
type Request struct {
	Topic      string
	Source     Source
	Partitions int32             // 0 for those of the source
	Configs    map[string]string // replace those of the source
	// Append allows the topic to have other records.
	Append bool
	// KeepVersions refuses to append an event behind others that its original did not follow.
	KeepVersions bool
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
}

// A job is the state of one import.
type job struct {
	*Cluster
	Request
	result Result
	survey survey
	target *liveTopic

	isEventStore bool
	ignoresTimes bool // Some records get the time of their write, so times are not compared.

	// These describe the topic's partitions before the first write.
	ends    []int64
	stored  [][]storedRecord         // ordered by offset, or with Append by digest
	events  map[string][]storedEvent // by key: each stream that has a marker in the source
	lengths map[string]int64         // of all streams, with KeepVersions and Append
	// newer has the latest timestamp of each key that is newer in a compacted topic than in the source. Until
	// keepNewer has run, it has all keys of the topic. It is nil without Append.
	newer map[string]int64

	erased         recordline.ErasedTimes
	erasedAt       recordline.ErasedInstants
	erasedCounts   map[string]int // by key: the erased events without an id
	takenForErased int64          // records that the last comparison has matched only by their key and time
}

// Import writes the records of a source that a topic lacks, and creates the topic if necessary. It reads
// the whole source first, and changes nothing if that is invalid or does not fit the topic.
func (c *Cluster) Import(ctx context.Context, request Request) (Result, error) {
	j := &job{Cluster: c, Request: request, result: Result{Topic: request.Topic}, events: map[string][]storedEvent{}, lengths: map[string]int64{}}
	for _, step := range []func(context.Context) error{j.surveySource, j.findTarget, j.checkSource, j.prepareTarget} {
		if err := step(ctx); err != nil {
			return j.result, err
		}
	}
	for _, step := range []func(context.Context) error{j.write, j.tightenConfigs} {
		if err := step(ctx); err != nil {
			return j.result, command.WithHint(fmt.Errorf("the import is unfinished: %w", err), "the same command resumes it")
		}
	}
	return j.result, nil
}

func (j *job) checkSource(ctx context.Context) error {
	s, effective := &j.survey, j.target.effective
	j.isEventStore, j.ignoresTimes = effective.isEventStore(), s.untimed || effective.setsTimes()
	switch {
	case s.highest >= j.target.Partitions:
		return fmt.Errorf("a record is for partition %d, and topic %s has 0 to %d; give it more partitions", s.highest, j.Topic, j.target.Partitions-1)
	case s.disorder != "" && (j.isEventStore || effective.isCompacted()):
		return command.WithHint(fmt.Errorf("%s in the source, and the order matters in topic %s", s.disorder, j.Topic),
			"sort the records with \"jq -s 'unique_by(.partition, .offset)'\"")
	case j.isEventStore && len(s.marked) > 0:
		if err := j.Upload(ctx, nil); err != nil {
			return command.WithHint(err, "nothing was imported; truncated streams need the HTTP API (--http) and the permission Delete on the topic")
		}
	}
	return nil
}

// prepareTarget creates the topic, or compares it with the source.
func (j *job) prepareTarget(ctx context.Context) error {
	j.ends, j.stored = make([]int64, j.target.Partitions), make([][]storedRecord, j.target.Partitions)
	if j.result.Created {
		if len(j.survey.marked) > 0 {
			if err := j.compare(ctx, "checking the truncations", func(*recordline.Record, int32, bool) error { return nil }); err != nil {
				return err
			}
		}
		return j.createTarget(ctx)
	}
	if err := j.loadTarget(ctx); err != nil {
		return err
	}
	if err := j.keepNewer(ctx); err != nil {
		return err
	}
	var missing extent
	err := j.compare(ctx, "comparing", func(r *recordline.Record, partition int32, isMissing bool) error {
		if isMissing {
			missing.add(r, partition)
		}
		if unmatched := j.lengths[string(r.Key)]; unmatched > 0 && r.Key != nil {
			if isMissing {
				return command.WithHint(fmt.Errorf("stream %.100q of topic %s has other events, which the restored ones would follow, so nothing was imported", r.Key, j.Topic), "use a new name")
			}
			j.lengths[string(r.Key)]--
		}
		return nil
	})
	switch {
	case err != nil:
		return err
	case !j.Append && j.result.Present == 0 && j.survey.all.records > 0 && slices.Max(j.ends) > 0:
		return otherRecords("topic %s is in use and has none of these records", j.Topic)
	case j.result.Removed > 0 && !j.target.effective.isCompacted():
		j.Note("topic %s has expired or trimmed %d of the records; to get them back, use a new name or --append", j.Topic, j.result.Removed)
	}
	if j.takenForErased > 0 {
		j.Note("took %d of the records for erased events with the same key and time; give those that are new the header ce_id", j.takenForErased)
	}
	return j.checkLimits(&missing)
}

// compare visits the committed records of the source, and counts those that need no write.
func (j *job) compare(ctx context.Context, step string, visit func(r *recordline.Record, partition int32, isMissing bool) error) error {
	c, done := j.newComparison(), int64(0)
	inSource, added := map[string]int64{}, map[string]int{}
	_, err := j.Source(ctx, func(r *recordline.Record) error {
		if r.IsAborted() {
			return nil
		}
		done += sizeOf(r)
		j.Progress(step, done, j.survey.all.bytes)
		partition := j.partitionOf(r)
		isMissing, err := c.lacks(r, partition, inSource[string(r.Key)])
		if err == nil && j.isMarked(r) {
			key := string(r.Key)
			r.AssumeEffect(inSource[key])
			if inSource[key]++; isMissing {
				err = r.CheckVersion(int64(len(j.events[key]) + added[key]))
				added[key]++
			}
		}
		if err != nil {
			return err
		}
		return visit(r, partition, isMissing)
	})
	if err == nil && done != j.survey.all.bytes {
		err = fmt.Errorf("the source of topic %s changed while it was read", j.Topic)
	}
	if partition := slices.Index(c.unproven, true); err == nil && partition >= 0 {
		err = otherRecords("partition %d of topic %s has deleted records, which may not have been these", partition, j.Topic)
	}
	j.result.Present, j.result.Removed, j.result.Aborted = c.present, c.removed, j.survey.aborted
	j.takenForErased = c.guessed
	return err
}

// isMarked reports whether a record is an event of a stream that has the marker of a truncation.
func (j *job) isMarked(r *recordline.Record) bool {
	return j.isEventStore && r.Key != nil && j.survey.marked[string(r.Key)]
}

func (j *job) keepsPartitions() bool {
	return j.survey.topic != nil && j.survey.topic.Partitions == j.target.Partitions
}

// partitionOf keeps the choice of the original producer where it can, since not all hash keys alike.
func (j *job) partitionOf(r *recordline.Record) int32 {
	if r.Key != nil && (j.isEventStore || r.Partition < 0 || r.IsCopy() && !j.keepsPartitions()) {
		return streams.PartitionFor(r.Key, int(j.target.Partitions))
	}
	return max(r.Partition, 0) % j.target.Partitions
}

// write stores the missing records, and then truncates the streams as their markers say.
func (j *job) write(ctx context.Context) error {
	w := j.newWriter()
	var markers [][]byte
	err := j.compare(ctx, "importing", func(r *recordline.Record, partition int32, isMissing bool) error {
		if j.isMarked(r) && r.Truncates() {
			r.Partition = partition
			markers = append(markers, append(r.Append(nil), '\n'))
		}
		if !isMissing {
			return nil
		}
		j.result.Imported++
		return w.add(ctx, partition, r)
	})
	if err == nil {
		err = w.finish(ctx)
	}
	const markersPerUpload = 100 // Each is a write of its own, and a request has seconds.
	j.Progress("truncating streams", 0, 0)
	for some := range slices.Chunk(markers, markersPerUpload) {
		if err == nil {
			err = j.Upload(ctx, slices.Concat(some...))
		}
	}
	return err
}
