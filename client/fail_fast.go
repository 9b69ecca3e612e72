package client

import (
	"context"
	"errors"
	"net/http"
	"time"
)

// ErrNotStored is wrapped by the error of an append that has given up without storing anything, and
// of which no attempt is still under way. Only a stream from FailFast reports it.
var ErrNotStored = errors.New("nothing was stored")

// FailFast returns the stream for a writer that reports failures to a waiting user.
//
// An ordinary append waits for a leader inside a node, which may store it after the caller has
// given up. An append to this stream waits in the client, and fails with ErrNotStored if it finds
// no leader within wait or before its context ends. Once an attempt may have reached a leader, the
// append retries until its context ends, because only a response settles the outcome.
// A wait below 100 ms counts as 100 ms, since even a healthy cluster needs time to respond.
//
// The client finds the leader by reading the stream, so the writer needs the permission to read.
// Without it the append waits inside a node, and its outcome is unknown if it times out there.
func (s *Stream) FailFast(wait time.Duration) *Stream {
	return &Stream{client: s.client, topic: s.topic, key: s.key, leaderWait: max(wait, 100*time.Millisecond)}
}

// post sends an append over HTTP until a node gives a final response. unknown says that an earlier
// attempt may have stored the events.
func (s *Stream) post(ctx context.Context, build requestBuilder, unknown bool) (httpResponse, error) {
	if s.leaderWait == 0 {
		return s.client.doHTTP(ctx, build)
	}
	attempt := func(waiting context.Context, address string) (httpResponse, error) {
		if got, err := s.awaitLeader(waiting, address); err != nil || got.statusError().isUnavailable() {
			return got, err
		}
		got, err := s.client.sendToCluster(ctx, address, build)
		// A node responds with 503 only if the request had no effect. A proxy makes no such promise.
		rejected := got.status < http.StatusInternalServerError || got.status == http.StatusServiceUnavailable && got.statusError().Kind != ""
		unknown = unknown || err != nil || !rejected
		return got, err
	}
	if !unknown {
		waiting, cancel := context.WithTimeout(ctx, s.leaderWait)
		defer cancel()
		got, err := s.client.retryHTTP(waiting, attempt)
		if err == nil {
			return got, nil
		}
		if !unknown {
			return got, markedError{err, ErrNotStored}
		}
	}
	return s.client.retryHTTP(ctx, attempt)
}

// awaitLeader reads the stream through a node. A leader confirms its quorum before it responds to a
// read, and an abandoned read does no harm.
func (s *Stream) awaitLeader(ctx context.Context, address string) (httpResponse, error) {
	return s.client.sendToCluster(ctx, address, func(ctx context.Context, base string) (*http.Request, error) {
		return http.NewRequestWithContext(ctx, http.MethodGet, base+s.path()+"?from=end", nil)
	})
}
