package framework

import (
	"context"
	"errors"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/external"
	"github.com/stela-db/stela/services/state"
)

func (s *externalStore) parked(ctx context.Context, limit int) (ParkedReport, error) {
	at, err := s.refresh(ctx)
	report := ParkedReport{Count: at.Parked, Records: []ParkedRecord{}, Dropped: at.Dropped}
	if err == nil && limit > 0 {
		err = s.database.Parked(ctx, func(p *state.Parked) bool {
			report.Records = append(report.Records, recordOf(p))
			return len(report.Records) < limit
		})
	}
	return report, err
}

// drop records the drops in the log, so that they outlive the database.
func (s *externalStore) drop(ctx context.Context, match func(*state.Parked) bool) (int, error) {
	var entries []checkpoints.Entry
	err := s.database.Parked(ctx, func(p *state.Parked) bool {
		if match(p) {
			entries = append(entries, checkpoints.Entry{Drop: new(s.shared.eventDrop(p.RecordPosition))})
		}
		return true
	})
	if err != nil || len(entries) == 0 {
		return 0, err
	}
	if err := s.shared.publish(ctx, entries); err != nil {
		return 0, err
	}
	if s.shared.denied.Load() {
		return 0, errors.New("a drop must be recorded in the log: allow the service's user Create, Read and Write on topic " + s.definition.checkpointTopic() + ", and restart")
	}
	if err := s.shared.awaitEnd(ctx); err != nil {
		return 0, err
	}
	return len(entries), s.replay(ctx)
}

func (s *externalStore) digest(ctx context.Context) (state.Digest, error) {
	return s.database.Digest(ctx)
}

// verify folds the log into scratch tables, and compares them with the live ones.
func (s *externalStore) verify(ctx context.Context, report *RebuildReport, observe func(client.Progress)) error {
	live, err := s.digest(ctx)
	if err != nil {
		return err
	}
	rebuilt, err := s.scratchDigest(ctx, live.Cut, observe)
	if err != nil {
		return err
	}
	report.Built(&Rebuilt{Digest: rebuilt, Events: live.Cut.Events()})
	if report.CompareDigest(live.String()); report.State == RebuildMismatch {
		report.Error = "the rebuilt tables differ from the live ones; make the SQL depend only on the events and not on the order between keys or topics, and raise the version"
	}
	return nil
}

func (s *externalStore) scratchDigest(ctx context.Context, to client.Offsets, progress func(client.Progress)) (state.Digest, error) {
	scratch, err := s.definition.external.open(ctx, external.Options{Park: s.core.newParked, Logger: s.logger, Scratch: true})
	if err != nil {
		return state.Digest{}, err
	}
	defer scratch.Close()
	var records []client.Record
	var size int
	flush := func() error {
		at, err := scratch.Checkpoint(ctx) // This keeps the tables from being removed as unused.
		if err == nil {
			_, err = scratch.Fold(ctx, at.Folded, s.events(records))
		}
		records, size = records[:0], 0
		return err
	}
	err = s.client.Replay(ctx, client.ReplayRequest{To: to, Progress: progress, Visit: func(r client.Record) error {
		if records, size = append(records, r), size+len(r.Value); len(records) < maxExternalRecords && size < chunkBytes {
			return nil
		}
		return flush()
	}})
	if err == nil {
		err = flush()
	}
	if err == nil {
		err = scratch.Retry(ctx, s.parkedDecoder(ctx))
	}
	if err != nil {
		return state.Digest{}, err
	}
	return scratch.Digest(ctx)
}
