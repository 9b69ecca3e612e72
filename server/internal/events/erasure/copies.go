package erasure

import "github.com/stela-db/stela/log/record"

// Redact makes a copy of an event look like the event after its erasure. It does not change the bytes that r refers to.
func Redact(r *record.Record) { redact(r) }
