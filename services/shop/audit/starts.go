package audit

import (
	"encoding/json"
)

// The type and the source of a record with which the framework starts and ends calls and timers.
const (
	callRecord      = "stela.call.started"
	frameworkSource = "/stela"
)

// visitChanges notes the calls and timers that a record of the framework starts.
func (a *auditor) visitChanges(f *fact, value []byte) {
	var record struct{ Changes []struct{ Op, Key string } }
	if !f.erased && json.Unmarshal(value, &record) != nil {
		a.blame(Streams, f, "cannot be decoded")
	}
	for _, change := range record.Changes {
		if change.Op == "start" {
			a.starts[topicKey{f.topic, change.Key}] = f
		}
	}
}

// resolveStart handles an event whose cause is the key of a call or a timer. The checks take for its cause the
// event that the call or timer is there for, which precedes it in its stream.
func (a *auditor) resolveStart(f *fact) {
	start := a.starts[topicKey{f.topic, f.cause}]
	if start == nil || start.stream != f.stream {
		return
	}
	for _, kind := range rules[f.kind].causes {
		if cause := a.orders[f.stream].find(kind); cause != nil && cause.topic == f.topic {
			f.cause, f.start = cause.id, start
		}
	}
}
