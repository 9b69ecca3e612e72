package main

import (
	"context"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestUpWaitsForLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ready := time.Now().Add(logTimeout / 2)
		ping := func(context.Context) error {
			if time.Now().Before(ready) {
				return syscall.ECONNREFUSED
			}
			return nil
		}
		waits := 0
		if err := retryPing(t.Context(), ping, func() { waits++ }); err != nil || time.Now().Before(ready) {
			t.Errorf("returned %v before the log was ready: %v", time.Until(ready), err)
		}
		if err := retryPing(t.Context(), ping, func() { waits++ }); err != nil {
			t.Errorf("with a log that is ready: %v", err)
		}
		if waits != 1 {
			t.Errorf("%d progress messages", waits)
		}
		start := time.Now()
		err := retryPing(t.Context(), func(context.Context) error { return syscall.ECONNREFUSED }, func() {})
		if err == nil || !command.HasHint(err) || !strings.Contains(err.Error(), "refused") || time.Since(start) != logTimeout {
			t.Errorf("without a log: %v after %v", err, time.Since(start))
		}
	})
}

func TestUpExplainsASecuredLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		last := time.Now().Add(logTimeout - time.Second)
		ping := func(ctx context.Context) error {
			if time.Now().Before(last) {
				return new(kgo.ErrFirstReadEOF)
			}
			<-ctx.Done()
			return ctx.Err()
		}
		var said strings.Builder
		report(&said, nil, retryPing(t.Context(), ping, func() {}))
		if !strings.Contains(said.String(), "closed the connection") || !strings.Contains(said.String(), "--certs") {
			t.Errorf("the error names neither the cause nor the flag: %s", said.String())
		}
	})
}
