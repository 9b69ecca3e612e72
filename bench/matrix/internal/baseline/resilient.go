package baseline

import (
	"context"
	"errors"
	"sync"
	"time"
)

// All attempts of a call fit into the two seconds for which a customer waits.
const (
	retryWindow    = 1300 * time.Millisecond
	attemptTimeout = 500 * time.Millisecond
	retryPause     = 200 * time.Millisecond
	failuresToOpen = 5
	probeInterval  = 500 * time.Millisecond
)

var errOpen = errors.New("the circuit breaker is open")

// A breaker rejects calls after several have failed in a row, except for one per probeInterval.
type breaker struct {
	mu        sync.Mutex // guards the fields below
	failures  int
	nextProbe time.Time
}

func (b *breaker) allow() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.failures >= failuresToOpen && time.Now().Before(b.nextProbe) {
		return false
	}
	b.nextProbe = time.Now().Add(probeInterval)
	return true
}

func (b *breaker) record(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.failures, b.nextProbe = b.failures+1, time.Now().Add(probeInterval)
	if err == nil {
		b.failures = 0
	}
}

// resilient adds timeouts, retries and a circuit breaker to a call. The breaker counts calls and not
// attempts, so that a quick restart of the other program does not open it.
func resilient[In, Out any](call Call[In, Out]) Call[In, Out] {
	var b breaker
	return func(ctx context.Context, in In) (out Out, err error) {
		if !b.allow() {
			return out, errOpen
		}
		for start := time.Now(); ; {
			limited, cancel := context.WithTimeout(ctx, attemptTimeout)
			out, err = call(limited, in)
			cancel()
			if err == nil || time.Since(start) > retryWindow {
				b.record(err)
				return out, err
			}
			<-time.After(retryPause)
		}
	}
}

// Repeat runs a background job until it succeeds.
func Repeat(job func() error) {
	for job() != nil {
		<-time.After(retryPause)
	}
}
