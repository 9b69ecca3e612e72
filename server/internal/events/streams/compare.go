package streams

import (
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
)

// A comparison is what the sequencer has learned about the batch that it is checking.
type comparison struct {
	sent   record.Batch
	unread error          // why isSame has guessed
	reused *ReusedIDError // the first event that has the id of a stored one without repeating it

	// The contents are read only if digests differ, and then for a whole batch at once.
	sentContents   map[int32]Content // by offset delta
	storedContents map[record.Offset]Content
}

// isSame compares a record with the event at a version of its stream. If that takes a record that cannot be read, it
// guesses and makes Check fail in the end, so that one attempt starts all the downloads that a batch needs. While any of
// them runs, the error is ErrLoading. A batch without a second attempt has waited for them already, so the tier has
// failed, and the result is inDoubt.
func (sq *Sequencer) isSame(p record.Partition, batch *Batch, e *recentEvent, version int64, r *batchRecord, inDoubt bool) (bool, error) {
	if e.id != r.id && e.id != r.id.withSource(r.source) {
		return false, nil
	}
	if e.digest == r.digest {
		return true, nil
	}
	erasedBelow, err := sq.config.ErasedBelow(p, batch.groups[r.group].key)
	if err != nil {
		return false, err
	}
	erased := version < erasedBelow
	err = sq.readDigest(p, batch, e)
	same := e.digest == r.digest
	// A producer resends the same bytes. Only the writer of an append may encode its data anew.
	if err == nil && !same && e.source == r.source && (erased || batch.isAppend()) {
		if same, err = sq.hasSameContent(p, batch, e, r, erased); err == nil && !same && sq.current.reused == nil {
			sq.current.reused = &ReusedIDError{Event: int(r.delta), Version: version}
		}
	}
	switch {
	case batch.NoRetry && errors.Is(err, apierr.ErrStorage):
		return inDoubt || erased, nil
	case errors.Is(err, apierr.ErrStorage):
		if sq.current.unread == nil || errors.Is(err, apierr.ErrLoading) {
			sq.current.unread = err
		}
		return true, nil
	}
	return same && err == nil, err
}

func (sq *Sequencer) hasSameContent(p record.Partition, batch *Batch, e *recentEvent, r *batchRecord, erased bool) (bool, error) {
	if !erased && e.proposal > sq.config.Completed.Load() {
		return false, apierr.ErrLoading // The next attempt finds the event in the log.
	}
	c := &sq.current
	if c.sentContents == nil {
		c.sentContents, c.storedContents = map[int32]Content{}, map[record.Offset]Content{}
		for sent, err := range sq.config.Records(c.sent) {
			if err != nil {
				return false, fmt.Errorf("%w: %w", err, apierr.ErrCorruptMessage)
			}
			c.sentContents[sent.OffsetDelta] = ContentOf(&sent)
		}
	}
	if _, known := c.storedContents[e.offset]; !known {
		err := sq.config.ReadBatch(p, e.offset, func(stored record.Batch) error {
			for event, err := range sq.config.Records(stored) {
				if err != nil {
					return fmt.Errorf("%w: %w", apierr.ErrStorage, err)
				}
				if _, found := batch.findGroup(event.Key); found {
					c.storedContents[stored.Offset(&event)] = ContentOf(&event)
				}
			}
			return nil
		})
		if err != nil {
			return false, err
		}
	}
	return c.sentContents[r.delta].Repeats(c.storedContents[e.offset], erased), nil
}
