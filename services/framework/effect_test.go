package framework

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/state"
	"github.com/stela-db/stela/services/web"
)

// callAll runs a worker on intents and returns how long each of the streams named good waited for its outcome. A stream
// exists from the start, or from its time in arrive on.
func callAll(t *testing.T, streams, good []string, arrive map[string]time.Duration, call func(ctx context.Context, stream string) error) (waited map[string]time.Duration) {
	t.Helper()
	waited = map[string]time.Duration{}
	bubble.Test(t, func(t *testing.T) {
		database, err := state.Open(state.Config{FS: vfs.NewMem(), Dir: "toy"})
		if err != nil {
			t.Fatal(err)
		}
		defer database.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		var mu sync.Mutex // guards pending, waited
		pending := slices.Sorted(slices.Values(streams))
		start := time.Now()
		e := &env{definition: &Definition{}, core: NewCore(toy(), database), logger: slog.New(slog.DiscardHandler), now: time.Now, counts: &counts{}, ctx: ctx}
		var current atomic.Pointer[term]
		current.Store(&term{partitions: 1, owned: map[int32]bool{0: true}})
		queues := newStreamQueues(ctx, func(_ context.Context, stream string, tasks []task) {
			mu.Lock()
			pending = slices.DeleteFunc(pending, func(p string) bool { return p == stream })
			if slices.Contains(good, stream) {
				waited[stream] = time.Since(start) - arrive[stream]
			}
			if len(waited) == len(good) {
				cancel()
			}
			mu.Unlock()
			for _, task := range tasks {
				task.callback(Result{Wrote: true}, nil)
			}
		})
		w := newWorker(e, &current, queues, Effect{
			Name: "toy",
			Pending: func(_ *state.Tx, after string, limit int) (list []Intent) {
				mu.Lock()
				defer mu.Unlock()
				for _, stream := range pending {
					if stream > after && len(list) < limit && time.Since(start) >= arrive[stream] {
						list = append(list, Intent{Stream: stream})
					}
				}
				return list
			},
			Call: func(ctx context.Context, intent Intent) (event.Event, error) {
				return event.PaymentRefunded{}, call(ctx, intent.Stream)
			},
		})
		w.run(ctx)
		queues.close()
	})
	for _, stream := range good {
		if _, ended := waited[stream]; !ended {
			waited[stream] = 10 * time.Minute
		}
	}
	return waited
}

// Calls that fail individually delay no others, whatever the error.
func TestFailingCallsDelayNoOthers(t *testing.T) {
	good := []string{"z-1", "z-2"} // the last ones in stream order
	streams := slices.Clone(good)
	for i := range 80 {
		streams = append(streams, fmt.Sprintf("bad-%02d", i))
	}
	for name, fail := range map[string]func(ctx context.Context) error{
		"refused with 422": func(context.Context) error { return fmt.Errorf("charge: %w", web.NewProblem(422, "no such card")) },
		"refused with 404": func(context.Context) error { return web.NewProblem(404, "who?") },
		"no outcome yet":   func(context.Context) error { return fmt.Errorf("pending: %w", ErrUndecided) },
	} {
		waited := callAll(t, streams, good, nil, func(ctx context.Context, stream string) error {
			if slices.Contains(good, stream) {
				return nil
			}
			return fail(ctx)
		})
		if elapsed := longest(waited); elapsed > time.Second {
			t.Errorf("%s: the others waited %v", name, elapsed)
		}
	}
}

