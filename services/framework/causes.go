package framework

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
)

// commandOrigin is the origin of every input that is not a record of an input topic.
const commandOrigin = "command"

// causeOf returns the cause under which an input is remembered, and false for an input that may
// take effect repeatedly: one without an id, or the outcome of a plain Effect, which has the id of
// the call's cause.
func (c *Core) causeOf(stream string, in *Input) (state.Cause, bool) {
	if r, ok := in.response(); ok && in.Outcome {
		return keyedCause(stream, r.name, in.ID), true
	}
	if in.Outcome || in.ID == "" {
		return state.Cause{}, false
	}
	cause := state.Cause{Stream: stream, ID: in.ID, Origin: commandOrigin}
	if n, ok := in.Data.(named); ok {
		if t, ok := n.value.(dueTimer); ok {
			return timerCause(stream, t.name, in.ID), true
		}
	}
	if slices.Contains(c.definition.Inputs, in.Topic) {
		// An id is unique only within its stream. The hash keeps long and binary keys out of the
		// event's attributes.
		origin := []byte(in.Topic + "/" + in.Stream)
		if in.ID == event.ExternalID(in.Topic, in.Partition, in.Offset) {
			// A recreated topic has other records at the same positions.
			origin = fmt.Appendf(origin, "/%d/%s", in.Time.UnixMilli(), in.Value)
		}
		sum := sha256.Sum256(origin)
		cause.Origin = hex.EncodeToString(sum[:8])
	}
	return cause, true
}

// hasTakenEffect reports whether an input has led to events. A release with or without Trust for its
// topic has remembered it under another id.
func (c *Core) hasTakenEffect(tx *state.Tx, cause state.Cause, in *Input) bool {
	if _, found := tx.Cause(cause); found || in.record == nil || in.Foreign {
		return found
	}
	cause.ID = c.otherID(in)
	_, found := tx.Cause(cause)
	return found
}

// otherID returns the id that a record gets if Trust for its topic is added or removed.
func (c *Core) otherID(in *Input) string {
	if c.definition.sources[in.Topic] == nil {
		return untrustedID(&in.StoredEvent, in.ID)
	}
	if id, _ := in.record.Header(event.HeaderID); strings.HasPrefix(in.Source, event.Source("")) {
		return string(id)
	}
	return in.ID
}

// rememberCause stores the cause and the watermarks of a record of the service's topic. The cause has taken effect
// even if the event is parked or dropped.
func (c *Core) rememberCause(tx *state.Tx, r *client.Record, e *event.StoredEvent) {
	if e.Topic != c.definition.Topic || e.Causation == "" {
		return
	}
	origin, found := r.Header("ce_" + originAttribute)
	if e.Foreign {
		if found {
			noteOtherWriter(tx, e)
		}
		return
	}
	storeWatermarks(tx, r, e.Stream)
	if !found && e.ID == event.StepID(c.definition.Name, e.Type, e.Stream) {
		// The event records the outcome of a plain Effect, or an earlier release has not named its call.
		if c.definition.shape != "" {
			tx.PutCause(keyedCause(e.Stream, "", e.Causation), e.Time)
		}
		return
	}
	tx.PutCause(state.Cause{Stream: e.Stream, ID: e.Causation, Origin: string(origin)}, e.Time)
}

// advanceCauses records that a partition's causes are complete up to its new checkpoint, if they
// were complete up to the old one. Otherwise the hole stays visible.
func advanceCauses(tx *state.Tx, topic string, partition int32, before, after int64) {
	if at := tx.CausesCompleteAt(topic, partition); at >= before && at < after {
		tx.SetCausesComplete(topic, partition, after)
	}
}

// completeCauses records that the causes are complete up to the offsets.
func (c *Core) completeCauses(tx *state.Tx, offsets client.Offsets) {
	for topic := range offsets {
		for partition, next := range offsets[topic] {
			advanceCauses(tx, topic, int32(partition), 0, next)
		}
	}
}

// RecoverCauses reads the causes of the events that a release without causes has folded, before an
// upgrade or during a rollback. It reads nothing if none are missing, and changes no domain row. A
// Service calls it at every start.
func (c *Core) RecoverCauses(ctx context.Context, source Source) error {
	c.foldMu.Lock()
	defer c.foldMu.Unlock()
	tx := c.database.Begin()
	defer func() { tx.Discard() }()
	topic := c.definition.Topic
	from, to := tx.CausesComplete(), client.Offsets{topic: tx.Folded()[topic]}
	if tx.Err() != nil || from.Includes(to) {
		return tx.Err()
	}
	read := 0
	err := source.Replay(ctx, client.ReplayRequest{From: from, To: to, Visit: func(r client.Record) error {
		e, _ := c.decode(&r) // the attributes are set even if the data cannot be decoded
		c.rememberCause(tx, &r, &e)
		tx.SetCausesComplete(topic, r.Partition, r.Offset+1)
		if read++; read%maxFoldRecords != 0 {
			return nil
		}
		err := tx.Commit()
		tx = c.database.Begin()
		return err
	}})
	if err == nil {
		c.completeCauses(tx, to)
		err = tx.Commit()
	}
	if err != nil {
		return fmt.Errorf("%s: read the causes of folded events: %w", c.definition.Name, err)
	}
	return nil
}

// recoverCauses calls Core.RecoverCauses until it succeeds or the session ends.
func (s *session) recoverCauses(ctx context.Context) error {
	for {
		err := s.core.RecoverCauses(ctx, s.client)
		if err == nil || ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if errors.Is(err, client.ErrOutOfRange) {
			s.logger.Warn("the log no longer has the oldest events, so their inputs are not recognized if they are repeated", "service", s.definition.Name, "error", err)
			err = s.skipRemovedCauses(ctx)
		}
		if err != nil {
			s.logger.Warn("log is not responding", "service", s.definition.Name, "error", err)
		}
		if err := sleep(ctx, 4*retryBackoff); err != nil {
			return err
		}
	}
}

// skipRemovedCauses gives up the causes below the first offsets that the log still has.
func (s *session) skipRemovedCauses(ctx context.Context) error {
	start, err := s.client.StartOffsets(ctx, s.definition.Topic)
	if err != nil {
		return err
	}
	tx := s.core.database.Begin()
	s.core.completeCauses(tx, start)
	return tx.Commit()
}

// isOwnAppend reports whether the folded events of a draft are the draft's own. The log takes an
// append for a repetition by its ids alone, so they may also be those of another instance that
// decided at another time, or on another input with the same id.
func (c *Core) isOwnAppend(draft *Draft, inputs []*Input) (bool, error) {
	tx := c.database.Begin()
	defer tx.Discard()
	for i, verdict := range draft.Verdicts {
		if cause, remembered := c.causeOf(draft.Stream, inputs[i]); remembered && verdict.Events > 0 {
			if at, found := tx.Cause(cause); !found || !at.Equal(draft.Events[0].Time) {
				return false, tx.Err()
			}
		}
	}
	return true, tx.Err()
}
