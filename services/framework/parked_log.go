package framework

import (
	"context"

	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/services/state"
)

// logParked logs the parked records until ctx ends. It watches their number, so it also covers those
// that an earlier run, or another instance of a read model in PostgreSQL, has parked.
func (s *Service) logParked(ctx context.Context) {
	var count int64
	var listed map[state.RecordPosition]bool
	for sleep.For(ctx, monitorInterval) == nil {
		now := s.parked()
		if now == count {
			continue
		}
		var report ParkedReport
		err := s.withStore(func(rows store) (err error) {
			report, err = rows.parked(ctx, MaxParkedShown)
			return err
		})
		if err != nil {
			continue // The status says why the state is unavailable.
		}
		before, logged := listed, 0
		count, listed = now, map[state.RecordPosition]bool{}
		for _, r := range report.Records {
			if r.Reason == behindReason {
				continue
			}
			at := state.RecordPosition{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset}
			if listed[at] = true; !before[at] && logged < maxWarnings {
				logged++
				s.config.Logger.Warn("an event is parked, and its stream waits; the 'parked' command lists all", "service", s.definition.Name,
					"topic", r.Topic, "partition", r.Partition, "offset", r.Offset, "key", r.Key, "type", r.Type, "reason", r.Reason, "parked", count)
			}
		}
	}
}
