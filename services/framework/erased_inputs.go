package framework

import (
	"context"
	"errors"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/state"
)

// hasCopies reports whether the database has parked or rejected inputs.
func (c *Core) hasCopies() bool {
	tx := c.database.Begin()
	defer tx.Discard()
	return c.lot.Inputs() > 0 || tx.HasRejected()
}

// finish ends a record that no stream has to decide on. An erasure first waits for the inputs before it, which may yet
// be copied. If those wait for a timer, it does so in the background, because the timer needs the reader.
func (l *inputLoop) finish(ctx context.Context, t *term, r *client.Record) error {
	marker, ok := r.Truncation()
	if !ok || !marker.Erase {
		t.inputs.End(r.Topic, r.Partition, r.Offset)
		return nil
	}
	r = new(*r)
	isNext := func() bool { return t.inputs.Checkpoints().Offset(r.Topic, r.Partition) >= r.Offset }
	forget := func() (err error) {
		for !isNext() {
			if sleep.For(ctx, inputsPoll) != nil {
				return context.Cause(ctx)
			}
		}
		if err = l.forgetErased(ctx, r, marker.Before); err == nil {
			t.inputs.End(r.Topic, r.Partition, r.Offset)
		}
		return err
	}
	for !isNext() && l.held() == 0 && ctx.Err() == nil {
		_ = sleep.For(ctx, inputsPoll)
	}
	if isNext() {
		return forget()
	}
	l.background.start(func() {
		if err := forget(); err != nil && ctx.Err() == nil {
			l.fail(err)
		}
	})
	return nil
}

// forgetErased removes the parked and rejected copies of the inputs before a version, which a marker erases.
func (l *inputLoop) forgetErased(ctx context.Context, r *client.Record, before int64) error {
	c, key := l.core, string(r.Key)
	if !c.hasCopies() { // The files may still have a copy that was released or dropped.
		tx := c.database.Begin()
		tx.NoteErasure(positionOf(r))
		return tx.Commit()
	}
	kept, err := l.topics.firstKept(ctx, r, before)
	if err != nil {
		return err
	}
	removed, err := c.lot.DropInputs(func(p *state.Parked) bool {
		return p.Topic == r.Topic && p.Key == key && p.Offset < kept
	})
	if removed > 0 {
		l.background.start(func() { l.releaseParked(l.ctx) })
	}
	tx := c.database.Begin()
	tx.EraseRejected(state.RecordPosition{Topic: r.Topic, Partition: r.Partition, Offset: kept}, key)
	tx.NoteErasure(positionOf(r))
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
