package framework

import (
	"context"
	"time"

	"github.com/stela-db/stela/services/web"
)

// serveMetrics serves the service's metrics in the Prometheus text format.
func (s *Service) serveMetrics(r *web.Request) error {
	ctx, cancel := context.WithTimeout(r.Context(), 2*time.Second)
	defer cancel()
	m := &web.Metrics{Service: s.definition.Name}
	s.addMetrics(ctx, m)
	m.AddResponses(s.web)
	return m.Respond(r)
}

func (s *Service) addMetrics(ctx context.Context, m *web.Metrics) {
	status := s.Status(ctx)
	m.AddReady(s.Ready())
	m.Add("gauge", "stela_service_lag_events", "Events in the log not processed yet, and pending calls; -1 when the log is not responding.", status.LagEvents)
	m.Add("gauge", "stela_service_lag_seconds", "Age of the oldest input or call in progress, or time since the state last matched the log.", status.LagSeconds)
	m.Add("gauge", "stela_service_pending_calls", "External calls that have no outcome yet.", status.PendingCalls)
	m.Add("gauge", "stela_service_pending_call_seconds", "Age of the oldest pending call.", status.PendingSeconds)
	m.Add("gauge", "stela_service_failing_calls", "Pending calls whose last attempt or whose handler has failed.", status.FailingCalls)
	m.Add("gauge", "stela_service_queued_call_seconds", "Longest current wait of a call for its first attempt.", status.QueuedSeconds)
	m.Add("gauge", "stela_service_failing_timers", "Due timers whose handler failed in its last run.", status.FailingTimers)
	m.Add("gauge", "stela_service_overdue_timer_seconds", "Time since the earliest timer that has not ended was due.", status.OverdueSeconds)
	m.Add("gauge", "stela_service_pending_backfills", "Streams that have yet to take a backfill; -1 until they are counted.", status.PendingBackfills)
	m.Add("gauge", "stela_service_failing_backfills", "Streams in which a backfill has failed.", status.FailingBackfills)
	m.Add("gauge", "stela_service_lost_input_streams", "Streams that have decided on inputs which a restore or a recovery has lost.", status.LostInputStreams)
	m.Add("gauge", "stela_service_owned_partitions", "Partitions of the own topic that this instance works on.", status.OwnedPartitions)
	m.Add("gauge", "stela_service_held_partitions", "Partitions of a divided entity on this instance's disk.", status.HeldPartitions)
	m.Add("gauge", "stela_service_aside_records", "Rejected records.", status.Aside)
	m.Add("gauge", "stela_service_parked_events", "Parked events and the events queued behind them.", status.Parked)
	m.Add("gauge", "stela_service_foreign_events", "Records skipped because their source is not the writer of their topic.", status.Foreign)
	m.Add("gauge", "stela_service_unfolded_view_seconds",
		"Time since an instance was known to fold the published views in PostgreSQL.", status.UnfoldedViewSeconds)
	s.addSkippedMetrics(m)
	for _, counter := range []struct {
		name, help string
		value      int64
	}{
		{"stela_service_folded_events_total", "Events folded into the state.", s.counts.folded.Load()},
		{"stela_service_replayed_events_total", "Events read for streams that this instance does not hold.", s.counts.replayed.Load()},
		{"stela_service_appended_events_total", "Events appended to the own topic.", s.counts.appended.Load()},
		{"stela_service_decided_inputs_total", "Processed inputs.", s.counts.decided.Load()},
		{"stela_service_conflicts_total", "Appends rejected because the stream had another version.", s.counts.conflicts.Load()},
		{"stela_service_duplicates_total", "Appends whose events were already in the log.", s.counts.duplicates.Load()},
		{"stela_service_refused_timers_total", "Timers that ended because their handler returned Refuse.", s.counts.refusedTimers.Load()},
		{"stela_service_backfills_total", "Backfills that streams have taken.", s.counts.backfills.Load()},
		{"stela_service_calls_total", "External calls with an outcome.", s.counts.calls.Load()},
		{"stela_service_calls_failed_total", "External calls without a result.", s.counts.callsFailed.Load()},
		{"stela_service_discarded_calls_total", "Calls that a refusal of their handler or the erasure of their stream has ended.", status.DiscardedCalls},
	} {
		m.Add("counter", counter.name, counter.help, counter.value)
	}
}
