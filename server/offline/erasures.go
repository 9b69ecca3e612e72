package offline

import (
	"context"
	"errors"
	"slices"

	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/imports"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/erasure"
	"github.com/stela-db/stela/server/internal/queues/delivery"
	"github.com/stela-db/stela/server/internal/recovery"
)

// A Stored describes a topic of the directory to a cluster that may have erased some of it since.
type Stored struct {
	imports.Original
	EventStore bool
	Partitions map[int32]record.Partition // those that have had records
}

// laterErasures are what Export leaves out of one topic, although the directory has it.
type laterErasures struct {
	streams map[string]int64
	// inherited has the streams of the topic that this one was restored from. They cover only the copied events.
	inherited map[string]int64
	records   map[imports.ErasedRecord]bool
	// subjects has the erased records that the topic's dead letters may be about. They name no queue.
	subjects map[delivery.Subject]bool
}

// RepeatErasures makes Export redact what a cluster has erased of a topic, as the cluster did. It also
// asks about the original of a restored copy, and about the topics that dead letters are about.
func (r *Reader) RepeatErasures(ctx context.Context, name string, ask func(Stored) (*imports.Erasures, error)) error {
	topic := r.broker.View().TopicByName(name)
	if topic == nil || r.erased[name] != nil {
		return nil
	}
	found, err := r.askAbout(imports.Original{Name: name, ID: topic.ID}, topic.Options.EventStore, ask)
	if err != nil {
		return err
	}
	inherited := &imports.Erasures{}
	if original, id := topic.RestoredFrom(); original != "" {
		if inherited, err = r.askAbout(imports.Original{Name: original, ID: id}, topic.Options.EventStore, ask); err != nil {
			return err
		}
	}
	later := &laterErasures{streams: found.Streams, inherited: inherited.Streams, records: map[imports.ErasedRecord]bool{}, subjects: map[delivery.Subject]bool{}}
	for _, erased := range slices.Concat(found.Records, inherited.Records) {
		later.records[erased] = true
	}
	if r.erased[name] = later; !topic.Options.TakesDeadLetters {
		return nil
	}
	return r.findErasedSubjects(ctx, name, ask)
}

// askAbout describes a topic to ask. The directory may lack it, if it is the original of a copy.
func (r *Reader) askAbout(original imports.Original, isEventStore bool, ask func(Stored) (*imports.Erasures, error)) (*imports.Erasures, error) {
	stored := Stored{Original: original, EventStore: isEventStore, Partitions: map[int32]record.Partition{}}
	if topic := r.broker.View().TopicByName(original.Name); topic != nil && topic.ID == original.ID {
		stored.EventStore = isEventStore || topic.Options.EventStore // The original may have been converted since the copy.
		_, ends, err := r.Bounds(original.Name)
		if err != nil {
			return nil, err
		}
		for number, p := range topic.Partitions {
			if ends[number] > 0 {
				stored.Partitions[int32(number)] = p.Partition
			}
		}
	}
	return ask(stored)
}

// Redacts reports whether RepeatErasures has made Export redact the versions of a stream below before.
func (r *Reader) Redacts(topic string, key []byte, before int64) bool {
	later := r.erased[topic]
	return later != nil && later.streams[imports.HashKey(key)] >= before
}

func (r *Reader) findErasedSubjects(ctx context.Context, letters string, ask func(Stored) (*imports.Erasures, error)) error {
	topics, subjects := map[string]bool{}, r.erased[letters].subjects
	_, err := r.Export(ctx, letters, func(line *recordline.Record) error {
		if subject, isLetter := delivery.SubjectOf(line.Content()); isLetter {
			topics[subject.Topic] = true
		}
		return nil
	})
	for name := range topics {
		if err = errors.Join(err, r.RepeatErasures(ctx, name, ask)); err != nil {
			return err
		}
		if later := r.erased[name]; later == nil || len(later.streams)+len(later.inherited)+len(later.records)+len(later.subjects) == 0 {
			continue
		}
		_, err = r.Export(ctx, name, func(line *recordline.Record) error {
			if subject, _ := delivery.SubjectOf(line.Content()); line.IsErased() || r.erased[name].isAbout(subject) {
				subjects[delivery.Subject{Topic: name, Partition: line.Partition, Offset: record.Offset(line.Offset)}] = true
			}
			return nil
		})
	}
	return err
}

func (e *laterErasures) isAbout(subject delivery.Subject) bool {
	subject.Queue = ""
	return e.subjects[subject]
}

// eraseLater redacts a line if it was erased later. For an event, it returns the version before which its
// stream is then erased, or 0.
func (r *Reader) eraseLater(topic *meta.Topic, line *recordline.Record) (before int64, err error) {
	later := r.erased[topic.Name]
	if later == nil {
		return 0, nil
	}
	content, isErased := line.Content(), false
	if line.Key == nil {
		isErased = later.records[imports.ErasedRecord{Partition: line.Partition, Offset: line.Offset, Timestamp: line.Timestamp}]
	} else if len(later.streams)+len(later.inherited) > 0 {
		if before, err = r.erasedBefore(topic, later, line); err == nil && before > 0 {
			isErased, before, err = r.isBefore(topic, line, before)
		}
	}
	if isErased {
		erasure.Redact(content)
	} else if len(later.subjects) > 0 {
		if subject, isLetter := delivery.SubjectOf(content); isLetter && later.isAbout(subject) {
			delivery.RedactLetter(content, false)
		}
	}
	line.Key, line.Value, line.Headers = content.Key, content.Value, content.Headers
	return before, err
}

// erasedBefore returns the version before which the stream of a line was erased later, or 0.
func (r *Reader) erasedBefore(topic *meta.Topic, later *laterErasures, line *recordline.Record) (int64, error) {
	hash := imports.HashKey(line.Key)
	own, inherited := later.streams[hash], later.inherited[hash]
	if inherited <= own || !topic.HasCopied(line.Partition, record.Offset(line.Offset)) {
		return own, nil
	}
	copied, err := recovery.CopiedVersions(r.index, topic, line.Key)
	if copied > 0 { // Otherwise the topic has no versions yet.
		inherited = min(inherited, copied)
	}
	return max(own, inherited), err
}

// isBefore reports whether an event has a version below another, and limits that one to the stream's end. Before
// a conversion is complete, nothing tells which versions the records of a key will get, so all of them count.
func (r *Reader) isBefore(topic *meta.Topic, line *recordline.Record, before int64) (is bool, limited int64, _ error) {
	if !topic.Options.EventStore {
		return true, 0, nil
	}
	p, err := r.broker.PartitionOf(topic, line.Partition)
	if err != nil {
		return false, 0, err
	}
	newest, err := r.index.Versions(p.ID(), line.Key, -1, 1, true)
	if err != nil || len(newest) == 0 || newest[0].Offset < record.Offset(line.Offset) {
		return true, 0, err
	}
	version, _, err := p.PlaceInStream(line.Key, record.Offset(line.Offset))
	return version < before, min(before, newest[0].Version+1), err
}
