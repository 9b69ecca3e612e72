package checkpoints

import (
	"time"

	"github.com/stela-db/stela/services/state"
)

const listingPrefix = "listing/"

// A Listing has the first rows of an instance's lists, for the console. It is a record of its own, because it is larger
// than the Instance and changes less often. Like the Instance, it must name no stream, request or error in plaintext.
type Listing struct {
	Instance string `json:"instance"` // the ID

	Calls      []Item `json:"calls,omitempty"`  // that are failing
	Timers     []Item `json:"timers,omitempty"` // the earliest first
	MoreTimers bool   `json:"moreTimers,omitempty"`
	Parked     []Item `json:"parked,omitempty"`
	Rejected   []Item `json:"rejected,omitempty"` // the newest first
	// RejectedCount includes the inputs that Rejected leaves out. None of those is newer than RejectedUntil.
	RejectedCount int       `json:"rejectedCount,omitempty"`
	RejectedUntil time.Time `json:"rejectedUntil,omitzero"`
}

// An Item is a call, a timer, or a parked or rejected input.
type Item struct {
	// RecordPosition is that of the input. A reader of its topic finds the key there.
	state.RecordPosition
	// OfStream says that the item is in no topic, and that the position is that of a record of its stream. The
	// position is zero if the service knows no such record.
	OfStream bool `json:"ofStream,omitempty"`

	// Name and Key are those of a call or a timer.
	Name string `json:"name,omitempty"`
	Key  string `json:"key,omitempty"`
	// State is that in the list of calls or timers, or Behind for a parked input.
	State string `json:"state,omitempty"`
	// At is the time of a call's first failure, the due time of a timer, or the time of an input.
	At time.Time `json:"at,omitzero"`
	// Cause is the error or the reason, sealed with the record at the position; see package sealed.
	Cause string `json:"cause,omitempty"`
	// Withheld says that the cause is left out, because it may quote personal values.
	Withheld bool `json:"withheld,omitempty"`
}

// Behind is the State of an input that is parked only because an earlier one is.
const Behind = "behind"
