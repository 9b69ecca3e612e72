package broker

import (
	"errors"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// checkHeader checks what can be checked of a batch without reading its records.
func (p *Partition) checkHeader(batch record.Batch) error {
	placed := p.topic.Options.Closed
	switch limit := p.MaxBatchBytes(); {
	case len(batch) > limit:
		return fmt.Errorf("batch of %d bytes, limit %d: %w", len(batch), limit, apierr.ErrMessageTooLarge)
	case batch.IsControl():
		return fmt.Errorf("control batch from a client: %w", apierr.ErrInvalidRecord)
	case batch.IsTransactional() && p.topic.Options.EventStore:
		return fmt.Errorf("topic %s has streams, whose versions have no gaps: write to it without transactions: %w", p.topic.Name, apierr.ErrPolicyViolation)
	case batch.IsTransactional() && batch.ProducerID() < 0:
		return fmt.Errorf("transactional batch without a producer: %w", apierr.ErrInvalidRecord)
	case batch.Codec() > record.CodecZstd:
		return fmt.Errorf("codec %d: %w", batch.Codec(), apierr.ErrUnsupportedCompression)
	case !placed && (batch.RecordCount() <= 0 || batch.LastOffsetDelta() != batch.RecordCount()-1):
		return fmt.Errorf("%d records up to offset delta %d: %w", batch.RecordCount(), batch.LastOffsetDelta(), apierr.ErrInvalidRecord)
	case batch.ProducerID() >= 0 && (batch.ProducerEpoch() < 0 || batch.BaseSequence() < 0):
		return fmt.Errorf("producer epoch %d, sequence %d: %w", batch.ProducerEpoch(), batch.BaseSequence(), apierr.ErrInvalidRecord)
	case !placed && batch.IsLogAppendTime() && !p.topic.Options.LogAppendTime:
		return fmt.Errorf("batch claims to have the broker's time: %w", apierr.ErrInvalidTimestamp)
	}
	return nil
}

// MaxBatchBytes returns the largest batch that the partition takes.
func (p *Partition) MaxBatchBytes() int {
	return min(int(p.topic.Options.MaxMessageBytes), p.state.shard.broker.config.Limits.MaxBatchBytes)
}

// validateRecords checks that a batch's records are what its header says, and what the topic requires of times and keys.
// On event-store topics it returns the streams they belong to, nil when no record has a key. The reader's buffers are
// reused.
func (p *Partition) validateRecords(batch record.Batch, now time.Time, reader *record.Reader) (*streams.Batch, *apierr.Rejection) {
	options := &p.topic.Options
	decompressor := &p.state.shard.broker.decompressor
	err := decompressor.beginRead(reader, batch)
	defer decompressor.endRead(reader, batch)
	if err != nil {
		return nil, rejectBatch(err)
	}
	var found *streams.Batch
	var rejected *apierr.Rejection
	times, base := p.newTimestampValidator(now), batch.BaseTimestamp()
	r := &reader.Record
	limited, left := batch.Codec() != record.CodecNone && int(options.MaxRecordBytes) < decompressor.limit, reader.Left()
	for i := 0; !rejected.Full() && reader.Next(); i++ {
		if limited {
			size := left - reader.Left()
			if left = reader.Left(); size > int(options.MaxRecordBytes) {
				rejected = rejected.Merge(apierr.RejectRecord(i, fmt.Sprintf("%d bytes, max.decompressed.message.bytes is %d", size, options.MaxRecordBytes), apierr.ErrInvalidRecord))
				continue
			}
		}
		if r.OffsetDelta != int32(i) && (i == 0 || !options.Closed) {
			return nil, apierr.RejectRecord(i, fmt.Sprintf("offset delta %d", r.OffsetDelta), apierr.ErrInvalidRecord)
		}
		if wrong := times.check(i, base+r.TimestampDelta); wrong != nil {
			rejected = rejected.Merge(wrong)
			continue
		}
		if options.Delays && !options.Closed {
			if err := p.checkDelay(batch, r, base+r.TimestampDelta, now); err != nil {
				rejected = rejected.Merge(apierr.RejectRecord(i, err.Error(), apierr.ErrInvalidRecord))
				continue
			}
		}
		if r.Key == nil {
			if options.Compact && !options.Closed {
				rejected = rejected.Merge(apierr.RejectRecord(i, "a compacted topic needs keys", apierr.ErrInvalidRecord))
			}
			continue
		}
		if !options.EventStore {
			continue
		}
		if found == nil {
			found = streams.NewBatch(batch, p.number, len(p.topic.Partitions))
			found.IndexTags = options.Tags
		}
		if wrong := found.Add(i, r); wrong != nil {
			rejected = rejected.Merge(wrong)
		}
	}
	if err := reader.Err(); err != nil {
		return nil, rejectBatch(err)
	}
	if rejected != nil {
		return nil, rejected.Summarize(batch.RecordCount())
	}
	if batch.RecordCount() > 0 && r.OffsetDelta != batch.LastOffsetDelta() { // Readers could wait in vain for the last offset.
		return nil, &apierr.Rejection{Err: fmt.Errorf("no record at the last offset delta %d: %w", batch.LastOffsetDelta(), apierr.ErrInvalidRecord)}
	}
	if found != nil {
		found.Complete(batch)
	}
	times.fixMaxTimestamp(batch)
	return found, nil
}

// rejectBatch refuses a batch whose records cannot be read.
func rejectBatch(err error) *apierr.Rejection {
	if errors.Is(err, record.ErrTooLarge) {
		return &apierr.Rejection{Err: fmt.Errorf("%w: %w", err, apierr.ErrMessageTooLarge)}
	}
	return &apierr.Rejection{Err: fmt.Errorf("%w: %w", err, apierr.ErrCorruptMessage)}
}
