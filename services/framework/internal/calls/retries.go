package calls

import (
	"cmp"
	"slices"
	"time"
)

// A retryTime says when a call that has failed gets its next step.
type retryTime struct {
	at        time.Time
	backoff   time.Duration
	isAttempt bool // The step that has failed was an attempt, and not a decision.
	isOutage  bool // It got no response or a 5xx.
}

// after returns the time of the retry that follows another failure.
func (r retryTime) after(now time.Time) retryTime {
	backoff := min(max(2*r.backoff, minBackoff), maxBackoff)
	return retryTime{at: now.Add(backoff), backoff: backoff}
}

// A repeat is a call to retry.
type repeat struct {
	item *item
	retryTime
}

// byTime orders calls by the time at which they are due.
func byTime(a, b repeat) int { return a.at.Compare(b.at) }

// byFailures orders calls by their number of failures; of equal ones, the last to fail comes first.
func byFailures(a, b repeat) int {
	return cmp.Or(cmp.Compare(a.backoff, b.backoff), b.at.Compare(a.at))
}

// A round has the retries that were due at one moment.
type round struct {
	answered []repeat // These are no sign of an outage.
	failed   []repeat
}

// trim drops calls that this round cannot retry. Of the failed ones it keeps those with the fewest failures and those
// that are longest overdue.
func (r *round) trim(limit int) {
	slices.SortFunc(r.answered, byTime)
	r.answered = r.answered[:min(len(r.answered), limit)]
	slices.SortFunc(r.failed, byFailures)
	if len(r.failed) > 2*limit {
		slices.SortFunc(r.failed[limit:], byTime)
		r.failed = r.failed[:2*limit]
	}
}

// nextRetry returns the call to retry now, or nil, and whether its last attempt has met an outage. Calls that
// got a response come first. The others wait for the circuit breaker and use at most half of the slots, or only one
// while the other side seems down and first attempts are waiting.
//
// Of those it alternates between the one with the fewest failures and the one that is longest overdue: a call that
// failed once does not wait for those that always fail, and no call starves. Calls that get no response hold their
// slots until they time out, so the last of these slots is kept for calls that have just failed for the first time.
func (w *Worker) nextRetry(othersWait bool) (next *item, wasOutage bool) {
	now, limit, r := w.now(), max(1, cap(w.slots)/2), &w.round
	if w.retryDue.Swap(false) || time.Since(w.roundAt) >= minBackoff {
		*r, w.roundAt = w.backlog.due(now), time.Now()
		r.trim(limit)
	}
	if len(r.answered) > 0 {
		next, r.answered = r.answered[0].item, r.answered[1:]
		return next, false
	}
	if othersWait && w.isDown.Load() {
		limit = 1
	}
	free := limit - int(w.failing.Load())
	isLast := free == 1 && limit > 1
	if len(r.failed) == 0 || free <= 0 || isLast && !w.hasJustFailed(r.failed[0], now) || !w.breaker.allow(now) {
		return nil, false
	}
	chosen := 0
	if w.longest = !w.longest && !isLast; w.longest {
		for i := range r.failed {
			if byTime(r.failed[i], r.failed[chosen]) < 0 {
				chosen = i
			}
		}
	}
	next = r.failed[chosen].item
	r.failed = slices.Delete(r.failed, chosen, chosen+1)
	return next, true
}

// hasJustFailed reports whether a call has failed only once, and is due for less than the timeout of a call.
func (w *Worker) hasJustFailed(r repeat, now time.Time) bool {
	return r.backoff == minBackoff && now.Sub(r.at) < w.config.Timeout
}
