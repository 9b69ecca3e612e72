package streams

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
)

// A batch of a Kafka producer may hold events of many callers, some of which were stored before as part of another batch.
// RemoveStored leaves those out. When the same batch is sent once more, its records without an id are recognized as a part of
// what was stored the first time.

// RemoveStored returns a batch without the events that their streams have already, or nil when all are new. Call it after
// Check.
func (sq *Sequencer) RemoveStored(sent record.Batch, batch *Batch) (*record.Builder, error) {
	for i := range batch.records {
		if batch.records[i].known() {
			return sq.withoutStored(sent, batch)
		}
	}
	return nil, nil
}

// known reports whether the stream, or the batch before this record, has the event.
func (r *batchRecord) known() bool { return r.stored || r.isRepeat }

func (sq *Sequencer) withoutStored(sent record.Batch, batch *Batch) (*record.Builder, error) {
	batch.CloneKeys()
	builder := record.NewBuilder()
	builder.Codec = sent.Codec()
	next := 0
	for r, err := range sq.config.Records(sent) {
		if err != nil {
			return nil, fmt.Errorf("leave out stored events: %w: %w", apierr.ErrStorage, err)
		}
		keyed := next < len(batch.records) && batch.records[next].delta == r.OffsetDelta
		if !keyed || !batch.records[next].known() {
			if keyed {
				batch.records[next].delta = int32(builder.Count())
			}
			builder.Add(sent.BaseTimestamp()+r.TimestampDelta, r.Key, r.Value, r.Headers)
		}
		if keyed {
			next++
		}
	}
	return builder, nil
}

// isRepeated reports whether a batch, of which stored records are in their streams, was stored as a whole. Records without
// an event's id cannot be recognized by themselves, only as part of the same batch.
func (sq *Sequencer) isRepeated(p record.Partition, sent record.Batch, batch *Batch, stored int) (bool, error) {
	if stored < batch.identified {
		return false, nil
	}
	same, err := sq.isIn(p, sent, batch, batch.newestStored(), false)
	if anonymous := batch.newestAnonymous(); !same && err == nil && anonymous != nil {
		return sq.isIn(p, sent, batch, anonymous, true) // all events with an id had been stored before the first time, too
	}
	return same, err
}

// isIn reports whether the batch was stored together with an event. With exact, its records must also have been made at the
// same time, because no id tells.
func (sq *Sequencer) isIn(p record.Partition, sent record.Batch, batch *Batch, event *recentEvent, exact bool) (bool, error) {
	if event.proposal != 0 {
		return event.checksum == batch.checksum && (!exact || event.exact == batch.exact), nil
	}
	same := false
	err := sq.config.ReadBatch(p, event.offset, func(stored record.Batch) (err error) {
		same, err = sq.isRemainderOf(stored, sent, batch, exact)
		return err
	})
	if batch.NoRetry && errors.Is(err, apierr.ErrStorage) {
		return false, nil
	}
	return same, err
}

// isRemainderOf reports whether a stored batch is what RemoveStored left of the one that is sent again.
func (sq *Sequencer) isRemainderOf(stored, sent record.Batch, batch *Batch, exact bool) (bool, error) {
	var remainder []recordSum
	for r, err := range sq.config.Records(stored) {
		if err != nil {
			return false, fmt.Errorf("%w: %w", apierr.ErrStorage, err)
		}
		remainder = append(remainder, sumRecord(stored, &r))
	}
	found, next := 0, 0
	var later int64 // how much later than the first time the records were made
	for r, err := range sq.config.Records(sent) {
		if err != nil {
			return false, fmt.Errorf("%w: %w", err, apierr.ErrCorruptMessage)
		}
		identified := false
		if next < len(batch.records) && batch.records[next].delta == r.OffsetDelta {
			identified = batch.records[next].id != EventID{}
			next++
		}
		sum := sumRecord(sent, &r)
		if found == 0 && len(remainder) > 0 && !exact {
			later = sum.time - remainder[0].time
		}
		sum.time -= later
		if found < len(remainder) && sum == remainder[found] {
			found++
		} else if !identified {
			return false, nil
		}
	}
	return found == len(remainder), nil
}

// newestStored returns the newest of the events that are stored. The records without an id that came with it are in the
// same batch.
func (b *Batch) newestStored() *recentEvent {
	var newest *recentEvent
	for i := range b.records {
		if r := &b.records[i]; r.stored && (newest == nil || r.original.offset > newest.offset) {
			newest = &r.original
		}
	}
	return newest
}

// newestAnonymous returns the newest event without an id of a stream to which the batch has such an event, or nil.
func (b *Batch) newestAnonymous() *recentEvent {
	for i := range slices.Backward(b.records) {
		if b.records[i].id != (EventID{}) {
			continue
		}
		recent := b.groups[b.records[i].group].state.recent
		for at := range slices.Backward(recent) {
			if recent[at].id == (EventID{}) {
				return &recent[at]
			}
		}
	}
	return nil
}

// originalBatch returns the base offset of the newest batch that has some of the records that are stored.
func (b *Batch) originalBatch() record.Offset {
	base := record.Offset(-1)
	for i := range b.records {
		if r := &b.records[i]; r.stored {
			base = max(base, r.original.offset-record.Offset(r.delta))
		}
	}
	return base
}

// A recordSum stands for a record in whatever batch it is: a hash that is valid while this process lives, and its time.
type recordSum struct {
	hash uint64
	time int64
}

var hashSeed = maphash.MakeSeed()

func sumRecord(batch record.Batch, r *record.Record) recordSum {
	var h maphash.Hash
	h.SetSeed(hashSeed)
	add := func(field []byte) {
		size := len(field)
		if field == nil {
			size = -1
		}
		h.Write(binary.LittleEndian.AppendUint64(nil, uint64(size)))
		h.Write(field)
	}
	add(r.Key)
	add(r.Value)
	for _, header := range r.Headers {
		add(header.Key)
		add(header.Value)
	}
	return recordSum{hash: h.Sum64(), time: batch.BaseTimestamp() + r.TimestampDelta}
}
