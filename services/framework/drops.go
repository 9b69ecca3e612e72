package framework

import (
	"context"
	"errors"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/outbox"
	"github.com/stela-db/stela/services/framework/internal/parking"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/state"
)

// errRefold ends a session whose state is outdated, or includes an event that another instance has dropped.
const errRefold = restart("its state is folded again")

// A TopicIDsSource knows the ids of topics. Rebuild needs them to find the drops in the log.
type TopicIDsSource interface {
	// TopicIDs returns the ids of those of the topics that exist.
	TopicIDs(ctx context.Context, topics ...string) (map[string]string, error)
}

// loggedDrops returns the dropped events of a service according to a source.
func loggedDrops(ctx context.Context, source Source, d *Definition) ([]state.RecordPosition, error) {
	described, ok := source.(TopicIDsSource)
	if !ok {
		return nil, nil
	}
	topic, log := d.checkpointTopic(), checkpoints.NewLog()
	ids, err := described.TopicIDs(ctx, append([]string{topic}, d.foldedTopics()...)...)
	if err == nil && ids[topic] != "" {
		err = readCheckpoints(ctx, source, topic, log)
	}
	if client.IsDenied(err) { // The events are parked, until the service applies the drops at its start.
		err = nil
	}
	return log.DroppedEvents(func(topic string) string { return ids[topic] }), err
}

// readCheckpoints is checkpoints.Log.Load for any source.
func readCheckpoints(ctx context.Context, source Source, topic string, l *checkpoints.Log) error {
	if log, online := source.(*client.Client); online {
		_, err := l.Load(ctx, log, topic)
		return err
	}
	end, err := source.EndOffsets(ctx, topic)
	if err != nil {
		return err
	}
	return source.Replay(ctx, client.ReplayRequest{To: end, Visit: func(r client.Record) error { l.Apply(&r); return nil }})
}

func (l *sharedLog) eventDrop(p state.RecordPosition) checkpoints.Drop {
	return checkpoints.Drop{RecordPosition: p, TopicID: l.topics.id(p.Topic)}
}

func (l *sharedLog) inputDrop(r *client.Record) checkpoints.Drop {
	return l.eventDrop(positionOf(r)).OfInput(r.Time)
}

func (l *sharedLog) isDroppedInput(r *client.Record) bool {
	return l.Drops() > 0 && (l.HasDrop(l.inputDrop(r)) || l.HasDrop(l.eventDrop(positionOf(r))))
}

// drop skips the parked records that match, first in the log and then here, and returns how many.
func (s *localStore) drop(ctx context.Context, match func(*state.Parked) bool) (int, error) {
	tx := s.core.database.Begin()
	defer tx.Discard()
	chosen := map[state.RecordPosition]checkpoints.Drop{}
	for p := range parking.All(tx, state.ParkedInputs) {
		if match(&p) {
			chosen[p.RecordPosition] = s.shared.inputDrop(new(p.Record()))
		}
	}
	for p := range parking.All(tx, state.ParkedEvents) {
		// Dropping a stream's events must neither lose the start of a call nor bring back one that has ended.
		if p.Reason == "" && outbox.IsRecord(new(p.Record())) {
			continue
		}
		if _, asInput := chosen[p.RecordPosition]; asInput || match(&p) {
			chosen[p.RecordPosition] = s.shared.eventDrop(p.RecordPosition)
		}
	}
	var entries []checkpoints.Entry
	for _, d := range chosen {
		entries = append(entries, checkpoints.Entry{Drop: &d})
	}
	if err := errors.Join(tx.Err(), s.shared.publish(ctx, entries)); err != nil {
		return 0, err
	}
	_, err := s.core.Drop(func(p *state.Parked) bool { _, found := chosen[p.RecordPosition]; return found })
	return len(chosen), err
}

// exchangeDrops gives the log and the database each other's dropped events. It must run before the
// session folds.
func (s *localStore) exchangeDrops(ctx context.Context) error {
	tx := s.core.database.Begin()
	defer tx.Discard()
	var entries []checkpoints.Entry
	for _, p := range tx.Dropped() {
		if d := s.shared.eventDrop(p); !s.shared.HasDrop(d) {
			entries = append(entries, checkpoints.Entry{Drop: &d})
		}
	}
	if err := errors.Join(tx.Err(), s.shared.publish(ctx, entries)); err != nil {
		return err
	}
	err := s.core.dropEvents(s.shared.DroppedEvents(s.topics.id))
	if errors.Is(err, errRefold) {
		s.logger.Warn("another instance has dropped an event that this one has folded; rebuilding the state", "service", s.definition.Name)
		return errors.Join(err, s.core.database.Reset())
	}
	return err
}

func (s *localStore) tend(context.Context) error {
	// An input that was queued when its drop arrived may have been parked since.
	if current := [2]int64{s.shared.Drops(), s.core.lot.Changes()}; current[0] > 0 && current != s.tended {
		s.tended = current
		return s.followDrops()
	}
	return nil
}

// followDrops applies the drops in the log, and releases what was queued behind them.
func (s *localStore) followDrops() error {
	c := s.core
	before := c.lot.Changes()
	_, err := c.lot.DropInputs(func(p *state.Parked) bool { return s.shared.isDroppedInput(new(p.Record())) })
	if err == nil {
		err = c.dropEvents(s.shared.DroppedEvents(s.topics.id))
	}
	if err == nil && c.lot.Changes() != before {
		s.released()
	}
	return err
}

// dropEvents skips events, whether they are parked or not read yet. It returns errRefold if one is
// folded already, as by a release that understands it.
func (c *Core) dropEvents(sorted []state.RecordPosition) error {
	if len(sorted) == 0 { // A takeover need not wait for the fold of a partition that is loading.
		return nil
	}
	if passed, err := c.lot.DropUnread(sorted); err != nil || !passed {
		return err
	}
	if _, err := c.lot.DropEvents(func(p *state.Parked) bool { return progress.Contains(sorted, p.RecordPosition) }); err != nil {
		return err
	}
	if passed, err := c.lot.DropUnread(sorted); err != nil {
		return err
	} else if passed {
		return errRefold
	}
	_, err := c.Replay(nil)
	return err
}
