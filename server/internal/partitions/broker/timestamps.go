package broker

import (
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// A timestampValidator compares the times of a batch's records with what the topic allows, and finds the latest one. The
// batch's header is not relied upon, nor do Kafka's brokers: old versions of sarama leave the maximum out.
type timestampValidator struct {
	now           int64 // the broker's time, ms
	before        int64 // how far a record's time may lie behind, ms
	after         int64 // how far it may lie ahead, ms
	latest        int64 // of the records seen; layout.NoTimestamp while none has a time
	logAppendTime bool  // the broker's time will count
}

func (p *Partition) newTimestampValidator(now time.Time) timestampValidator {
	options := &p.topic.Options
	return timestampValidator{
		now: now.UnixMilli(), before: options.TimestampBeforeMs, after: options.TimestampAfterMs, latest: layout.NoTimestamp,
		logAppendTime: options.LogAppendTime,
	}
}

// AcceptsTime reports whether a record may have a time, in milliseconds since 1970.
func (p *Partition) AcceptsTime(at int64, now time.Time) bool {
	times := p.newTimestampValidator(now)
	return times.check(0, at) == nil
}

// check checks the time of record i. Times before 1970 mean none.
func (t *timestampValidator) check(i int, at int64) *apierr.Rejection {
	if at < 0 || t.logAppendTime {
		return nil
	}
	t.latest = max(t.latest, at)
	if ahead := at - t.now; ahead > t.after || -ahead > t.before {
		return apierr.RejectRecord(i, fmt.Sprintf("time %d is %d ms from the broker's", at, ahead), apierr.ErrInvalidTimestamp)
	}
	return nil
}

// fixMaxTimestamp writes the latest time into the header of a batch that says another.
func (t *timestampValidator) fixMaxTimestamp(batch record.Batch) {
	if !t.logAppendTime && !batch.IsLogAppendTime() && batch.MaxTimestamp() != t.latest {
		batch.SetMaxTimestamp(t.latest)
	}
}
