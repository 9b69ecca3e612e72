package access

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/internal/testkit/testtoken"
)

// A hangingProvider serves its keys until hangs is set.
type hangingProvider struct {
	keys  []byte
	hangs atomic.Bool
}

func (p *hangingProvider) RoundTrip(r *http.Request) (*http.Response, error) {
	if p.hangs.Load() {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(bytes.NewReader(p.keys))}, nil
}

func TestLoginsWhileTheProviderHangs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		known, unknown := testtoken.New(t, "known"), testtoken.New(t, "unknown")
		server := &hangingProvider{keys: testtoken.Keys(t, known)}
		a := tokenAuthenticator(t, OAuthConfig{KeysURL: "https://provider.invalid/keys"})
		a.OAuth.keys.client.Transport = server
		claims := map[string]any{"sub": "alice", "exp": time.Now().Add(24 * time.Hour).Unix()}
		check := func(p *testtoken.Issuer, want error, within time.Duration) {
			start := time.Now()
			_, _, err := a.CheckToken(t.Context(), p.Issue(claims))
			if !errors.Is(err, want) || errors.Is(err, ErrAuthentication) || time.Since(start) > within {
				t.Errorf("key %s: %v after %s, want %v within %s", p.KeyID, err, time.Since(start), want, within)
			}
		}
		crowd := func(p *testtoken.Issuer) {
			var logins sync.WaitGroup
			for range 8 {
				logins.Go(func() { check(p, ErrProviderUnavailable, keysTimeout) })
				time.Sleep(time.Second)
			}
			logins.Wait()
		}
		server.hangs.Store(true)
		crowd(known) // No key is known yet.

		server.hangs.Store(false)
		time.Sleep(keysRetry)
		check(known, nil, 0)

		server.hangs.Store(true)
		time.Sleep(keysRefresh)
		check(known, nil, time.Second)
		check(known, nil, 0)
		crowd(unknown)
	})
}
