package delivery

import (
	"fmt"
	"strconv"
	"time"

	"github.com/stela-db/stela/log/record"
)

// DeliverAtHeader is the header that delays a record.
const DeliverAtHeader = "deliver-at"

// BadDelay begins the text of each error about that header.
const BadDelay = "header " + DeliverAtHeader + " is"

// LongDelayAdvice is the next step in each error about a delay that outlasts the retention.
const LongDelayAdvice = "shorten the delay, or send such jobs to a separate topic with a longer retention.ms"

// minDate is a time in 1973. A smaller number is more likely to be seconds or a duration.
const minDate = 1e11

// MaxDelay is ten years in milliseconds. A later time is a mistake, and would block its key for good.
const MaxDelay = 3653 * 24 * 60 * 60 * 1000

// toMillis converts a number that is a time in microseconds or nanoseconds. It recognizes those from
// late 1998 on, so that it leaves .NET's ticks and all milliseconds up to the year 9999 alone.
func toMillis(date int64) int64 {
	for _, unit := range []int64{1e6, 1e3} {
		if date/unit >= 9e11 && date/unit < 1e13 {
			return (date-1)/unit + 1
		}
	}
	return date
}

// DeliverAt returns the time in a record's header, in milliseconds since 1970, or 0 without one.
func DeliverAt(r *record.Record) (int64, error) {
	value, found := r.Header(DeliverAtHeader)
	if !found {
		return 0, nil
	}
	if date, err := strconv.ParseInt(string(value), 10, 64); err == nil && date >= minDate {
		return toMillis(date), nil
	}
	date, err := time.Parse(time.RFC3339, string(value))
	if err != nil {
		return 0, fmt.Errorf("%s %.40q; use a time like 2030-01-02T15:04:05Z, or milliseconds since 1970", BadDelay, value)
	}
	return date.Add(time.Millisecond - 1).UnixMilli(), nil
}

// CheckDelay returns an error if a record's header is malformed or absurdly late, or if a retention that
// begins at from ends before the record is due. A negative retention is unlimited.
func CheckDelay(r *record.Record, from, now, retentionMs int64) error {
	due, err := DeliverAt(r)
	if due > now+MaxDelay {
		return fmt.Errorf("%s more than ten years away; use a time like 2030-01-02T15:04:05Z, or milliseconds since 1970", BadDelay)
	}
	if err == nil && retentionMs >= 0 && due > from && due-from >= retentionMs {
		return fmt.Errorf("%s later than the topic keeps records (%d ms); %s", BadDelay, retentionMs, LongDelayAdvice)
	}
	return err
}
