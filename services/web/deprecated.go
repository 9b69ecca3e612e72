package web

// Answer is the former name of Response.
//
// Deprecated: use Response.
type Answer = Response

// Refuse is the former name of NewProblem.
//
// Deprecated: use NewProblem.
func Refuse(status int, format string, args ...any) *Problem {
	return NewProblem(status, format, args...)
}

// Later is the former name of WithRetryAfter.
//
// Deprecated: use WithRetryAfter.
func (p *Problem) Later(seconds int) *Problem { return p.WithRetryAfter(seconds) }

// AddAnswers is the former name of AddResponses.
//
// Deprecated: use AddResponses.
func (m *Metrics) AddAnswers(s *Server) { m.AddResponses(s) }

// Answer is the former name of Respond.
//
// Deprecated: use Respond.
func (m *Metrics) Answer(r *Request) error { return m.Respond(r) }

// formerMetrics has the deprecated names under which metrics are exported too.
var formerMetrics = map[string]string{
	"stela_service_appended_events_total": "shop_appended_events_total",
	"stela_service_aside_records":         "shop_aside_records",
	"stela_service_calls_failed_total":    "shop_calls_failed_total",
	"stela_service_calls_total":           "shop_calls_total",
	"stela_service_conflicts_total":       "shop_conflicts_total",
	"stela_service_decided_inputs_total":  "shop_decided_inputs_total",
	"stela_service_duplicates_total":      "shop_duplicates_total",
	"stela_service_folded_events_total":   "shop_folded_events_total",
	"stela_service_foreign_events":        "shop_foreign_events",
	"stela_service_http_answers_total":    "shop_http_answers_total",
	"stela_service_lag_events":            "shop_lag_events",
	"stela_service_lag_seconds":           "shop_lag_seconds",
	"stela_service_owned_partitions":      "shop_owned_partitions",
	"stela_service_parked_events":         "shop_parked_events",
	"stela_service_pending_call_seconds":  "shop_pending_call_seconds",
	"stela_service_pending_calls":         "shop_pending_calls",
	"stela_service_queued_call_seconds":   "shop_queued_call_seconds",
	"stela_service_ready":                 "shop_ready",
}
