package framework

import (
	"context"
	"errors"
	"fmt"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/progress"
)

// A migration makes up for what instances of earlier releases have not recorded: the causes of their
// events, their reactions, and the streams of their inputs. It infers those from the log, and does
// nothing once they are recorded.
type migration struct {
	*env
	topics *topicView
	shared *sharedLog
	routes *inputRouter

	skipStreamCheck bool
}

// run is the step of the start-up. It follows the first fold, and precedes every decision.
func (m *migration) run(ctx context.Context) error {
	if err := m.recoverCauses(ctx); err != nil {
		return err
	}
	return m.checkChoices(ctx)
}

// takeOver corrects the checkpoints of a term. This cannot be done at the start, because the earlier
// instances keep working until they lose their partitions. local is the database's checkpoint.
func (m *migration) takeOver(ctx context.Context, t *term, local client.Offsets) error {
	if len(t.owned) == 0 {
		return nil
	}
	m.shared.loadTracks(t)
	end, err := m.topics.awaitEndOffsets(ctx, m.topics.inputs(), local)
	if err != nil {
		return err
	}
	return m.reconcile(ctx, t, atCheckpoints(end, local), end)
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
func (m *migration) recoverCauses(ctx context.Context) error {
	for {
		err := m.core.RecoverCauses(ctx, m.client)
		if err == nil || ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if errors.Is(err, client.ErrOutOfRange) {
			m.logger.Warn("the log no longer has the oldest events, so their inputs are not recognized if they are repeated", "service", m.definition.Name, "error", err)
			err = m.skipRemovedCauses(ctx)
		}
		if err != nil {
			m.logger.Warn("log is not responding", "service", m.definition.Name, "error", err)
		}
		if sleep.For(ctx, 4*retryBackoff) != nil {
			return context.Cause(ctx)
		}
	}
}

// skipRemovedCauses gives up the causes below the first offsets that the log still has.
func (m *migration) skipRemovedCauses(ctx context.Context) error {
	start, err := m.client.StartOffsets(ctx, m.definition.Topic)
	if err != nil {
		return err
	}
	tx := m.core.database.Begin()
	m.core.completeCauses(tx, start)
	return tx.Commit()
}

// checkChoices refuses a release that changes the streams of inputs before the service has any routes.
// Nothing could then keep a paused or restarted instance of the previous release from using its own choices.
func (m *migration) checkChoices(ctx context.Context) error {
	d := m.definition
	logged, _ := m.shared.Checkpoint(checkpoints.Track{})
	if m.skipStreamCheck || !d.hasRoutes() || logged.RoutesID != "" || logged.Offsets == nil && !m.shared.denied.Load() {
		return nil
	}
	var changed string
	err := m.topics.retry(ctx, d.Inputs, func() (err error) {
		if changed, err = m.changedReaction(ctx, logged.Offsets); changed != "" || client.IsUnknownTopic(err) || client.IsDenied(err) {
			return nil // Commands do not wait for inputs.
		}
		return err
	})
	if changed != "" {
		return fmt.Errorf("%s: the reaction to %s chooses other streams than recent inputs got, and no routes are stored yet: "+
			"let all instances handle an input with the previous choice first, with access to the topics %s and %s; "+
			"if the choice has not changed, or all old instances have exited, use --skip-stream-check",
			d.Name, changed, d.checkpointTopic(), d.routesTopic())
	}
	return err
}

// changedReaction returns a reaction whose recent inputs would now get other streams. The change may be an
// earlier release's, but that looks the same as a new one that concerns only rare inputs.
func (m *migration) changedReaction(ctx context.Context, decided client.Offsets) (string, error) {
	end, err := m.client.StableOffsets(ctx, m.definition.Inputs...)
	if err != nil {
		return "", err
	}
	if decided != nil {
		end = progress.Min(end, decided)
	}
	from := lookBackFrom(end)
	streams, err := m.findMoved(ctx, &term{}, from, end)
	if err != nil || len(streams) == 0 {
		return "", err
	}
	moved, changed := movedInputs{streams, end}, ""
	err = m.replayRouted(ctx, &term{}, from, end, func(in *routedInput) {
		if moved.has(m.core, &in.Input) {
			changed = m.core.names[in.reaction()]
		}
	})
	return changed, err
}
