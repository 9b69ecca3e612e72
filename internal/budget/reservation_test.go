package budget

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestReservations(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := New(100)
		first, large, late := b.NewReservation(5), b.NewReservation(5), b.NewReservation(5)
		check := func(what string, err, want error, available int64) {
			t.Helper()
			if !errors.Is(err, want) || b.Available() != available {
				t.Errorf("%s: %v with %d bytes available, want %v with %d", what, err, b.Available(), want, available)
			}
		}
		check("a size that is free", first.Grow(5), nil, 100)
		check("a larger one", first.Grow(30), nil, 70)
		check("more than the budget", large.Grow(500), ErrShort, 70)
		waited := make(chan error)
		go func() { waited <- large.Await(t.Context(), time.Minute) }()
		synctest.Wait()
		check("new work behind a waiting one", late.Grow(10), ErrShort, 70)
		check("work that has begun", first.Grow(40), nil, 55)
		release := first.Keep(20)
		check("a result", nil, nil, 80)
		release()
		check("the wait", <-waited, nil, 0)
		check("any size with the whole budget", large.Grow(500), nil, 0)
		large.Release()
		check("the end", nil, nil, 100)
	})
}
