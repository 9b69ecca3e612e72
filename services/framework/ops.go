package framework

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/oncall"
	"github.com/stela-db/stela/services/framework/internal/timers"
	"github.com/stela-db/stela/services/internal/jsonbody"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

const (
	maxDigestWait    = 30 * time.Second
	maxShownRejected = 100
)

// handleOperations adds the routes that every service has.
func (s *Service) handleOperations() {
	s.web.Handle(http.MethodGet, "/healthz", func(r *web.Request) error {
		return r.JSON(http.StatusOK, map[string]string{"status": "ok"})
	})
	s.web.Handle(http.MethodGet, "/readyz", func(r *web.Request) error {
		if err := s.Ready(); err != nil {
			return web.NewProblem(http.StatusServiceUnavailable, "%v", err).WithRetryAfter(1)
		}
		return r.JSON(http.StatusOK, map[string]any{"status": "ready", "parked": s.parked()})
	})
	s.web.Handle(http.MethodGet, "/metrics", s.serveMetrics)
	s.web.Handle(http.MethodGet, "/ops/status", s.serveStatus)
	s.web.Handle(http.MethodGet, "/ops/aside", s.serveRejected)
	s.web.Handle(http.MethodGet, "/ops/parked", s.serveParked)
	s.web.Handle(http.MethodPost, "/ops/parked/replay", s.replayParked)
	s.web.Handle(http.MethodPost, "/ops/parked/drop", s.dropParked)
	(&oncall.Routes{Service: oncallService{s}, Name: s.definition.Name, Topic: s.definition.Topic, Now: s.config.Now}).AddTo(s.web)
	s.web.Handle(http.MethodGet, "/ops/state/digest", s.serveDigest)
	s.web.Handle(http.MethodPost, "/ops/rebuild", s.startRebuild)
	s.web.Handle(http.MethodGet, "/ops/rebuild", func(r *web.Request) error {
		return r.JSON(http.StatusOK, s.rebuild.get())
	})
}

// Status is the status of a service.
type Status struct {
	Service    string  `json:"service"`
	State      string  `json:"state"` // ready, catching up, stopped
	Detail     string  `json:"detail,omitempty"`
	Address    string  `json:"address"`
	LagEvents  int64   `json:"lagEvents"`  // input and own events that are not processed yet, and pending calls
	LagSeconds float64 `json:"lagSeconds"` // age of the oldest input or call in progress, or how long the state has lagged behind the log
	Folded     int64   `json:"folded"`     // events, since the process started
	Appended   int64   `json:"appended"`
	Conflicts  int64   `json:"conflicts"`
	Aside      int     `json:"aside"`  // rejected inputs; the name is that of the first release
	Parked     int64   `json:"parked"` // events that cannot be processed yet, and those queued behind them
	Cut        string  `json:"cut"`
	// Foreign is the number of records that were skipped because their source is not the writer of
	// their topic. ForeignDetail says where they are.
	Foreign       int64  `json:"foreign"`
	ForeignDetail string `json:"foreignDetail,omitempty"`
	// PendingCalls is the number of this instance's external calls without an outcome, and
	// PendingSeconds the time since the oldest one was found or began to fail. Both count towards the lag.
	PendingCalls   int64   `json:"pendingCalls"`
	PendingSeconds float64 `json:"pendingSeconds"`
	// FailingCalls counts those of them whose last attempt or whose handler has failed.
	FailingCalls int64 `json:"failingCalls"`
	// DiscardedCalls counts the calls that a handler's refusal or an erasure has ended, since the process started.
	DiscardedCalls int64 `json:"discardedCalls"`
	// QueuedSeconds is how long the oldest call has waited for its first attempt. It measures
	// overload, because a single call that keeps failing does not raise it.
	QueuedSeconds float64 `json:"queuedSeconds"`
	// Held lists the partitions that an instance of a divided entity has on its disk, and HeldPartitions is their
	// number. Parked, Foreign and Cut cover only those. Replayed counts the events that it has read for other streams.
	Held           string `json:"held,omitempty"`
	HeldPartitions int    `json:"heldPartitions,omitempty"`
	Replayed       int64  `json:"replayed,omitempty"`
	// Partitions lists the partitions of the service's topic that this instance works on, as in
	// "0,3". It is "none" for a standby and "" for a read model. OwnedPartitions is their number.
	Partitions      string `json:"partitions,omitempty"`
	OwnedPartitions int    `json:"ownedPartitions"`
	// FailingTimers is the number of this instance's due timers whose handler failed in its last run.
	FailingTimers int `json:"failingTimers"`
	// OverdueSeconds is the time since the earliest of this instance's timers that have not ended was due, or 0.
	OverdueSeconds float64 `json:"overdueSeconds"`
	// PendingBackfills is the number of this instance's streams that have yet to take a Backfill, or -1 until it
	// has counted them. FailingBackfills of them have failed to.
	PendingBackfills int64 `json:"pendingBackfills"`
	FailingBackfills int64 `json:"failingBackfills"`
	// LostInputStreams is the number of streams that have decided on inputs which a restore or a recovery
	// has lost. It covers the whole service, and is 0 again after ConfirmRestore.
	LostInputStreams int `json:"lostInputStreams"`
	// KeptAcrossBuilds says why the state may have been folded by another build. It is "" if this one has folded all of it.
	KeptAcrossBuilds string `json:"keptAcrossBuilds,omitempty"`
	// UnfoldedViewSeconds is the time since the published version of a read model in PostgreSQL was last
	// known to have an instance. It stays below ten while one runs.
	UnfoldedViewSeconds float64 `json:"unfoldedViewSeconds,omitempty"`
}

