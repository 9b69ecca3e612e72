package meta

import (
	"fmt"
	"slices"
	"time"
)

const backoffAdvice = "shorten the back-off, raise " + KeyRetentionMs + " or set " + KeyHoldRetention + "=true"

// BackoffAfter returns how long a record waits after that many failed deliveries.
func (o *GroupOptions) BackoffAfter(failures int) time.Duration {
	wait := o.Backoff
	for i := 1; i < failures && 0 < wait && wait < o.MaxBackoff; i++ {
		wait *= 2
	}
	return min(wait, o.MaxBackoff)
}

// totalBackoff returns how long a record that always fails waits between its first and its last delivery.
func (o *GroupOptions) totalBackoff() (total time.Duration) {
	for failures := 1; failures < o.DeliveryLimit && o.Backoff > 0; failures++ {
		wait := o.BackoffAfter(failures)
		if wait == o.MaxBackoff {
			return total + wait*time.Duration(o.DeliveryLimit-failures)
		}
		total += wait
	}
	return total
}

// Expires reports whether a topic removes old records that the queue has not settled.
func (o *GroupOptions) Expires(t *TopicOptions) bool {
	return !o.HoldsRetention && t.MaxDelayMs() >= 0
}

// MaxDelayMs returns the longest delay of a topic's jobs, or -1 if its records do not expire by time. A job that
// waits longer either expires, or keeps all later records of its partition beyond their retention.
func (o *TopicOptions) MaxDelayMs() int64 {
	if !o.Delete || o.EventStore {
		return -1
	}
	return max(o.RetentionMs, -1)
}

// outlastsRetention reports whether a record that always fails expires before its last delivery.
func (o *GroupOptions) outlastsRetention(t *Topic) bool {
	total := o.totalBackoff()
	return total > 0 && o.Expires(&t.Options) && total.Milliseconds() >= t.Options.RetentionMs
}

// backoffCaveat is for the documentation of a queue's back-off, and retentionCaveat for that of a topic's retention.
// Neither names the other resource, which the client may have no permission to describe.
func (v *View) backoffCaveat(g *Group) string {
	if slices.ContainsFunc(v.TopicsOf(g), g.Options.outlastsRetention) {
		return fmt.Sprintf("%son retention, which removes a failing job without a dead letter before its %v of back-off are over; %s.",
			NoEffectPrefix, g.Options.totalBackoff(), backoffAdvice)
	}
	return ""
}

func (v *View) retentionCaveat(t *Topic) string {
	for name := range v.queuesWith(t.ID, backsOff) {
		if o := &v.Group(name).Options; o.outlastsRetention(t) {
			return fmt.Sprintf("%son a queue's back-off of %v in all, so a failing job expires without a dead letter; %s.",
				NoEffectPrefix, o.totalBackoff(), backoffAdvice)
		}
	}
	return ""
}
