package gateway

import (
	"encoding/json"

	"github.com/stela-db/stela/services/event"
)

// callRecord is the type of the records that start and end calls and timers. They take versions of a stream.
const callRecord = "stela.call.started"

// withoutCallRecords returns the events of one stream. An event that a call or a timer has led to names its key as the
// cause. It gets the event that was the stream's newest after the start instead, so that every cause is in the history.
func withoutCallRecords(records []event.StoredEvent) (events []event.StoredEvent) {
	causes := map[string]string{} // by key
	for i, e := range records {
		if e.Type != callRecord || e.Data != nil {
			if cause := causes[e.Causation]; cause != "" {
				e.Causation = cause
			}
			events = append(events, e)
			continue
		}
		var newest string
		if len(events) > 0 {
			newest = events[len(events)-1].ID
		}
		for _, next := range records[i+1:] {
			if next.Causation != e.Causation || next.Data == nil { // It belongs to another decision.
				break
			}
			newest = next.ID
		}
		var record struct{ Changes []struct{ Op, Key string } }
		_ = json.Unmarshal(e.Value, &record) // The events then keep their causes.
		for _, change := range record.Changes {
			if change.Op == "start" {
				causes[change.Key] = newest
			}
		}
	}
	return events
}