func (s *Service) serveStatus(r *web.Request) error {
	ctx, cancel := context.WithTimeout(r.Context(), 2*time.Second)
	defer cancel()
	return r.JSON(http.StatusOK, s.Status(ctx))
}

// Status returns the service's status. The lag is -1 while the log does not respond.
func (s *Service) Status(ctx context.Context) Status {
	status := Status{
		Service: s.definition.Name, State: "ready", Address: s.config.Address,
		Folded: s.counts.folded.Load(), Appended: s.counts.appended.Load(), Conflicts: s.counts.conflicts.Load(),
	}
	if len(s.definition.backfills) > 0 {
		status.PendingBackfills = -1
	}
	s.mu.RLock()
	current := s.session
	s.mu.RUnlock()
	if err := s.Ready(); err != nil {
		status.State, status.Detail = "catching up", err.Error()
	}
	if s.definition.external != nil {
		s.standing.addTo(&status)
	}
	if current == nil {
		if s.checking.Load() {
			status.Detail, status.LagEvents = "the release is being checked against the log", -1
		} else {
			status.State = "stopped"
		}
		return status
	}
	var skipped []state.ForeignCount
	if err := s.read(func(tx *state.Tx) error {
		skipped = s.definition.skippedEvents(tx)
		_, status.Aside = tx.Rejected(0)
		status.Foreign, status.ForeignDetail = s.definition.describeForeign(tx)
		status.Cut = tx.Folded().String()
		return nil
	}); err != nil {
		status.State, status.Detail = "stopped", err.Error()
	}
	if status.Parked = current.core.lot.Count(); status.Parked > 0 && status.Detail == "" {
		status.Detail = fmt.Sprintf("%d events are parked; the service's 'parked' command lists them", status.Parked)
	}
	for _, w := range current.member.workers {
		status.addCalls(w.Status())
	}
	if status.DiscardedCalls = s.counts.discardedCalls.Load(); status.DiscardedCalls > 0 {
		status.addDetail("refusals or erasures have ended %d calls; GET /ops/aside names their streams", status.DiscardedCalls)
	}
	status.addTimers(current.member.timers, s.config.Now())
	current.member.backfills.addTo(&status)
	current.stranded.addTo(&status, s.config.Now())
	if warning := cmp.Or(current.notices.attention.Load(), current.notices.warning.Load()); warning != nil {
		status.addDetail("%s", *warning)
	}
	t := current.owner.term.Load()
	status.Partitions, status.OwnedPartitions = t.describe(), len(t.owned)
	status.LagSeconds = max(status.PendingSeconds, current.lagAge().Seconds())
	status.Detail = cmp.Or(current.notices.stallReason(), status.Detail)
	status.KeptAcrossBuilds = current.keptAcrossBuilds()
	current.division.addTo(&status)
	current.losses.addTo(&status)
	status.addSkipped(skipped)
	lag, err := current.lag(ctx)
	if err != nil {
		status.LagEvents, status.Detail = -1, cmp.Or(current.notices.stallReason(), err.Error())
		return status
	}
	status.LagEvents = lag + status.PendingCalls
	return status
}

func (s *Status) addTimers(loop *timers.Loop, now time.Time) {
	failing, oldest := loop.Failing(), loop.Oldest()
	if failing != nil {
		s.FailingTimers = failing.Count
		s.addDetail("timer %s fails and is retried; the service's 'timers' command says why", failing.Name)
	}
	if oldest == nil {
		return
	}
	if s.OverdueSeconds = max(0, now.Sub(oldest.Due).Seconds()); failing == nil && s.OverdueSeconds > 2*maxLag.Seconds() {
		s.addDetail("timer %s has been due for %.0f s; the service's 'timers' command lists it", oldest.Declared, s.OverdueSeconds)
	}
}

// addDetail must not get a stream's id or data, because the status needs no Read on the service's topic.
func (s *Status) addDetail(format string, args ...any) {
	s.Detail = strings.TrimPrefix(s.Detail+"; "+fmt.Sprintf(format, args...), "; ")
}

// lagTimeout is shorter than the time that the gateway waits for a status, so that a log without leaders hides no service.
const lagTimeout = time.Second

