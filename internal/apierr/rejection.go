package apierr

import (
	"errors"
	"fmt"
)

// A RecordError says which record of a batch was the reason to refuse all of it.
type RecordError struct {
	Index   int32 // within the batch, from 0
	Message string
}

// A Rejection says why a batch is refused, and which of its records are to blame.
type Rejection struct {
	Err     error
	Records []RecordError
}

// RejectRecord returns the rejection of a batch because of one record.
func RejectRecord(i int, message string, err error) *Rejection {
	return &Rejection{
		Err:     fmt.Errorf("record %d: %s: %w", i, message, err),
		Records: []RecordError{{Index: int32(i), Message: message}},
	}
}

// MaxRecordErrors bounds the records of one batch that an answer names. A client that leaves these out hears of the others.
const MaxRecordErrors = 10_000

// Merge adds what is wrong with another record, so that a client learns at once which ones to leave out. r may be nil.
func (r *Rejection) Merge(next *Rejection) *Rejection {
	if r == nil {
		return next
	}
	if errors.Is(next.Err, ErrInvalidTimestamp) && !errors.Is(r.Err, ErrInvalidTimestamp) {
		r.Err = next.Err // as in Kafka: a batch with a wrong time says so, whatever else is wrong
	}
	r.Records = append(r.Records, next.Records...)
	return r
}

// Full reports whether no more records can be named.
func (r *Rejection) Full() bool { return r != nil && len(r.Records) >= MaxRecordErrors }

// Summarize completes the rejection of a batch of count records: its error tells how many are to blame when they are several.
func (r *Rejection) Summarize(count int32) *Rejection {
	if n := len(r.Records); n > 1 {
		r.Err = fmt.Errorf("%d of %d records are invalid, for example %w", n, count, r.Err)
	}
	return r
}
