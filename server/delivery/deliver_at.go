package delivery

import (
	"fmt"
	"strconv"
	"time"

	"github.com/stela-db/stela/log/record"
)

// DeliverAtHeader is the header that delays a record.
const DeliverAtHeader = "deliver-at"

// minDate is a time in 1973. A smaller number is more likely to be seconds or a duration.
const minDate = 1e11

// DeliverAt returns the time in a record's header, in milliseconds since 1970, or 0 without one.
func DeliverAt(r *record.Record) (int64, error) {
	value, found := r.Header(DeliverAtHeader)
	if !found {
		return 0, nil
	}
	if date, err := strconv.ParseInt(string(value), 10, 64); err == nil && date >= minDate {
		return date, nil
	}
	date, err := time.Parse(time.RFC3339, string(value))
	if err != nil {
		return 0, fmt.Errorf("header %s is %.40q; use a time like 2030-01-02T15:04:05Z, or milliseconds since 1970", DeliverAtHeader, value)
	}
	return date.Add(time.Millisecond - 1).UnixMilli(), nil
}

// CheckDelay returns an error if a record's header is malformed, or if retention would remove the
// record before it is due. A negative retention is unlimited.
func CheckDelay(r *record.Record, timestamp, retentionMs int64) error {
	due, err := DeliverAt(r)
	if err == nil && retentionMs >= 0 && due > timestamp && due-timestamp >= retentionMs {
		return fmt.Errorf("header %s is later than the topic keeps the record; shorten the delay or raise retention.ms (%d)", DeliverAtHeader, retentionMs)
	}
	return err
}
