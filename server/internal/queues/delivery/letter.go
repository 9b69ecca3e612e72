package delivery

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/stela-db/stela/log/record"
)

// The headers of a dead letter, as in Kafka (KIP-1191). All values are text.
const (
	HeaderPrefix     = "__dlq.errors."
	HeaderTopic      = HeaderPrefix + "topic"
	HeaderPartition  = HeaderPrefix + "partition"
	HeaderOffset     = HeaderPrefix + "offset"
	HeaderGroup      = HeaderPrefix + "group"
	HeaderDeliveries = HeaderPrefix + "delivery.count"
	HeaderMessage    = HeaderPrefix + "message"
)

const (
	// reasonSeparator follows the cause in HeaderMessage, if there is a worker's error.
	reasonSeparator = ": "
	// ErasedReason takes the place of a worker's error about an erased record.
	ErasedReason = "(erased)"
)

// Message returns the value of HeaderMessage.
func (d *Dead) Message() string {
	message := "a worker rejected the record"
	if d.Cause == OverLimit {
		message = "the record reached its delivery limit"
	}
	if d.Reason != "" {
		message += reasonSeparator + d.Reason
	}
	return message
}

// A Subject is what a dead letter is about.
type Subject struct {
	Queue, Topic string
	Partition    int32
	Offset       record.Offset
}

// SubjectOf reads the headers of a dead letter. It reports false for any other record.
func SubjectOf(r *record.Record) (Subject, bool) {
	header := func(name string) string {
		value, _ := r.Header(name)
		return string(value)
	}
	partition, badPartition := strconv.ParseUint(header(HeaderPartition), 10, 31)
	offset, badOffset := strconv.ParseUint(header(HeaderOffset), 10, 62)
	return Subject{header(HeaderGroup), header(HeaderTopic), int32(partition), record.Offset(offset)}, badPartition == nil && badOffset == nil
}

// RedactLetter removes the worker's error from a dead letter, and the copy of the record unless that
// is to stay. It reports whether the letter had either, and does not change the bytes that r refers to.
func RedactLetter(r *record.Record, keepsCopy bool) (changed bool) {
	headers := slices.Clone(r.Headers)
	for i, h := range headers {
		if cause, reason, _ := bytes.Cut(h.Value, []byte(reasonSeparator)); string(h.Key) == HeaderMessage && len(reason) > 0 && string(reason) != ErasedReason {
			headers[i].Value, changed = slices.Concat(cause, []byte(reasonSeparator+ErasedReason)), true
		}
	}
	if !keepsCopy {
		headers = slices.DeleteFunc(headers, func(h record.Header) bool { return !bytes.HasPrefix(h.Key, []byte(HeaderPrefix)) })
		changed = changed || r.Key != nil || r.Value != nil || len(headers) < len(r.Headers)
		r.Key, r.Value = nil, nil
	}
	r.Headers = headers
	return changed
}