// lag returns how many events of the folded and the input topics are not processed yet.
func (s *session) lag(ctx context.Context) (lag int64, err error) {
	if trouble := s.notices.trouble.Load(); trouble != nil && s.standing.checkpoint.Load() == nil {
		return 0, *trouble // The database has never told this process how far its rows are.
	}
	ctx, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	folded := s.excuseAbsent(s.knownFolded())
	processed := s.owner.term.Load().processed()
	for _, side := range []struct {
		topics []string
		at     client.Offsets
	}{{s.definition.foldedTopics(), folded}, {s.topics.inputs(), processed}} {
		if len(side.topics) == 0 {
			continue
		}
		end, err := s.client.EndOffsets(ctx, side.topics...)
		if err != nil {
			return 0, err
		}
		for topic, offsets := range end {
			for partition, offset := range offsets {
				lag += max(0, offset-side.at.Offset(topic, int32(partition)))
			}
		}
	}
	return lag, nil
}

func (s *Service) serveRejected(r *web.Request) error {
	var asides []state.RejectedInput
	var count int
	err := s.read(func(tx *state.Tx) error {
		asides, count = tx.Rejected(maxShownRejected)
		return nil
	})
	if err != nil {
		return unavailableProblem(err)
	}
	for i := range asides {
		if input := &asides[i]; !r.MayRead(input.Topic) {
			input.Key, input.ID, input.Preview, input.Reason = "", "", "", hiddenReason(input.Topic)
		}
	}
	return r.JSON(http.StatusOK, map[string]any{"count": count, "records": asides})
}

// hiddenReason replaces the reason why a record was rejected or parked, which may quote the record.
func hiddenReason(topic string) string { return "hidden: needs Read on topic " + topic }

// DigestReport is a digest in the operations API.
type DigestReport struct {
	Service   string `json:"service"`
	Algorithm string `json:"algorithm"`
	Digest    string `json:"digest"`
	Keys      int64  `json:"keys"`
	Cut       string `json:"cut"`
}

// NewDigestReport returns a digest for the operations API.
func NewDigestReport(service string, d state.Digest) DigestReport {
	return DigestReport{Service: service, Algorithm: "sha256", Digest: d.String(), Keys: d.Keys, Cut: d.Cut.String()}
}

// serveDigest returns the digest of the current state, or waits for the requested offsets. It cannot return the digest
// of an earlier state.
func (s *Service) serveDigest(r *web.Request) error {
	target, err := client.ParseOffsets(r.Query("cut"))
	if err != nil {
		return web.NewProblem(http.StatusBadRequest, "%v", err)
	}
	ctx, cancel := context.WithTimeout(r.Context(), maxDigestWait)
	defer cancel()
	var current *session
	err = s.await(ctx, func(tx *state.Tx) (bool, error) {
		current = s.session
		return current.excuseAbsent(tx.Folded()).Includes(target), tx.Err()
	})
	if err == nil {
		err = current.division.awaitShare(ctx)
	}
	if err != nil {
		return unavailableProblem(err)
	}
	var digest state.Digest
	err = s.withStore(func(rows store) error { digest, err = rows.digest(r.Context()); return err })
	if err != nil {
		return unavailableProblem(err)
	}
	if s.definition.divided && !digest.Cut.Includes(target) {
		return web.NewProblem(http.StatusConflict, "this instance holds other partitions, and is at %s; compare it with a rebuild instead", digest.Cut)
	}
	if len(target) > 0 && !target.Includes(digest.Cut) {
		return web.NewProblem(http.StatusConflict, "the state has moved on to %s", digest.Cut)
	}
	return r.JSON(http.StatusOK, NewDigestReport(s.definition.Name, digest))
}

func unavailableProblem(err error) error {
	if errors.Is(err, ErrNotReady) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return web.NewProblem(http.StatusServiceUnavailable, "%v", err).WithRetryAfter(1)
	}
	return err
}

func (s *Service) startRebuild(r *web.Request) error {
	var options struct {
		Switch string `json:"switch"`
	}
	if len(r.Body()) > 0 {
		if err := jsonbody.Decode(r, &options); err != nil {
			return err
		}
	}
	if options.Switch != "" && options.Switch != "manual" && options.Switch != "when-equal" {
		return web.NewProblem(http.StatusBadRequest, "switch %q: expected manual or when-equal", options.Switch)
	}
	if options.Switch == "when-equal" && s.definition.external != nil {
		return web.NewProblem(http.StatusBadRequest, "a read model in PostgreSQL switches only to a new version: raise the version, or rebuild without switching")
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	current := s.session
	if current == nil || !current.ready.Load() {
		return web.NewProblem(http.StatusServiceUnavailable, "%v", ErrNotReady).WithRetryAfter(1)
	}
	if !s.rebuild.tryStart() {
		return web.NewProblem(http.StatusConflict, "a rebuild is running")
	}
	if !current.background.start(func() { s.rebuildInBackground(current.ctx, current, options.Switch == "when-equal") }) {
		s.rebuild.end()
		return web.NewProblem(http.StatusServiceUnavailable, "%v", ErrNotReady).WithRetryAfter(1)
	}
	return r.JSON(http.StatusAccepted, s.rebuild.get())
}
