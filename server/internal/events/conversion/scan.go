package conversion

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// A scannedRun is a copy of a stored run, with the events in it.
type scannedRun struct {
	batches []byte
	events  []event
	// bytes is an upper bound on what the run and its versions take in an entry.
	bytes int
	// obstacle describes the first record that has a key and is not among the events.
	obstacle string
}

// An event is a stored record that belongs to a stream.
type event struct {
	key    string
	offset record.Offset
	id     streams.EventID
}

// scan reads a run and finds its events from an offset on, outside of aborted transactions.
func (c *Converter) scan(p *partition, run *index.Run, from record.Offset, aborted []cleaner.Aborted) (scannedRun, error) {
	stored, release, err := p.shard.ReadRun(run)
	if err != nil {
		return scannedRun{}, err
	}
	defer release()
	found := scannedRun{batches: bytes.Clone(stored), bytes: len(stored)}
	for len(stored) > 0 {
		var batch record.Batch
		if batch, stored, err = record.NextBatch(stored); err != nil {
			return scannedRun{}, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		found.bytes += record.RowBytes
		if batch.IsControl() || isAborted(batch, aborted) {
			continue
		}
		for r, err := range c.config.Records(batch) {
			if err != nil {
				return scannedRun{}, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
			}
			if offset := batch.Offset(&r); r.Key != nil && offset >= from {
				found.add(p, &r, offset)
			}
		}
	}
	if len(found.events) > 0 && found.bytes > c.config.MaxRunBytes {
		found.events = nil
		found.obstacle = fmt.Sprintf("the records at offset %d of partition %d take %d bytes with their versions, and the limit is %d; copy them to a new event store in smaller batches",
			run.First, p.number, found.bytes, c.config.MaxRunBytes)
	}
	return found, nil
}

// add adds a record that has a key, or notes why it cannot be an event.
func (s *scannedRun) add(p *partition, r *record.Record, offset record.Offset) {
	id, problem := streams.StoredEventID(r, p.number, len(p.topic.Partitions))
	if problem == "" {
		s.events = append(s.events, event{key: string(r.Key), offset: offset, id: id})
		s.bytes += streams.VersionBytes(r.Key)
		return
	}
	s.obstacle = cmp.Or(s.obstacle, fmt.Sprintf("the record at offset %d of partition %d %s; copy the records to a new event store", offset, p.number, problem))
}

func isAborted(batch record.Batch, aborted []cleaner.Aborted) bool {
	return batch.IsTransactional() && slices.ContainsFunc(aborted, func(a cleaner.Aborted) bool {
		return a.ProducerID == batch.ProducerID() && a.First <= batch.BaseOffset() && batch.BaseOffset() <= a.Last
	})
}