// Calls that never get a response, or a 5xx, delay no others: neither those that arrive during their retries nor those
// that fail once.
func TestBrokenCallsDelayNoOthers(t *testing.T) {
	for name, fail := range map[string]func(ctx context.Context) error{
		"answered with 500": func(context.Context) error { return web.NewProblem(500, "oops") },
		"answered with 503": func(context.Context) error { return fmt.Errorf("charge: %w", web.NewProblem(503, "busy")) },
		"connection lost":   func(context.Context) error { return errors.New("reset") },
		"not answered": func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		},
	} {
		for _, broken := range []int{1, 7, 80} {
			var bad, good []string
			for i := range broken {
				bad = append(bad, fmt.Sprintf("bad-%02d", i))
			}
			for i := range 40 {
				good = append(good, fmt.Sprintf("z-%02d", i))
			}
			var mu sync.Mutex // guards tried
			tried := map[string]int{}
			calls := func(ctx context.Context, stream string) error {
				mu.Lock()
				tried[stream]++
				first := tried[stream] == 1
				mu.Unlock()
				if slices.Contains(bad, stream) || first && stream == good[0] {
					return fail(ctx)
				}
				return nil
			}
			unanswered := name == "not answered"
			// All calls are pending from the start.
			limit := time.Second
			if unanswered {
				limit += time.Duration(broken/16) * 5 * time.Second // until the first calls time out
			}
			if elapsed := longest(callAll(t, slices.Concat(bad, good), good[1:], nil, calls)); elapsed > limit {
				t.Errorf("%d %s: the others waited %v", broken, name, elapsed)
			}
			// Calls arrive one by one, after the failing ones have failed for a minute.
			clear(tried)
			arrive := map[string]time.Duration{}
			for i, stream := range good {
				arrive[stream] = time.Minute + time.Duration(i)*3*time.Second
			}
			waited := callAll(t, slices.Concat(bad, good), good, arrive, calls)
			limit = time.Second // for the one that fails once
			if unanswered {
				limit += 5 * time.Second // until it times out
			}
			if elapsed := waited[good[0]]; elapsed > limit {
				t.Errorf("%d %s: one that failed once waited %v", broken, name, elapsed)
			}
			delete(waited, good[0])
			if elapsed := longest(waited); elapsed > 300*time.Millisecond {
				t.Errorf("%d %s: a later call waited %v", broken, name, elapsed)
			}
		}
	}
}

// A call that gets no response once is retried at once, whenever it comes, although others that never get one are retried
// all the time.
func TestFirstRetryWaitsForNoOthers(t *testing.T) {
	streams := []string{"z"}
	for i := range 80 {
		streams = append(streams, fmt.Sprintf("bad-%02d", i))
	}
	for arrives := time.Minute; arrives < 65*time.Second; arrives += time.Second {
		failed := false
		waited := callAll(t, streams, []string{"z"}, map[string]time.Duration{"z": arrives}, func(ctx context.Context, stream string) error {
			if stream == "z" && failed {
				return nil
			}
			if stream == "z" {
				failed = true
			}
			<-ctx.Done()
			return ctx.Err()
		})
		if elapsed := waited["z"]; elapsed > 6*time.Second { // of which it takes 5 s to time out
			t.Errorf("a call that came after %v waited %v", arrives, elapsed)
		}
	}
}

// A call that failed for a long time is retried although many others always fail.
func TestLongFailingCallIsNotForgotten(t *testing.T) {
	streams := []string{"m"}
	for i := range 100 {
		streams = append(streams, fmt.Sprintf("a-%02d", i), fmt.Sprintf("z-%02d", i))
	}
	var mu sync.Mutex // guards the variables below
	var start time.Time
	waited := callAll(t, streams, []string{"m"}, nil, func(ctx context.Context, stream string) error {
		mu.Lock()
		defer mu.Unlock()
		if start.IsZero() {
			start = time.Now()
		}
		if stream == "m" && time.Since(start) > 2*time.Minute {
			return nil
		}
		return errors.New("reset")
	})
	if elapsed := waited["m"]; elapsed > 4*time.Minute { // 30 s for its backoff, and 40 s for a turn of all others
		t.Errorf("waited %v", elapsed)
	}
}

func longest(waited map[string]time.Duration) time.Duration {
	return slices.Max(slices.Collect(maps.Values(waited)))
}
