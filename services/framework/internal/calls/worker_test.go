package calls

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/services/event"
	"github.com/stela-db/stela/services/web"
)

var defaults = Config{Concurrency: 16, Timeout: 5 * time.Second, Failures: 5, Cooldown: 100 * time.Millisecond, Now: time.Now}

// A toy is a Service with one call in each stream, which exists from its time in arrive on.
type toy struct {
	send    func(ctx context.Context, stream string) error
	decided func(stream string)
	arrive  map[string]time.Duration
	start   time.Time

	mu      sync.Mutex // guards pending
	pending []string
}

func (s *toy) Read(streams []string, visit func(*Call)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if streams == nil {
		streams = s.pending
	}
	for _, stream := range streams {
		call := Call{Stream: stream, Holder: Sole}
		if slices.Contains(s.pending, stream) && time.Since(s.start) >= s.arrive[stream] {
			call.Pending = 1
		}
		visit(&call)
	}
	return nil
}

func (s *toy) Send(ctx context.Context, call *Call) (event.Event, error) {
	return event.PaymentRefunded{}, s.send(ctx, call.Stream)
}

func (*toy) Failed(*Call, error) {}

func (s *toy) Decide(call *Call, outcome event.Event) (bool, error) {
	if _, isReport := outcome.(*Report); isReport {
		return true, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending = slices.DeleteFunc(s.pending, func(p string) bool { return p == call.Stream })
	s.decided(call.Stream)
	return true, nil
}

// callAll runs a worker on the calls of streams, and returns how long each of those named good waited for its outcome.
func callAll(t *testing.T, streams, good []string, arrive map[string]time.Duration, call func(ctx context.Context, stream string) error, tune ...func(*Config)) (waited map[string]time.Duration) {
	t.Helper()
	waited = map[string]time.Duration{}
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		config, s := defaults, &toy{send: call, arrive: arrive, start: time.Now(), pending: slices.Sorted(slices.Values(streams))}
		for _, f := range tune {
			f(&config)
		}
		s.decided = func(stream string) {
			if slices.Contains(good, stream) {
				waited[stream] = time.Since(s.start) - arrive[stream]
			}
			if len(waited) == len(good) {
				cancel()
			}
		}
		w := NewWorker(config, s)
		for stream, after := range arrive {
			defer time.AfterFunc(after, func() { w.Touch([]string{stream}) }).Stop()
		}
		if err := w.Run(ctx); err != nil {
			t.Error(err)
		}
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

// A retry does not wait for a backlog of first attempts, whichever limit has caused it.
func TestRetryGetsItsTurn(t *testing.T) {
	streams := []string{"a"}
	for i := range 2000 {
		streams = append(streams, fmt.Sprintf("b-%04d", i))
	}
	for name, tune := range map[string]func(*Config){
		"rate":        func(c *Config) { c.Rate = 5 },
		"concurrency": func(c *Config) { c.Concurrency = 2 },
		"one slot":    func(c *Config) { c.Concurrency = 1 },
	} {
		for _, failure := range []error{errors.New("reset"), ErrUndecided} {
			var attempts atomic.Int64
			waited := callAll(t, streams, []string{"a"}, nil, func(ctx context.Context, stream string) error {
				if sleep.For(ctx, 200*time.Millisecond) == nil && stream == "a" && attempts.Add(1) <= 2 {
					return failure
				}
				return nil
			}, tune)
			if waited["a"] > 5*time.Second {
				t.Errorf("%s, %v: the call waited %v", name, failure, waited["a"])
			}
		}
	}
}

func TestFailingCallIsListedAndRetriedOnRequest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var attempts atomic.Int64
		w := NewWorker(defaults, &toy{pending: []string{"a"}, send: func(context.Context, string) error {
			return fmt.Errorf("refused %d times", attempts.Add(1))
		}})
		started := time.Now()
		go w.Run(t.Context())
		defer w.Finish()
		time.Sleep(time.Minute)
		before := attempts.Load()
		failing := w.Failing([]string{""})[""]
		if failing.Attempts != int(before) || failing.Error != fmt.Sprintf("refused %d times", before) ||
			!failing.Since.Equal(started) || time.Until(failing.Next) < time.Second {
			t.Fatalf("after %d attempts, the failing calls are %+v", before, failing)
		}
		if w.Retry("a", "other") || !w.Retry("a", "") {
			t.Error("Retry has not told the keys apart")
		}
		if time.Sleep(time.Millisecond); attempts.Load() != before+1 {
			t.Errorf("%d attempts have followed the request", attempts.Load()-before)
		}
	})
}

func longest(waited map[string]time.Duration) time.Duration {
	return slices.Max(slices.Collect(maps.Values(waited)))
}

// A sharedToy has other instances beside it.
type sharedToy struct {
	*toy
	started map[string]time.Time
}

func (s sharedToy) Read(streams []string, visit func(*Call)) error {
	return s.toy.Read(streams, func(c *Call) {
		c.Holder, c.Started = Shared, s.started[c.Stream]
		visit(c)
	})
}

func TestReleasedCallWaitsOnlyIfItMayHaveHadAnotherOwner(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		start, waited := time.Now(), map[string]time.Duration{}
		s := &toy{
			send: func(context.Context, string) error { return nil }, start: start, pending: []string{"new", "old"},
			arrive:  map[string]time.Duration{"new": time.Second, "old": time.Second},
			decided: func(stream string) { waited[stream] = time.Since(start) - time.Second },
		}
		w := NewWorker(defaults, sharedToy{s, map[string]time.Time{"new": start.Add(time.Second), "old": start.Add(-time.Second)}})
		time.AfterFunc(time.Second, w.TouchReleased)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		if err := w.Run(ctx); err != nil || len(waited) != 2 || waited["new"] > 0 || waited["old"] < defaults.Timeout {
			t.Errorf("the calls have waited %v: %v", waited, err)
		}
	})
}
