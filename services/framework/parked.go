package framework

import (
	"cmp"
	"errors"
	"slices"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/parking"
	"github.com/stela-db/stela/services/state"
)

// ErrParked says that no decision is taken on a stream because some of its events are parked, and its state is
// therefore incomplete.
var ErrParked = errors.New("events of this stream are parked; the service's 'parked' command lists them")

func positionOf(r *client.Record) state.RecordPosition {
	return state.RecordPosition{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset}
}

// inputQueue returns the queue in which an input is parked while its streams are unknown.
func (d *Definition) inputQueue(r *client.Record) state.Stream {
	if slices.Contains(d.Unordered, r.Topic) {
		return parking.OwnQueue(r)
	}
	return parking.QueueOf(r)
}

// openParking gives the core the records that its database has parked.
func (c *Core) openParking() {
	d := &c.definition
	c.lot.Open(parking.Config{
		Service: d.Name, Topic: d.Topic, Database: c.database, Ledger: c.ledger, Fold: &c.foldMu,
		FoldsAnInput: slices.ContainsFunc(d.Inputs, func(topic string) bool { return slices.Contains(d.foldedTopics(), topic) }),
		HasReaction: func(r *client.Record) bool {
			in, _ := c.readInput(r, "")
			return c.tags[in.reaction()] != ""
		},
	})
}

// parkReason returns why an event cannot be processed, "" if it can.
func parkReason(e *event.StoredEvent, err error) string {
	switch {
	case err != nil:
		return err.Error()
	case e.Data == nil && !e.Foreign:
		return "this release does not know " + e.Type
	}
	return ""
}

// Recover folds the parked events that this build can process. A state that a release without parking has changed is
// rebuilt from the start.
func (c *Core) Recover() error {
	if c.outdated { // A fold would misread the rows.
		return nil
	}
	return c.recoverParked()
}

func (c *Core) recoverParked() error {
	if c.lot.Events() == 0 {
		return nil
	}
	tx := c.database.Begin()
	holds := tx.ParkedOffsetsMatch()
	tx.Discard()
	if err := tx.Err(); err != nil {
		return err
	}
	if !holds {
		c.lot.SetEvents(0)
		return c.database.Reset()
	}
	_, err := c.Replay(nil)
	return err
}

// RecoverState does for the state of a stopped service what its start would do, except that it discards no outdated state.
func RecoverState(definition Definition, config state.Config) error {
	database, err := state.Open(config)
	if err != nil {
		return err
	}
	return errors.Join(openCore(definition, database).Recover(), database.Close())
}

// Replay folds the parked events of a stream, or of all streams, in order up to the first that still cannot be folded.
// It returns how many were folded.
func (c *Core) Replay(only *state.Stream) (int, error) {
	c.removalMu.Lock()
	defer c.removalMu.Unlock()
	return c.lot.Replay(only, c.foldParked)
}

// foldParked implements parking.Folder.
func (c *Core) foldParked(tx *state.Tx, p *state.Parked) (reason string, err error) {
	r := p.Record()
	e, err := c.decode(&r)
	e.Version = p.Version
	if reason = parkReason(&e, err); p.Withheld && !c.definition.sources.skips(&r) {
		reason = withheldReason
	}
	if reason != "" {
		return reason, nil
	}
	return "", cmp.Or(c.apply(tx, e), tx.EncodeRows())
}

// Drop skips the parked records that match permanently, and replays those that were queued behind them. It returns how
// many were dropped.
func (c *Core) Drop(match func(*state.Parked) bool) (int, error) {
	inputs, err := c.lot.DropInputs(match)
	if err != nil {
		return inputs, err
	}
	events, err := c.lot.DropEvents(match)
	if err == nil && events > 0 {
		_, err = c.Replay(nil)
	}
	return max(inputs, events), err // a record of the own topic may be in both queues
}

// isParked reports whether events of a stream of the own topic are parked.
func (c *Core) isParked(stream string) (bool, error) {
	if c.lot.Events() == 0 {
		return false, nil
	}
	tx := c.database.Begin()
	defer tx.Discard()
	return tx.IsParked(state.ParkedEvents, state.Stream{Topic: c.definition.Topic, Key: stream}), tx.Err()
}

// parkInput is parking.Lot.ParkInput for a record, and the streams that it has got.
func (c *Core) parkInput(queue state.Stream, r *client.Record, reason string, streams ...[]byte) (bool, error) {
	if reason == "" && c.lot.IsEmpty() {
		return false, nil
	}
	return c.lot.ParkInput(queue, reason, func() state.Parked {
		p := c.newParked(r, -1, reason)
		p.Streams = streams
		return p
	})
}
