package framework

import (
	"context"
	"reflect"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

// Settle is the former name of SaveCheckpoint.
//
// Deprecated: use SaveCheckpoint.
func (c *Core) Settle(inputs client.Offsets, rejected []state.RejectedInput) error {
	return c.SaveCheckpoint(inputs, rejected)
}

// withRecorded returns the input with the fields of Recorded in StoredEvent. It merges them because
// an old program may fill Recorded and then set in.ID, which now belongs to StoredEvent.
func (in *Input) withRecorded() *Input {
	recorded := reflect.ValueOf(&in.Recorded).Elem()
	if in.record != nil || recorded.IsZero() {
		return in
	}
	merged := *in
	stored := reflect.ValueOf(&merged.StoredEvent).Elem()
	for i := range stored.NumField() {
		if stored.Field(i).IsZero() {
			stored.Field(i).Set(recorded.Field(i))
		}
	}
	return &merged
}

// Nothing is the former name of NoEvents.
//
// Deprecated: use NoEvents.
func Nothing() Decision { return NoEvents() }

// PutAside is the former name of Reject.
//
// Deprecated: use Reject.
func PutAside(reason string) Decision { return Reject(reason) }

// Report is the former name of NewDigestReport.
//
// Deprecated: use NewDigestReport.
func Report(service string, d state.Digest) DigestReport { return NewDigestReport(service, d) }

// Note is the former name of Update.
//
// Deprecated: use Update.
func (r *RebuildReport) Note(p client.Progress, elapsed time.Duration) { r.Update(p, elapsed) }

// endOffsets calls the source's EndOffsets, or else Cut, its former name.
func endOffsets(ctx context.Context, source Source, topics ...string) (client.Offsets, error) {
	if s, ok := source.(EndOffsetsSource); ok {
		return s.EndOffsets(ctx, topics...)
	}
	return source.Cut(ctx, topics...)
}
