package blob_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// A trickle is a bucket with one object, behind a link that carries 10 kB a second.
type trickle struct {
	object     []byte
	stallAfter int // the bytes of each response that arrive
	sent       int
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func (s *trickle) carry(ctx context.Context, from io.Reader) io.Reader {
	left := s.stallAfter
	return readerFunc(func(p []byte) (int, error) {
		if left <= 0 {
			<-ctx.Done()
		}
		if err := sleep.For(ctx, time.Second); err != nil {
			return 0, err
		}
		n, err := from.Read(p[:min(len(p), 10_000)])
		left, s.sent = left-n, s.sent+n
		return n, err
	})
}

func (s *trickle) RoundTrip(r *http.Request) (*http.Response, error) {
	response := &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: http.NoBody, Request: r}
	if r.Method == http.MethodPut {
		if _, err := io.Copy(io.Discard, s.carry(r.Context(), r.Body)); err != nil {
			return nil, err
		}
		return response, sleep.For(r.Context(), 15*time.Second) // The buffers on the way still have a part of it.
	}
	first := 0
	fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &first)
	response.Header.Set("Content-Length", fmt.Sprint(len(s.object)-first))
	response.Header.Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
	response.Body = io.NopCloser(s.carry(r.Context(), bytes.NewReader(s.object[first:])))
	return response, nil
}

func TestOnlyAStallEndsATransfer(t *testing.T) {
	object := randomBytes(1_000_000)
	getRange := func(ctx context.Context, s blob.Store) ([]byte, error) {
		got := make([]byte, len(object))
		return got, s.GetRange(ctx, "key", 0, got)
	}
	get := func(ctx context.Context, s blob.Store) ([]byte, error) { return s.Get(ctx, "key", nil) }
	put := func(ctx context.Context, s blob.Store) ([]byte, error) { return object, s.Put(ctx, "key", object) }
	for name, test := range map[string]struct {
		transfer   func(context.Context, blob.Store) ([]byte, error)
		stallAfter int
	}{
		"range": {getRange, 1 << 30}, "object": {get, 1 << 30}, "upload": {put, 1 << 30},
		"resumed range": {getRange, 20_000}, "stalled range": {getRange, 0}, "stalled upload": {put, 0},
	} {
		bubble.Test(t, func(t *testing.T) {
			link, store := &trickle{object: object, stallAfter: test.stallAfter}, open(t, "s3://backups?"+loopback, account(t, "", envKeys))
			blob.SetTransport(store, link)
			ctx, cancel := blob.WithStallTimeout(t.Context(), 20*time.Second)
			defer cancel()
			switch got, err := test.transfer(ctx, store); {
			case test.stallAfter == 0:
				if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "no progress for 20s") {
					t.Errorf("%s: %v", name, err)
				}
			case err != nil || !bytes.Equal(got, object) || link.sent != len(object):
				t.Errorf("%s: the link carried %d bytes: %v", name, link.sent, err)
			}
		})
	}
}
