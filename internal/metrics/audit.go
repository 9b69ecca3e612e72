package metrics

// Audit has the metrics of the audit log.
type Audit struct {
	Records *Counter // made, whether they are written yet or not
	Dropped *Counter // events that are in no record
}

// NewAudit returns the metrics of the audit log; the registry may be nil.
func NewAudit(registry *Registry) *Audit {
	return &Audit{
		Records: registry.Counter("stela_audit_records_total", "Records for the audit log."),
		Dropped: registry.Counter("stela_audit_dropped_total",
			"Denials and administrative actions that were dropped from the audit log because of overload."),
	}
}
