package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/internal/sleep"
)

// doHTTP sends a request until a node gives a final response. It retries with the next node, and with backoff after
// each round, until ctx ends: after connection errors, 503 (no leader), 504 (unknown outcome) and 429 (a quota, or too many
// connections), and for a short time after an unknown topic.
func (c *Client) doHTTP(ctx context.Context, build requestBuilder) (httpResponse, error) {
	return c.retryHTTP(ctx, func(ctx context.Context, address string) (httpResponse, error) {
		return c.sendToCluster(ctx, address, build)
	})
}

// retryHTTP is doHTTP with a function that makes each attempt.
func (c *Client) retryHTTP(ctx context.Context, try func(ctx context.Context, address string) (httpResponse, error)) (httpResponse, error) {
	backoff, start := minBackoff, time.Now()
	for attempt := 1; ; attempt++ {
		node := c.httpNode.Load()
		address := c.config.HTTP[int(node)%len(c.config.HTTP)]
		got, err := try(ctx, address)
		if err == nil {
			rejection := got.statusError()
			if !rejection.isRetriable(attempt, time.Since(start)) {
				return got, nil
			}
			err = rejection
		}
		c.httpNode.CompareAndSwap(node, node+1)
		// Attempts with an expired context would fail on every node and lead back to this one.
		if attempt%len(c.config.HTTP) != 0 && ctx.Err() == nil {
			continue // try the next node at once
		}
		if isSetupError(err) {
			return httpResponse{}, fmt.Errorf("%s: %w", address, err)
		}
		if ctx.Err() == nil {
			c.config.Logger.Debug("a request is retried", "error", err)
		}
		wait := backoff
		if got.status == http.StatusTooManyRequests {
			wait = max(wait, got.retryAfter())
		}
		if sleep.For(ctx, wait) != nil {
			return httpResponse{}, fmt.Errorf("%s after %d attempts: %w (%w)", address, attempt, err, context.Cause(ctx))
		}
		backoff = min(2*backoff, maxBackoff)
	}
}

// attemptLimit returns how long one node gets to respond. If there are other nodes, it leaves half of
// the caller's time for them: a node that is cut off from its peers accepts requests and then waits.
func (c *Client) attemptLimit(ctx context.Context) time.Duration {
	deadline, limited := ctx.Deadline()
	if !limited || len(c.config.HTTP) == 1 {
		return attemptTimeout
	}
	return min(attemptTimeout, max(minAttemptTimeout, time.Until(deadline)/2))
}

// maxRetryAfter bounds how long the client waits without asking again: a quota may have been changed meanwhile.
const maxRetryAfter = 30 * time.Second

// retryAfter returns for how long the server asks to wait.
func (h httpResponse) retryAfter() time.Duration {
	seconds, err := strconv.ParseUint(h.header.Get("Retry-After"), 10, 31)
	if err != nil {
		return 0
	}
	return min(time.Duration(seconds)*time.Second, maxRetryAfter)
}

// isSetupError reports whether a connection fails because of how the client was set up, and so will the next one.
func isSetupError(err error) bool {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, hungUp := errors.AsType[*kgo.ErrFirstReadEOF](err) // A broker that requires TLS or a login does that.
	refusal, refused := errors.AsType[*kerr.Error](err)
	return untrusted || hungUp || refused && !refusal.Retriable || errors.Is(err, errClearPassword) || errors.Is(err, ErrOtherCluster) ||
		isWrongPort(err)
}

// isWrongPort reports whether an HTTP request has reached a Kafka port, or a Kafka request an HTTP port. franz-go
// says the latter only in its text.
func isWrongPort(err error) bool {
	status, ok := errors.AsType[*StatusError](err)
	return ok && status.Kind == "kafka-port" || strings.Contains(err.Error(), "'HTTP' in ascii")
}
