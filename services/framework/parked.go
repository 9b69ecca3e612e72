package framework

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
)

// ErrParked says that no decision is taken on a stream because some of its events are parked, and its state is
// therefore incomplete.
var ErrParked = errors.New("events of this stream are parked; the service's 'parked' command lists them")

// parkedPage bounds the parked records handled in one transaction.
const parkedPage = 100

func positionOf(r *client.Record) state.RecordPosition {
	return state.RecordPosition{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset}
}

// streamOf returns the stream under which a record is parked. A record without a key delays no other.
func streamOf(r *client.Record) state.Stream {
	if len(r.Key) == 0 {
		return unkeyedStream(r)
	}
	return state.Stream{Topic: r.Topic, Key: string(r.Key)}
}

func unkeyedStream(r *client.Record) state.Stream {
	return state.Stream{Topic: r.Topic, Key: fmt.Sprintf("\x00%d/%d", r.Partition, r.Offset)}
}

// inputStream is streamOf for an input.
func (d *Definition) inputStream(r *client.Record) state.Stream {
	if slices.Contains(d.Unordered, r.Topic) {
		return unkeyedStream(r)
	}
	return streamOf(r)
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
	if c.parkedEvents.Load() == 0 {
		return nil
	}
	tx := c.database.Begin()
	holds := tx.ParkedOffsetsMatch()
	tx.Discard()
	if err := tx.Err(); err != nil {
		return err
	}
	if !holds {
		c.parkedEvents.Store(0)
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
	c.foldMu.Lock()
	defer c.foldMu.Unlock()
	if only != nil {
		return c.replay(*only)
	}
	total := 0
	tx := c.database.Begin()
	defer tx.Discard()
	for stream := range tx.ParkedStreams(state.ParkedEvents) {
		n, err := c.replay(stream)
		if total += n; err != nil {
			return total, err
		}
	}
	return total, tx.Err()
}

func (c *Core) replay(stream state.Stream) (total int, err error) {
	for limit := parkedPage; ; {
		tx := c.database.Begin()
		n, full := 0, false
		var stuck *state.Parked // the first that still cannot be folded, if the reason has changed
		var foldErr error       // from Fold, which may have written some of its rows
		for p := range tx.Parked(state.ParkedEvents, stream) {
			if full = n == limit; full {
				break
			}
			if !tx.IsDropped(p.RecordPosition) {
				r := p.Record()
				e, err := c.decode(&r)
				e.Version = p.Version
				reason := parkReason(&e, err)
				if p.Withheld && !c.definition.sources.skips(&r) {
					reason = withheldReason
				}
				if reason == "" {
					if foldErr = cmp.Or(c.apply(tx, e), tx.EncodeRows()); foldErr != nil {
						reason = foldErr.Error()
					}
				}
				if reason != "" {
					if reason != p.Reason {
						p.Reason, stuck = reason, &p
					}
					break
				}
			}
			tx.Unpark(state.ParkedEvents, stream, p.RecordPosition)
			n++
		}
		if foldErr != nil {
			tx.Discard()
			if n > 0 { // fold the ones before it again
				limit = n
				continue
			}
			tx = c.database.Begin()
		}
		if stuck == nil && n == 0 {
			tx.Discard()
			return total, tx.Err()
		}
		if stuck != nil {
			tx.Park(state.ParkedEvents, stream, *stuck)
		}
		if c.parkedEvents.Load() > int64(n) {
			tx.SetParkedOffsets()
		}
		if err := tx.Commit(); err != nil {
			return total, fmt.Errorf("%s: replay: %w", c.definition.Name, err)
		}
		c.count(&c.parkedEvents, -int64(n))
		limit = parkedPage
		if total += n; !full {
			return total, nil
		}
	}
}

// Drop skips the parked records that match permanently, and replays those that were queued behind them. It returns how
// many were dropped.
func (c *Core) Drop(match func(*state.Parked) bool) (int, error) {
	inputs, err := c.drop(&c.inputsMu, &c.parkedInputs, state.ParkedInputs, match)
	if err != nil {
		return inputs, err
	}
	events, err := c.drop(&c.foldMu, &c.parkedEvents, state.ParkedEvents, match)
	if err == nil && events > 0 {
		_, err = c.Replay(nil)
	}
	return max(inputs, events), err // a record of the own topic may be in both queues
}

func (c *Core) drop(guard sync.Locker, count *atomic.Int64, queue state.Queue, match func(*state.Parked) bool) (total int, err error) {
	guard.Lock()
	defer guard.Unlock()
	for {
		n := 0
		tx := c.database.Begin()
		for stream := range tx.ParkedStreams(queue) {
			for p := range tx.Parked(queue, stream) {
				if n < parkedPage && match(&p) {
					tx.Unpark(queue, stream, p.RecordPosition)
					if n++; queue == state.ParkedEvents {
						tx.Drop(p.RecordPosition)
						c.dropped.Store(true)
					} else {
						c.setHoles(stream, &p, false)
					}
				}
			}
			if n == parkedPage {
				break
			}
		}
		if err := tx.Commit(); err != nil {
			return total, fmt.Errorf("%s: drop: %w", c.definition.Name, err)
		}
		c.count(count, -int64(n))
		if total += n; n < parkedPage {
			return total, nil
		}
	}
}

// isParked reports whether events of a stream of the own topic are parked.
func (c *Core) isParked(stream string) (bool, error) {
	if c.parkedEvents.Load() == 0 {
		return false, nil
	}
	tx := c.database.Begin()
	defer tx.Discard()
	return tx.IsParked(state.ParkedEvents, state.Stream{Topic: c.definition.Topic, Key: stream}), tx.Err()
}

// parkInput parks an input if it has a reason, if others of its stream are parked, or if the stream's events are. It
// reports whether it did.
func (c *Core) parkInput(stream state.Stream, r *client.Record, reason string, targets ...[]byte) (bool, error) {
	if reason == "" && c.parkedInputs.Load() == 0 && c.parkedEvents.Load() == 0 {
		return false, nil
	}
	c.inputsMu.Lock()
	defer c.inputsMu.Unlock()
	tx := c.database.Begin()
	defer tx.Discard()
	behind := stream.Topic == c.definition.Topic && tx.IsParked(state.ParkedEvents, stream)
	if reason == "" && !behind && !tx.IsParked(state.ParkedInputs, stream) {
		return false, tx.Err()
	}
	added := int64(1)
	if tx.HasParked(state.ParkedInputs, stream, positionOf(r)) { // it is read again after a crash
		added = 0
	}
	p := c.newParked(r, -1, reason)
	p.TopicID, p.Streams = tx.InputTopicID(r.Topic), targets
	c.setHoles(stream, &p, true)
	tx.Park(state.ParkedInputs, stream, p)
	if err := tx.Commit(); err != nil {
		return false, fmt.Errorf("%s: park: %w", c.definition.Name, err)
	}
	c.count(&c.parkedInputs, added)
	return true, nil
}

// parkedInputsOf returns the first parked inputs of a stream.
func (c *Core) parkedInputsOf(stream state.Stream) (list []state.Parked, err error) {
	c.inputsMu.Lock()
	defer c.inputsMu.Unlock()
	tx := c.database.Begin()
	defer tx.Discard()
	for p := range tx.Parked(state.ParkedInputs, stream) {
		if list = append(list, p); len(list) == parkedPage {
			break
		}
	}
	return list, tx.Err()
}

// setParkReason updates why a parked input cannot be decided on.
func (c *Core) setParkReason(stream state.Stream, p state.Parked, reason string) error {
	c.inputsMu.Lock()
	defer c.inputsMu.Unlock()
	tx := c.database.Begin()
	defer tx.Discard()
	if reason == p.Reason || !tx.HasParked(state.ParkedInputs, stream, p.RecordPosition) {
		return tx.Err()
	}
	p.Reason = reason
	tx.Park(state.ParkedInputs, stream, p)
	return tx.Commit()
}

// unparkInputs removes inputs that were decided on.
func (c *Core) unparkInputs(stream state.Stream, positions []state.RecordPosition) error {
	c.inputsMu.Lock()
	defer c.inputsMu.Unlock()
	tx := c.database.Begin()
	removed := int64(0)
	for _, p := range positions {
		if tx.HasParked(state.ParkedInputs, stream, p) { // it may have been dropped in the meantime
			tx.Unpark(state.ParkedInputs, stream, p)
			removed++
		}
	}
	if err := tx.Commit(); err != nil {
		return fmt.Errorf("%s: release inputs: %w", c.definition.Name, err)
	}
	c.count(&c.parkedInputs, -removed)
	return nil
}
