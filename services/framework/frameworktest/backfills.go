package frameworktest

import (
	"slices"

	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/state"
)

// WhenBackfilled lets the streams that Given has created take their pending backfills. As in a service, a stream
// that gets an input before that takes them in the step of that input.
func (c *Case) WhenBackfilled() *Case {
	c.t.Helper()
	return c.step(func(r *run) error {
		tx := r.core.Database().Begin()
		inputs, err := slices.Collect(r.core.Backfills(tx)), tx.Err()
		tx.Discard()
		for i := 0; i < len(inputs) && err == nil; i++ {
			err = r.submit(inputs[i], c.now)
		}
		return err
	})
}

// backfill lets all streams take their pending backfills, and reports whether there were any.
func (w *World) backfill() (moved bool) {
	for _, s := range w.active() {
		if s.owner.version.Topic == "" {
			continue
		}
		var inputs []framework.Input
		w.catchUp(s.owner)
		w.read(s.owner.core, func(tx *state.Tx) { inputs = slices.Collect(s.owner.core.Backfills(tx)) })
		for _, in := range inputs {
			if s.dutyOf(in.Stream) == s {
				moved = w.submit(s.owner, &task{decided{in.Stream, in.ID}, in, in.ID}) || moved
			}
		}
	}
	return moved
}
