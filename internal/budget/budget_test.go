package budget

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestBudget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := New(100)
		ctx := context.Background()
		if err := b.Acquire(ctx, 80, time.Second); err != nil {
			t.Fatal(err)
		}
		if b.TryAcquire(30) || !b.TryAcquire(20) {
			t.Fatal("20 bytes were left")
		}
		if err := b.Acquire(ctx, 10, time.Second); !errors.Is(err, ErrExhausted) {
			t.Fatalf("out of bytes: %v", err)
		}
		ended, end := context.WithCancel(ctx)
		end()
		if err := b.Acquire(ended, 10, time.Hour); !errors.Is(err, context.Canceled) {
			t.Fatalf("context ended: %v", err)
		}
		order := make(chan int, 2)
		go func() {
			if err := b.Acquire(ctx, 90, time.Hour); err == nil {
				order <- 90
			}
		}()
		synctest.Wait()
		go func() {
			if err := b.Acquire(ctx, 5, time.Hour); err == nil {
				order <- 5
			}
		}()
		synctest.Wait()
		b.Release(20) // enough for the second, who has to wait all the same
		synctest.Wait()
		if len(order) > 0 {
			t.Fatal("the queue was jumped")
		}
		b.Release(80)
		synctest.Wait()
		if len(order) != 2 || b.Available() != 5 {
			t.Fatalf("%d were served, %d bytes are left", len(order), b.Available())
		}
	})
}

// A request for more than the whole budget must not block others.
func TestMoreThanTheWholeBudget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b, start := New(100), time.Now()
		if err := b.Acquire(t.Context(), 101, time.Hour); !errors.Is(err, ErrExhausted) {
			t.Errorf("got %v", err)
		}
		if waited := time.Since(start); waited > 0 || b.Available() != 100 {
			t.Errorf("waited %s; %d bytes are left", waited, b.Available())
		}
	})
}

// All requests that wait for memory get it in the end.
func TestReleaseServesEverybodyWhoFits(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := New(10)
		if err := b.Acquire(t.Context(), 7, time.Hour); err != nil {
			t.Fatal(err)
		}
		served := make(chan error, 2)
		for range 2 {
			go func() { served <- b.Acquire(t.Context(), 5, time.Hour) }()
		}
		synctest.Wait()
		if len(served) > 0 {
			t.Fatal("more was given than there is")
		}
		b.Release(7)
		for range 2 {
			if err := <-served; err != nil {
				t.Fatal(err)
			}
		}
		if b.Available() != 0 {
			t.Errorf("%d are free", b.Available())
		}
	})
}
