package framework

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

// errRefold ends a session whose state is outdated, or includes an event that another instance has dropped.
var errRefold = fmt.Errorf("%w: its state is folded again", ErrNotReady)

// A drop says that all instances skip a record.
type drop struct {
	state.RecordPosition
	TopicID string `json:"topicId"`
	// InputTime is set if the record is skipped only as an input. It is the record's time, since a
	// parked input outlives its topic, and a new topic has another record at its position.
	InputTime int64 `json:"inputTime,omitempty"`
}

func allParked(tx *state.Tx, queue state.Queue) iter.Seq[state.Parked] {
	return func(yield func(state.Parked) bool) {
		for stream := range tx.ParkedStreams(queue) {
			for p := range tx.Parked(queue, stream) {
				if !yield(p) {
					return
				}
			}
		}
	}
}

func (l *checkpointLog) has(d drop) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.drops[d]
}

// droppedEvents returns the sorted positions of the dropped events in the topics with these ids.
func (l *checkpointLog) droppedEvents(idOf func(topic string) string) (list []state.RecordPosition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for d := range l.drops {
		if d.InputTime == 0 && d.TopicID == idOf(d.Topic) {
			list = append(list, d.RecordPosition)
		}
	}
	slices.SortFunc(list, byPosition)
	return list
}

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
	topic, log := d.checkpointTopic(), newCheckpointLog()
	ids, err := described.TopicIDs(ctx, append([]string{topic}, d.foldedTopics()...)...)
	if err == nil && ids[topic] != "" {
		err = log.load(ctx, source, topic)
	}
	if client.IsDenied(err) { // The events are parked, until the service applies the drops at its start.
		err = nil
	}
	return log.droppedEvents(func(topic string) string { return ids[topic] }), err
}

func (s *session) eventDrop(p state.RecordPosition) drop {
	return drop{RecordPosition: p, TopicID: s.topicID(p.Topic)}
}

func (s *session) inputDrop(r *client.Record) drop {
	return drop{RecordPosition: positionOf(r), TopicID: s.topicID(r.Topic), InputTime: max(1, r.Time.UnixMilli())}
}

func (s *session) isDroppedInput(r *client.Record) bool {
	return s.shared.dropped.Load() > 0 && (s.shared.has(s.inputDrop(r)) || s.shared.has(s.eventDrop(positionOf(r))))
}

// drop skips the parked records that match, first in the log and then here, and returns how many.
func (s *session) drop(ctx context.Context, match func(*state.Parked) bool) (int, error) {
	if s.definition.external != nil {
		return s.dropExternal(ctx, match)
	}
	tx := s.core.database.Begin()
	defer tx.Discard()
	chosen := map[state.RecordPosition]drop{}
	for p := range allParked(tx, state.ParkedInputs) {
		if match(&p) {
			chosen[p.RecordPosition] = s.inputDrop(new(p.Record()))
		}
	}
	for p := range allParked(tx, state.ParkedEvents) {
		if _, asInput := chosen[p.RecordPosition]; asInput || match(&p) {
			chosen[p.RecordPosition] = s.eventDrop(p.RecordPosition)
		}
	}
	var entries []logEntry
	for _, d := range chosen {
		entries = append(entries, logEntry{Drop: &d})
	}
	if err := errors.Join(tx.Err(), s.publish(ctx, entries)); err != nil {
		return 0, err
	}
	_, err := s.core.Drop(func(p *state.Parked) bool { _, found := chosen[p.RecordPosition]; return found })
	return len(chosen), err
}

// exchangeDrops gives the log and the database each other's dropped events. It must run before the
// session folds.
func (s *session) exchangeDrops(ctx context.Context) error {
	tx := s.core.database.Begin()
	defer tx.Discard()
	var entries []logEntry
	for _, p := range tx.Dropped() {
		if d := s.eventDrop(p); !s.shared.has(d) {
			entries = append(entries, logEntry{Drop: &d})
		}
	}
	if err := errors.Join(tx.Err(), s.publish(ctx, entries)); err != nil {
		return err
	}
	err := s.core.dropEvents(s.shared.droppedEvents(s.topicID))
	if errors.Is(err, errRefold) {
		s.logger.Warn("another instance has dropped an event that this one has folded; rebuilding the state", "service", s.definition.Name)
		return errors.Join(err, s.core.database.Reset())
	}
	return err
}

// followDrops applies the drops in the log, and releases what was queued behind them.
func (s *session) followDrops(ctx context.Context) error {
	c := s.core
	before := c.twice.changes.Load()
	_, err := c.drop(&c.inputsMu, &c.parkedInputs, state.ParkedInputs, func(p *state.Parked) bool { return s.isDroppedInput(new(p.Record())) })
	if err == nil {
		err = c.dropEvents(s.shared.droppedEvents(s.topicID))
	}
	if err == nil && c.twice.changes.Load() != before {
		s.touchAll()
		s.background.start(func() { s.releaseParked(ctx) })
	}
	return err
}

// dropEvents skips events, whether they are parked or not read yet. It returns errRefold if one is
// folded already, as by a release that understands it.
func (c *Core) dropEvents(sorted []state.RecordPosition) error {
	if passed, err := c.dropUnread(sorted); err != nil || !passed {
		return err
	}
	if _, err := c.drop(&c.foldMu, &c.parkedEvents, state.ParkedEvents, func(p *state.Parked) bool { return hasPosition(sorted, p.RecordPosition) }); err != nil {
		return err
	}
	if passed, err := c.dropUnread(sorted); err != nil {
		return err
	} else if passed {
		return errRefold
	}
	_, err := c.Replay(nil)
	return err
}

// dropUnread marks the events that the fold has not reached. It reports whether the fold has passed
// one that is not marked.
func (c *Core) dropUnread(positions []state.RecordPosition) (passed bool, err error) {
	c.foldMu.Lock()
	defer c.foldMu.Unlock()
	tx := c.database.Begin()
	folded := tx.Folded()
	for _, p := range positions {
		switch {
		case tx.IsDropped(p):
		case isBelow(p, folded):
			passed = true
		default:
			tx.Drop(p)
			c.dropped.Store(true)
		}
	}
	return passed, tx.Commit()
}
