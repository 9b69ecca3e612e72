package framework

import (
	"context"
	"fmt"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

// checkChoices refuses a release that changes the streams of inputs before the service has any routes.
// Nothing could then keep a paused or restarted instance of the previous release from using its own choices.
func (s *session) checkChoices(ctx context.Context) error {
	d := s.definition
	logged, _ := s.shared.checkpoint(track{})
	if s.skipStreamCheck || logged.RoutesID != "" || logged.Offsets == nil && !s.shared.denied.Load() {
		return nil
	}
	for {
		changed, err := s.changedReaction(ctx, logged.Offsets)
		switch {
		case changed != "":
			return fmt.Errorf("%s: the reaction to %s chooses other streams than recent inputs got, and no routes are stored yet: "+
				"let all instances handle an input with the previous choice first, with access to the topics %s and %s; "+
				"if the choice has not changed, or all old instances have exited, use --skip-stream-check",
				d.Name, changed, d.checkpointTopic(), d.routesTopic())
		case err == nil, client.IsUnknownTopic(err), client.IsDenied(err):
			return nil // Commands do not wait for inputs.
		}
		if err := s.pauseAfter(ctx, err, d.Inputs...); err != nil {
			return err
		}
	}
}

// changedReaction returns a reaction whose recent inputs would now get other streams. The change may be an
// earlier release's, but that looks the same as a new one that concerns only rare inputs.
func (s *session) changedReaction(ctx context.Context, decided client.Offsets) (string, error) {
	end, err := s.client.StableOffsets(ctx, s.definition.Inputs...)
	if err != nil {
		return "", err
	}
	if decided != nil {
		end = combine(end, decided, lower)
	}
	from := lookBackFrom(end)
	streams, err := s.findMoved(ctx, &term{}, from, end)
	if err != nil || len(streams) == 0 {
		return "", err
	}
	moved, changed := movedInputs{streams, end}, ""
	err = s.replayRouted(ctx, &term{}, from, end, func(in *routedInput) {
		if moved.has(s.core, &in.Input) {
			changed = s.core.names[in.reaction()]
		}
	})
	return changed, err
}

// bindParkedStreams makes the parked inputs get their streams anew if they got them in another cohort.
// The other instances would not know those.
func (c *Core) bindParkedStreams(cohort string) error {
	c.inputsMu.Lock()
	defer c.inputsMu.Unlock()
	tx := c.database.Begin()
	defer tx.Discard()
	if tx.InputTopicID(c.definition.routesTopic()) == cohort {
		return tx.Err()
	}
	for _, queue := range slices.Collect(tx.ParkedStreams(state.ParkedInputs)) {
		for p := range tx.Parked(state.ParkedInputs, queue) {
			if p.Streams != nil {
				c.setHoles(queue, &p, false)
				p.Streams = nil
				c.setHoles(queue, &p, true)
				tx.Park(state.ParkedInputs, queue, p)
			}
		}
	}
	tx.SetInputTopicID(c.definition.routesTopic(), cohort)
	return tx.Commit()
}

// includeUnrouted lowers offsets to the parked inputs that wait for a stream without a route.
func (c *Core) includeUnrouted(from client.Offsets) error {
	tx := c.database.Begin()
	defer tx.Discard()
	for queue := range tx.ParkedStreams(state.ParkedInputs) {
		for p := range tx.Parked(state.ParkedInputs, queue) {
			if queue.Topic != p.Topic && p.Streams == nil && isBelow(p.RecordPosition, from) {
				from.Set(p.Topic, p.Partition, p.Offset)
			}
		}
	}
	return tx.Err()
}
