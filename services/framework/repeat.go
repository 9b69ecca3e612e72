package framework

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// A retryTime says when a call without an outcome is made again.
type retryTime struct {
	at      time.Time
	backoff time.Duration
	outage  bool // the last call got no response or a 5xx
}

// A repeat is a call to retry.
type repeat struct {
	stream string
	retryTime
}

// byTime orders calls by the time at which they are due.
func byTime(a, b repeat) int { return a.at.Compare(b.at) }

// byFailures orders calls by their number of failures; of equal ones, the last to fail comes first.
func byFailures(a, b repeat) int {
	return cmp.Or(cmp.Compare(a.backoff, b.backoff), b.at.Compare(a.at))
}

// repeats are the calls to retry in one round.
type repeats struct {
	limit    int
	answered []repeat // the last call got a response without an outcome
	failed   []repeat
}

func (r *repeats) add(stream string, retry retryTime) {
	if !retry.outage {
		r.answered = append(r.answered, repeat{stream, retry})
		return
	}
	r.failed = append(r.failed, repeat{stream, retry})
}

// trim drops calls that this round cannot retry. Of the failed ones it keeps those with the fewest failures and those
// that are longest overdue.
func (r *repeats) trim() {
	slices.SortFunc(r.answered, byTime)
	r.answered = r.answered[:min(len(r.answered), r.limit)]
	slices.SortFunc(r.failed, byFailures)
	if len(r.failed) > 2*r.limit {
		slices.SortFunc(r.failed[r.limit:], byTime)
		r.failed = r.failed[:2*r.limit]
	}
}

// repeat retries calls: first those that got a response, then those that failed, as the circuit breaker allows and in
// at most half of the slots. Of the failed ones it alternates between the one with the fewest failures and the one that
// is longest overdue: a call that failed once does not wait for those that always fail, and no call starves. Calls that
// get no response hold their slots until they time out, so the last of these slots is kept for calls that have just
// failed for the first time.
func (w *worker) repeat(ctx context.Context, r repeats) {
	for _, next := range r.answered {
		if len(w.slots) == cap(w.slots) || !w.begin(ctx, next.stream, false) {
			break
		}
	}
	for len(r.failed) > 0 && len(w.slots) < cap(w.slots) {
		now, free := w.now(), r.limit-int(w.failing.Load())
		isLast := free == 1 && r.limit > 1
		if free <= 0 || isLast && !w.hasJustFailed(r.failed[0], now) || !w.breaker.allow(now) {
			return
		}
		next := 0
		if w.longest = !w.longest && !isLast; w.longest {
			for i := range r.failed {
				if byTime(r.failed[i], r.failed[next]) < 0 {
					next = i
				}
			}
		}
		if !w.begin(ctx, r.failed[next].stream, true) {
			return
		}
		r.failed = slices.Delete(r.failed, next, next+1)
	}
}

// hasJustFailed reports whether a call has failed only once, and is due for less than the timeout of a call.
func (w *worker) hasJustFailed(r repeat, now time.Time) bool {
	return r.backoff == minCallBackoff && now.Sub(r.at) < w.effect.Timeout
}
