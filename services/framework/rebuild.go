package framework

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

// A Source is where a rebuild reads the log: a *client.Client, or the segment files of a stopped node.
type Source interface {
	// Replay visits every record from offset 0 to request.To.
	Replay(ctx context.Context, request client.ReplayRequest) error
	// EndOffsets returns the end offsets of the topics.
	EndOffsets(ctx context.Context, topics ...string) (client.Offsets, error)
}

// A RebuildRequest says what to rebuild.
type RebuildRequest struct {
	Definition Definition
	// State is the configuration of the live database; the new one is built next to it.
	State state.Config
	// Source is where the events are read.
	Source Source
	// To is where to stop; nil: at the end of the topics.
	To client.Offsets
	// Dropped are the events that the live state has skipped. Without To, those that the log has as
	// dropped are skipped too.
	Dropped []state.RecordPosition
	// Progress, if set, is called during the rebuild.
	Progress func(client.Progress)
}

// Rebuilt is a rebuilt database. The caller closes it.
type Rebuilt struct {
	Core   *Core
	Digest state.Digest
	Events int64 // number of records read
}

// Close closes the rebuilt database. It stays next to the live one until it is installed.
func (r *Rebuilt) Close() error { return r.Core.Database().Close() }

// ErrLogEnds says that a source has fewer events than the state, such as the directory of a node that was killed before
// it received the last commits.
var ErrLogEnds = errors.New("the log ends before what the state has seen")

// Rebuild folds the definition's topics from offset 0 into a database next to the live one. It takes no decisions and
// makes no calls. The error wraps ErrLogEnds if the source ends before request.To.
func Rebuild(ctx context.Context, request RebuildRequest) (*Rebuilt, error) {
	definition := request.Definition
	if err := definition.Validate(); err != nil {
		return nil, err
	}
	end, err := request.Source.EndOffsets(ctx, definition.foldedTopics()...)
	if err != nil {
		return nil, fmt.Errorf("rebuild %s: %w", definition.Name, err)
	}
	to := request.To
	if to == nil {
		logged, err := loggedDrops(ctx, request.Source, &definition)
		if err != nil {
			return nil, fmt.Errorf("rebuild %s: read the dropped events: %w", definition.Name, err)
		}
		to, request.Dropped = end, append(logged, request.Dropped...)
	}
	if !end.Includes(to) {
		return nil, fmt.Errorf("rebuild %s: %w: the state is at %s, the log ends at %s", definition.Name, ErrLogEnds, to, end)
	}
	database, err := state.OpenNext(request.State)
	if err != nil {
		return nil, fmt.Errorf("rebuild %s: %w", definition.Name, err)
	}
	tx := database.Begin()
	for _, position := range request.Dropped {
		tx.Drop(position)
	}
	if err := tx.Commit(); err != nil {
		return nil, errors.Join(fmt.Errorf("rebuild %s: %w", definition.Name, err), database.Close())
	}
	rebuilt := &Rebuilt{Core: NewCore(definition, database)}
	if err := rebuilt.replay(ctx, request, to); err != nil {
		return nil, errors.Join(fmt.Errorf("rebuild %s: %w", definition.Name, err), database.Close())
	}
	return rebuilt, nil
}

func (r *Rebuilt) replay(ctx context.Context, request RebuildRequest, to client.Offsets) error {
	err := r.foldAll(ctx, request, to)
	if err == nil {
		err = r.setCheckpoints(to)
	}
	if err == nil {
		err = r.Core.Database().Sync()
	}
	if err != nil {
		return err
	}
	if request.Progress != nil { // The rate must include the folds that followed the last read.
		request.Progress(client.Progress{Done: to.Events(), Total: to.Events(), Cut: to})
	}
	tx := r.Core.Database().Begin()
	defer tx.Discard()
	r.Digest, err = tx.Digest()
	return err
}

func (r *Rebuilt) foldAll(ctx context.Context, request RebuildRequest, to client.Offsets) (err error) {
	all := client.ReplayRequest{To: to, Progress: request.Progress}
	if r.Events, err = r.Core.foldInBulk(ctx, request.Source, all, func() {}); errors.Is(err, errNotInBulk) {
		// A Source can start only at offset 0, but Fold skips what is committed.
		r.Events, err = replayChunks(ctx, request.Source, all, func(records []client.Record, _ int, _ bool) error { return r.Core.Fold(records) })
	}
	return err
}

// setCheckpoints sets the checkpoints to the target offsets, which may be after the last record.
func (r *Rebuilt) setCheckpoints(to client.Offsets) error {
	tx := r.Core.Database().Begin()
	defer tx.Discard()
	for topic, offsets := range to {
		for partition, next := range offsets {
			if next > 0 {
				tx.SetFolded(topic, int32(partition), next)
			}
		}
	}
	r.Core.completeCauses(tx, to)
	if r.Core.lot.Events() > 0 {
		tx.SetParkedOffsets()
	}
	return tx.Commit()
}

// InstallRebuilt replaces the live database with a rebuilt one. Both must be closed. Data that cannot be rebuilt from
// the folded topics is copied from the live database, if there is one. Otherwise all inputs are read again, which
// appends no event twice.
func InstallRebuilt(config state.Config) error {
	if err := state.InstallNext(config); err != nil {
		return fmt.Errorf("install rebuilt state: %w", err)
	}
	return nil
}

