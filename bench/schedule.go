package bench

import (
	"context"
	"time"

	"github.com/stela-db/stela/internal/sleep"
)

// A schedule says when each record is to be sent. With a rate, the times are
// fixed in advance. If the server delays a record by holding up those before it, the latency
// still counts from the scheduled time, which avoids
// coordinated omission.
type schedule struct {
	start time.Time
	rate  int // records a second; 0: each as soon as the client accepts it
}

// sendTime returns when record i, counted from 0, is to be sent.
func (s schedule) sendTime(i int64) time.Time {
	seconds, rest := i/int64(s.rate), i%int64(s.rate)
	return s.start.Add(time.Duration(seconds)*time.Second + time.Duration(rest)*time.Second/time.Duration(s.rate))
}

// wait waits until record i is due, and returns the time from
// which its latency counts.
func (s schedule) wait(ctx context.Context, i int64) (time.Time, error) {
	if s.rate == 0 {
		return time.Now(), ctx.Err()
	}
	due := s.sendTime(i)
	return due, sleep.For(ctx, time.Until(due))
}
