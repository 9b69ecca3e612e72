package framework

import (
	"context"
	"errors"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

// hasCopies reports whether the database has parked or rejected inputs.
func (c *Core) hasCopies() bool {
	tx := c.database.Begin()
	defer tx.Discard()
	return c.parkedInputs.Load() > 0 || tx.HasRejected()
}

// forgetErased removes the parked and rejected copies of the inputs that a record erases, if any.
func (l *inputLoop) forgetErased(ctx context.Context, t *term, r *client.Record) error {
	marker, ok := r.Truncation()
	if !ok || !marker.Erase {
		return nil
	}
	for t.inputs.Checkpoints().Offset(r.Topic, r.Partition) < r.Offset { // An input in progress may yet be copied.
		if err := sleep(ctx, inputsPoll); err != nil {
			return err
		}
	}
	c, key := l.core, string(r.Key)
	if !c.hasCopies() {
		return nil
	}
	kept, err := l.topics.firstKept(ctx, r, marker.Before)
	if err != nil {
		return err
	}
	removed, err := c.drop(&c.inputsMu, &c.parkedInputs, state.ParkedInputs, func(p *state.Parked) bool {
		return p.Topic == r.Topic && p.Key == key && p.Offset < kept
	})
	if removed > 0 {
		l.background.start(func() { l.releaseParked(l.ctx) })
	}
	tx := c.database.Begin()
	tx.EraseRejected(state.RecordPosition{Topic: r.Topic, Partition: r.Partition, Offset: kept}, key)
	return errors.Join(err, tx.Commit())
}

// firstKept returns the offset of the first event that a marker leaves in its stream. The marker
// names a version, which a reader that starts in the middle of a topic cannot count.
func (v *topicView) firstKept(ctx context.Context, marker *client.Record, version int64) (offset int64, err error) {
	err = v.retry(ctx, []string{marker.Topic}, func() error {
		for {
			events, _, err := v.client.Stream(marker.Topic, string(marker.Key)).Read(ctx, client.ReadRequest{From: version, Limit: 1})
			if truncated, ok := errors.AsType[*client.TruncatedError](err); ok && truncated.Start > version {
				version = truncated.Start
				continue
			}
			if len(events) > 0 {
				offset, err = min(events[0].Offset, marker.Offset), nil
			}
			if rejected, ok := errors.AsType[*client.StatusError](err); errors.Is(err, client.ErrStreamNotFound) || ok && rejected.Status < 500 {
				return nil // The marker was copied from another topic, and has erased nothing here.
			}
			return err
		}
	})
	return offset, err
}