// States of a rebuild.
const (
	RebuildRunning   = "running"
	RebuildBuilt     = "built"     // not compared
	RebuildVerified  = "verified"  // equal to the live state
	RebuildMismatch  = "mismatch"  // not equal
	RebuildSwitched  = "switched"  // equal, and live now
	RebuildInstalled = "installed" // live now; there was no state before
	RebuildFailed    = "failed"
)

// RebuildReport is the status of a rebuild, running or finished.
type RebuildReport struct {
	State           string            `json:"state"`
	Events          int64             `json:"events"`
	Total           int64             `json:"total"`
	EventsPerSecond float64           `json:"eventsPerSecond"`
	ETASeconds      float64           `json:"etaSeconds"`
	Cut             string            `json:"cut,omitempty"`
	Keys            int64             `json:"keys,omitempty"`
	DigestLive      string            `json:"digestLive,omitempty"`
	DigestRebuilt   string            `json:"digestRebuilt,omitempty"`
	FirstDifference *state.Difference `json:"firstDifference,omitempty"`
	Error           string            `json:"error,omitempty"`
}

// Update sets the progress of a running rebuild.
func (r *RebuildReport) Update(p client.Progress, elapsed time.Duration) {
	r.State, r.Events, r.Total = RebuildRunning, p.Done, p.Total
	if seconds := elapsed.Seconds(); seconds > 0 && p.Done > 0 {
		r.EventsPerSecond = float64(p.Done) / seconds
		r.ETASeconds = float64(p.Total-p.Done) / r.EventsPerSecond
	}
}

// Built sets the result of a finished rebuild.
func (r *RebuildReport) Built(rebuilt *Rebuilt) {
	digest := rebuilt.Digest
	r.State, r.Events, r.DigestRebuilt, r.Keys, r.Cut = RebuildBuilt, rebuilt.Events, digest.String(), digest.Keys, digest.Cut.String()
}

// CompareDigest compares the result with the digest of the live state at the same offsets.
func (r *RebuildReport) CompareDigest(live string) {
	r.DigestLive, r.State = live, RebuildMismatch
	if live == r.DigestRebuilt {
		r.State = RebuildVerified
	}
}

// Verify sets the result, compares it with the live state at the same offsets, and finds the first difference.
func (r *RebuildReport) Verify(live *state.Tx, rebuilt *Rebuilt) error {
	r.Built(rebuilt)
	digest, err := live.Digest()
	if err != nil {
		return err
	}
	if r.CompareDigest(digest.String()); r.State == RebuildVerified {
		return nil
	}
	tx := rebuilt.Core.Database().Begin()
	defer tx.Discard()
	r.FirstDifference, err = state.Compare(live, tx)
	return err
}

// rebuildStatus is the status of the newest rebuild of a running service.
type rebuildStatus struct {
	mu     sync.Mutex // guards report, active
	report RebuildReport
	active bool
}

func (r *rebuildStatus) update(change func(*RebuildReport)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.report)
}

func (r *rebuildStatus) tryStart() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.active {
		return false
	}
	r.active, r.report = true, RebuildReport{State: RebuildRunning}
	return true
}

func (r *rebuildStatus) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.active = false
}

func (r *rebuildStatus) get() RebuildReport {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.report
}

// rebuildInBackground rebuilds the state of a running session at its current offsets and compares the two. With
// install, the service switches to the new one if they are equal. It ends with ctx, which ends with the session.
func (s *Service) rebuildInBackground(ctx context.Context, current *session, install bool) {
	defer s.rebuild.end()
	started, report := s.config.Now(), s.rebuild.get()
	err := current.division.awaitShare(ctx)
	if err == nil {
		err = current.store.verify(ctx, &report, func(p client.Progress) {
			s.rebuild.update(func(r *RebuildReport) { report.Update(p, s.config.Now().Sub(started)); *r = report })
		})
	}
	switch {
	case err != nil:
		report.State, report.Error = RebuildFailed, err.Error()
	case install && report.State == RebuildVerified:
		// It is running until the session has ended and the new database is live.
		report.State = RebuildRunning
		defer current.stop(errStateReplaced)
	}
	s.rebuild.update(func(r *RebuildReport) { *r = report })
}

// installRebuilt replaces the live database after a session has ended with errStateReplaced, and reports the result. If
// the session ended with other errors too, it keeps the old one.
func (s *Service) installRebuilt(ended error) error {
	err := otherErrors(ended, errStateReplaced)
	if err == nil {
		err = InstallRebuilt(s.config.State)
	}
	s.rebuild.update(func(r *RebuildReport) {
		if r.State = RebuildSwitched; err != nil {
			r.State, r.Error = RebuildFailed, err.Error()
		}
	})
	return err
}

// otherErrors returns the errors joined in err except known.
func otherErrors(err, known error) error {
	if err == known { //nolint:errorlint // compares the joined errors themselves, not what they wrap
		return nil
	}
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return err
	}
	var others []error
	for _, part := range joined.Unwrap() {
		others = append(others, otherErrors(part, known))
	}
	return errors.Join(others...)
}
