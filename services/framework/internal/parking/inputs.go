package parking

import (
	"fmt"
	"slices"

	"github.com/stela-db/stela/services/framework/internal/progress"
	"github.com/stela-db/stela/services/state"
)

// ParkInput parks an input if it has a reason, if others of its queue are parked, or if the queue is a stream whose
// events are. It reports whether it did. It calls stored for the input's parked form only then, because most inputs pass.
func (l *Lot) ParkInput(queue state.Stream, reason string, stored func() state.Parked) (bool, error) {
	l.inputsMu.Lock()
	defer l.inputsMu.Unlock()
	tx := l.config.Database.Begin()
	defer tx.Discard()
	if reason == "" && !l.isBlocked(tx, queue) {
		return false, tx.Err()
	}
	p, added := stored(), int64(1)
	if tx.HasParked(state.ParkedInputs, queue, p.RecordPosition) { // It is read again after a crash.
		added = 0
	}
	p.TopicID = tx.InputTopicID(p.Topic)
	l.setHoles(queue, &p, true)
	tx.Park(state.ParkedInputs, queue, p)
	if err := tx.Commit(); err != nil {
		return false, fmt.Errorf("%s: park: %w", l.config.Service, err)
	}
	l.count(&l.inputs, added)
	return true, nil
}

func (l *Lot) isBlocked(tx *state.Tx, queue state.Stream) bool {
	return queue.Topic == l.config.Topic && tx.IsParked(state.ParkedEvents, queue) || tx.IsParked(state.ParkedInputs, queue)
}

// FirstInputs returns the first parked inputs of a queue.
func (l *Lot) FirstInputs(queue state.Stream) (list []state.Parked, err error) {
	l.inputsMu.Lock()
	defer l.inputsMu.Unlock()
	tx := l.config.Database.Begin()
	defer tx.Discard()
	for p := range tx.Parked(state.ParkedInputs, queue) {
		if list = append(list, p); len(list) == pageSize {
			break
		}
	}
	return list, tx.Err()
}

// InputPositions returns the sorted positions of all parked inputs. The caller must not change them.
func (l *Lot) InputPositions() ([]state.RecordPosition, error) {
	return l.positions.get(l, func(tx *state.Tx) (list []state.RecordPosition) {
		for p := range All(tx, state.ParkedInputs) {
			list = append(list, p.RecordPosition)
		}
		slices.SortFunc(list, progress.Compare)
		return list
	})
}

// SetReason updates why a parked input cannot be decided on.
func (l *Lot) SetReason(queue state.Stream, p state.Parked, reason string) error {
	l.inputsMu.Lock()
	defer l.inputsMu.Unlock()
	tx := l.config.Database.Begin()
	defer tx.Discard()
	if reason == p.Reason || !tx.HasParked(state.ParkedInputs, queue, p.RecordPosition) {
		return tx.Err()
	}
	p.Reason = reason
	tx.Park(state.ParkedInputs, queue, p)
	return tx.Commit()
}

// Release removes an input that was decided on, and its holes.
func (l *Lot) Release(queue state.Stream, p *state.Parked) error {
	l.setHoles(queue, p, false)
	return l.HandOver(queue, p.RecordPosition)
}

// HandOver removes an input that another instance is to decide on. Its holes stay, so that no watermark hides it.
func (l *Lot) HandOver(queue state.Stream, at state.RecordPosition) error {
	l.inputsMu.Lock()
	defer l.inputsMu.Unlock()
	tx := l.config.Database.Begin()
	defer tx.Discard()
	if !tx.HasParked(state.ParkedInputs, queue, at) { // It was dropped in the meantime.
		return tx.Err()
	}
	tx.Unpark(state.ParkedInputs, queue, at)
	if err := tx.Commit(); err != nil {
		return fmt.Errorf("%s: release inputs: %w", l.config.Service, err)
	}
	l.count(&l.inputs, -1)
	return nil
}

// Move moves an input from the queue of its key to those of its streams.
func (l *Lot) Move(from state.Stream, p state.Parked, streams []string) error {
	l.inputsMu.Lock()
	defer l.inputsMu.Unlock()
	tx := l.config.Database.Begin()
	defer tx.Discard()
	if !tx.HasParked(state.ParkedInputs, from, p.RecordPosition) { // It was dropped in the meantime.
		return tx.Err()
	}
	tx.Unpark(state.ParkedInputs, from, p.RecordPosition)
	p.Reason = ""
	change := int64(-1)
	record := p.Record()
	for _, stream := range streams {
		p.Streams = [][]byte{[]byte(stream)}
		l.config.Ledger.SetHole(&record, stream, true)
		if to := (state.Stream{Topic: l.config.Topic, Key: stream}); !tx.HasParked(state.ParkedInputs, to, p.RecordPosition) {
			tx.Park(state.ParkedInputs, to, p)
			change++
		}
	}
	if err := tx.Commit(); err != nil {
		return err
	}
	l.config.Ledger.SetHole(&record, "", false)
	l.count(&l.inputs, change)
	return nil
}

// BindStreams makes the parked inputs get their streams anew if they got them in another cohort, whose choices the
// other instances would not know. The database keeps the cohort as the id of the topic of the routes.
func (l *Lot) BindStreams(routesTopic, cohort string) error {
	l.inputsMu.Lock()
	defer l.inputsMu.Unlock()
	tx := l.config.Database.Begin()
	defer tx.Discard()
	if tx.InputTopicID(routesTopic) == cohort {
		return tx.Err()
	}
	for _, queue := range slices.Collect(tx.ParkedStreams(state.ParkedInputs)) {
		for p := range tx.Parked(state.ParkedInputs, queue) {
			if p.Streams != nil {
				l.setHoles(queue, &p, false)
				p.Streams = nil
				l.setHoles(queue, &p, true)
				tx.Park(state.ParkedInputs, queue, p)
			}
		}
	}
	tx.SetInputTopicID(routesTopic, cohort)
	return tx.Commit()
}

// StreamsOf returns the streams that a parked input waits for, and whether they are known.
func (l *Lot) StreamsOf(queue state.Stream, p *state.Parked) (streams []string, known bool) {
	if own := l.config.Topic; queue.Topic == own && p.Topic != own && p.Streams != nil {
		return []string{queue.Key}, true
	}
	for _, stream := range p.Streams {
		streams = append(streams, string(stream))
	}
	return streams, p.Streams != nil
}

// setHoles adds or removes the holes of an input that is parked in a queue.
func (l *Lot) setHoles(queue state.Stream, p *state.Parked, open bool) {
	r := p.Record()
	if !l.config.HasReaction(&r) {
		return
	}
	streams, known := l.StreamsOf(queue, p)
	for _, stream := range streams {
		l.config.Ledger.SetHole(&r, stream, open)
	}
	if !known || !open && queue.Topic == p.Topic { // It may have been parked there before it could be decoded.
		l.config.Ledger.SetHole(&r, "", open)
	}
}
