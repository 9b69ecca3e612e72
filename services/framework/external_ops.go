package framework

import (
	"context"
	"errors"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/external"
	"github.com/stela-db/stela/services/state"
)

// parkedReport lists the parked records, wherever the service keeps them.
func (s *Service) parkedReport(ctx context.Context, limit int) (report ParkedReport, err error) {
	if s.definition.external == nil {
		err = s.Read(func(tx *state.Tx) (err error) {
			report, err = ParkedOf(tx, limit)
			return err
		})
		return report, err
	}
	current, err := s.externalSession()
	if err != nil {
		return report, err
	}
	at, err := current.refreshExternal(ctx)
	report = ParkedReport{Count: at.Parked, Records: []ParkedRecord{}, Dropped: at.Dropped}
	if err == nil && limit > 0 {
		err = current.external.store.Parked(ctx, func(p *state.Parked) bool {
			report.Records = append(report.Records, recordOf(p))
			return len(report.Records) < limit
		})
	}
	return report, err
}

// dropExternal is drop for an External. The log has the drops, so they outlive the database.
func (s *session) dropExternal(ctx context.Context, match func(*state.Parked) bool) (int, error) {
	var entries []logEntry
	err := s.external.store.Parked(ctx, func(p *state.Parked) bool {
		if match(p) {
			entries = append(entries, logEntry{Drop: new(s.eventDrop(p.RecordPosition))})
		}
		return true
	})
	if err != nil || len(entries) == 0 {
		return 0, err
	}
	if err := s.publish(ctx, entries); err != nil {
		return 0, err
	}
	if s.shared.denied.Load() {
		return 0, errors.New("a drop must be recorded in the log: allow the service's user Create, Read and Write on topic " + s.definition.checkpointTopic() + ", and restart")
	}
	if err := s.awaitCheckpoints(ctx); err != nil {
		return 0, err
	}
	return len(entries), s.replayExternal(ctx)
}

// digest returns the digest of the current rows, wherever the service keeps them.
func (s *Service) digest(ctx context.Context) (digest state.Digest, err error) {
	if s.definition.external == nil {
		err = s.Read(func(tx *state.Tx) (err error) {
			digest, err = tx.Digest()
			return err
		})
		return digest, err
	}
	current, err := s.externalSession()
	if err != nil {
		return digest, err
	}
	return current.external.store.Digest(ctx)
}

// rebuildExternal folds the log into scratch tables, and compares them with the live ones.
func (s *Service) rebuildExternal(ctx context.Context, current *session) {
	started := s.config.Now()
	var rebuilt state.Digest
	live, err := current.external.store.Digest(ctx)
	if err == nil {
		rebuilt, err = current.scratchDigest(ctx, live.Cut, func(p client.Progress) {
			s.rebuild.update(func(r *RebuildReport) { r.Update(p, s.config.Now().Sub(started)) })
		})
	}
	s.rebuild.update(func(r *RebuildReport) {
		if err != nil {
			r.State, r.Error = RebuildFailed, err.Error()
			return
		}
		r.Built(&Rebuilt{Digest: rebuilt, Events: live.Cut.Events()})
		if r.CompareDigest(live.String()); r.State == RebuildMismatch {
			r.Error = "the rebuilt tables differ from the live ones; make the SQL depend only on the events, and raise the version"
		}
	})
}

func (s *session) scratchDigest(ctx context.Context, to client.Offsets, progress func(client.Progress)) (state.Digest, error) {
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
			_, err = scratch.Fold(ctx, at.Folded, s.externalEvents(records))
		}
		records, size = records[:0], 0
		return err
	}
	err = s.client.Replay(ctx, client.ReplayRequest{To: to, Progress: progress, Visit: func(r client.Record) error {
		if records, size = append(records, r), size+len(r.Value); len(records) < maxExternalRecords && size < rebuildChunkBytes {
			return nil
		}
		return flush()
	}})
	if err == nil {
		err = flush()
	}
	if err != nil {
		return state.Digest{}, err
	}
	return scratch.Digest(ctx)
}
