package framework

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/framework/internal/parking"
	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/internal/panics"
	"github.com/stela-db/stela/services/state"
)

// minParallelFold is the number of records from which folding in parallel pays for its goroutines.
const minParallelFold = 1000

// Fold folds records of the folded topics, in order per partition, and updates the checkpoints in
// the same transaction. It skips records below the checkpoint. A record that cannot be folded is
// parked, as are later ones of its stream.
func (c *Core) Fold(records []client.Record) error {
	c.foldMu.Lock()
	defer c.foldMu.Unlock()
	err := c.openErr
	if err == nil && len(records) >= minParallelFold && c.lot.Events() == 0 {
		records = c.foldPartitioned(records)
	}
	var done int
	for ; err == nil && len(records) > 0; records = records[done:] {
		done, err = c.foldSome(records[:min(len(records), maxFoldRecords)])
	}
	if err != nil {
		return fmt.Errorf("%s: fold: %w", c.definition.Name, err)
	}
	return nil
}

// foldPartitioned folds the records of the Partitioned topics, one topic at a time and each
// partition in a transaction of its own. It returns the records that are left: those of other
// topics, and those of partitions with an error or an event to park, which foldSome deals with.
func (c *Core) foldPartitioned(records []client.Record) (left []client.Record) {
	topics := map[string]map[int32][]client.Record{}
	for run := range progress.PartitionRuns(records) {
		topic, partition := run[0].Topic, run[0].Partition
		switch {
		case !slices.Contains(c.definition.Partitioned, topic):
			left = append(left, run...)
		case topics[topic] == nil:
			topics[topic] = map[int32][]client.Record{partition: run}
		case topics[topic][partition] == nil:
			topics[topic][partition] = run
		default:
			topics[topic][partition] = append(topics[topic][partition], run...)
		}
	}
	for _, topic := range c.definition.Partitioned {
		partitions := slices.Collect(maps.Values(topics[topic]))
		var wait sync.WaitGroup
		for i := range partitions {
			wait.Go(func() {
				tx := c.database.Begin()
				defer tx.Discard()
				if _, parked, err := c.foldInto(tx, partitions[i], nil); err == nil && parked == 0 && tx.Commit() == nil {
					partitions[i] = nil
				}
			})
		}
		wait.Wait()
		left = append(left, slices.Concat(partitions...)...)
	}
	return left
}

// foldSome folds records in one transaction and returns how many. If one fails, which may have
// written some of its rows, it folds the ones before it again and parks the failed one.
func (c *Core) foldSome(records []client.Record) (int, error) {
	var lastErr error // why the last of records cannot be folded
	for {
		tx := c.database.Begin()
		done, parked, err := c.foldInto(tx, records, lastErr)
		if err != nil {
			tx.Discard()
			records, lastErr = records[:done+1], err
			continue
		}
		if c.lot.Events()+parked > 0 {
			tx.SetParkedOffsets()
		}
		switch err = tx.Commit(); {
		case err == nil:
			c.lot.AddEvents(parked)
			return done, nil
		case errors.Is(err, state.ErrRow) && done > 1: // Rows are encoded last, so the event is unknown.
			records, lastErr = records[:done/2], nil
		case errors.Is(err, state.ErrRow) && lastErr == nil:
			lastErr = err
		default:
			return 0, err
		}
	}
}

// foldInto folds records and moves their checkpoints. With lastErr, it parks the last record for
// that reason. It returns the number of records before the first that failed, and the change in
// the number of parked events.
func (c *Core) foldInto(tx *state.Tx, records []client.Record, lastErr error) (done int, parked int64, err error) {
	tx.Reserve(4 * len(records)) // a version, a cause, a watermark and a row
	for run := range progress.PartitionRuns(records) {
		topic, partition := run[0].Topic, run[0].Partition
		before := tx.FoldedAt(topic, partition)
		next := before
		for i := range run {
			if r := &run[i]; r.Offset >= next {
				reason := ""
				if lastErr != nil && done == len(records)-1 {
					reason = lastErr.Error()
				}
				change, err := c.foldOne(tx, r, reason, c.lot.Events()+parked > 0)
				if err != nil {
					return done, parked, err
				}
				parked, next = parked+change, r.Offset+1
			}
			done++
		}
		tx.SetFolded(topic, partition, next)
		if topic == c.definition.Topic || c.definition.shape != "" {
			advanceCauses(tx, topic, partition, before, next)
		}
	}
	return done, parked, nil
}

// foldOne folds a record, or parks it, for the given reason or because its stream is parked. It
// returns the change in the number of parked events. An error is from Fold.
func (c *Core) foldOne(tx *state.Tx, r *client.Record, reason string, anyParked bool) (parked int64, err error) {
	if r.Marker {
		return 0, nil
	}
	e, err := c.decode(r)
	e.Version = -1
	if e.Stream != "" {
		versions.Update(tx, func(version *int64, found bool) {
			if found {
				*version++
			}
			e.Version = *version
		}, r.Topic, e.Stream)
	}
	c.rememberCause(tx, r, &e)
	if e.Type == client.TruncatedType {
		if marker, ok := r.Truncation(); ok && marker.Erase {
			tx.NoteErasure(positionOf(r))
		}
	}
	switch {
	case e.Foreign:
		c.countForeignEvent(tx, r)
		return 0, nil
	case c.lot.IsDropped(tx, positionOf(r)):
		return 0, nil
	case reason != "":
	case c.definition.endsStream(&e):
		return -parking.RemoveEvents(tx, parking.QueueOf(r)), c.apply(tx, e)
	case isRemoval(&e), c.isErased(tx, r.Topic, e.Stream):
		return 0, nil
	case anyParked && tx.IsParked(state.ParkedEvents, parking.QueueOf(r)):
	case parkReason(&e, err) != "":
		reason = parkReason(&e, err)
	default:
		return 0, c.apply(tx, e)
	}
	tx.Park(state.ParkedEvents, parking.QueueOf(r), c.newParked(r, e.Version, reason))
	return 1, nil
}

// apply calls the definition's Fold or Erase. An error is caused by the event.
func (c *Core) apply(tx *state.Tx, e event.StoredEvent) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("fold of %s panicked: %s", e.Type, panics.Describe(cause))
		}
	}()
	switch {
	case c.isErased(tx, e.Topic, e.Stream):
	case c.definition.endsStream(&e):
		c.eraseStream(tx, &e)
	case !isRemoval(&e):
		err = c.definition.Fold(tx, e)
	}
	if err != nil {
		return fmt.Errorf("%s: %w: %w", e.Type, ErrFold, err)
	}
	if err := tx.Err(); errors.Is(err, state.ErrRow) {
		return err
	}
	return nil
}
