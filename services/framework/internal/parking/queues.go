package parking

import (
	"fmt"
	"iter"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

// QueueOf returns the queue in which a record is parked. A record without a key delays no other.
func QueueOf(r *client.Record) state.Stream {
	if len(r.Key) == 0 {
		return OwnQueue(r)
	}
	return state.Stream{Topic: r.Topic, Key: string(r.Key)}
}

// OwnQueue returns a queue that no other record gets.
func OwnQueue(r *client.Record) state.Stream {
	return state.Stream{Topic: r.Topic, Key: fmt.Sprintf("\x00%d/%d", r.Partition, r.Offset)}
}

// All yields all parked events, or all parked inputs.
func All(tx *state.Tx, kind state.Queue) iter.Seq[state.Parked] {
	return func(yield func(state.Parked) bool) {
		for queue := range tx.ParkedStreams(kind) {
			for p := range tx.Parked(kind, queue) {
				if !yield(p) {
					return
				}
			}
		}
	}
}

// CountTwice returns how many records are parked both as events and as inputs.
func CountTwice(tx *state.Tx) (count int64) {
	for p := range All(tx, state.ParkedInputs) {
		if r := p.Record(); tx.HasParked(state.ParkedEvents, QueueOf(&r), p.RecordPosition) {
			count++
		}
	}
	return count
}
