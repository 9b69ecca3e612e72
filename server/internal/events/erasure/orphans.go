package erasure

import (
	"context"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// An orphan is a dead letter about a deleted event store. Its event may live on in a restored or imported topic, under
// another name or offset, so no erasure can tell whether it quotes an erased event. Every erasure in an event store
// therefore redacts all orphans, just as it purges all deleted topics.

// An orphanSearch finds the orphans for the erasures of one round.
type orphanSearch struct {
	deleted *meta.DeletedStores
	found   *letterSet
}

// scan reads the part of a partition that has letters with the names of deleted event stores. It also adds the letters
// that are already redacted, because their old bytes may still be on a disk.
func (s *orphanSearch) scan(
	ctx context.Context, p Partition, id record.Partition, start record.Offset, known *letterTopics,
) error {
	span := offsetRange{from: known.end}
	for name, offsets := range known.ranges {
		if s.deleted.HasName(name) {
			span = offsetRange{min(span.from, offsets.from), max(span.to, offsets.to)}
		}
	}
	return p.Scan(ctx, max(start, span.from), span.to, func(e *subscription.Event) bool {
		subject, isLetter := delivery.SubjectOf(&record.Record{Headers: e.Headers})
		if isLetter && s.deleted.Had(dated(subject, e.Timestamp)) {
			s.found.add(layout.ErasedRecord{Partition: id, Offset: e.Offset, Timestamp: e.Timestamp})
		}
		return true
	})
}

// dated adds the timestamp of a letter to its subject, which tells topics of the same name apart.
func dated(subject delivery.Subject, timestamp int64) meta.LetterSubject {
	return meta.LetterSubject{
		Topic: subject.Topic, Partition: subject.Partition, Offset: subject.Offset, Failed: timestamp,
	}
}
