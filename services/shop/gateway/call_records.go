package gateway

import (
	"encoding/json"

	"github.com/stela-db/stela/services/event"
)

// callRecord is the type of the records that start and end calls and timers. They take versions of a stream.
const callRecord = "stela.call.started"

// withoutCallRecords returns the events of one stream. An event that a call or a timer has led to names its key as the
// cause. It gets the event that the call or timer is there for instead, so that every cause is in the history.
func withoutCallRecords(records []event.StoredEvent) (events []event.StoredEvent) {
	keys, reason := map[string]bool{}, ""
	for _, e := range records {
		if e.Type == callRecord && e.Data == nil {
			var record struct{ Changes []struct{ Key string } }
			_ = json.Unmarshal(e.Value, &record) // The events then keep their causes.
			for _, change := range record.Changes {
				keys[change.Key] = true
			}
			continue
		}
		if keys[e.Causation] && reason != "" {
			e.Causation = reason
		}
		switch e.Data.(type) {
		case event.OrderPlaced, event.PaymentRequested, event.PaymentRefundRequested:
			reason = e.ID
		}
		events = append(events, e)
	}
	return events
}
