package access

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/stela-db/stela/internal/testkit/testtoken"
)

func tokenAuthenticator(t testing.TB, config OAuthConfig) *Authenticator {
	t.Helper()
	a, err := NewAuthenticator(func() *Rules { return &Rules{} })
	if err != nil {
		t.Fatal(err)
	}
	if a.OAuth, err = NewOAuth(config); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.OAuth.Close)
	return a
}

func TestTokens(t *testing.T) {
	p, other := testtoken.New(t, "one"), testtoken.New(t, "one")
	a := tokenAuthenticator(t, OAuthConfig{
		KeysURL: "file://" + testtoken.KeysFile(t, p), Audiences: []string{"stela", "kafka"}, Issuer: "https://login", SubjectClaim: "name", ClockSkew: 30 * time.Second,
	})
	now := time.Now().Truncate(time.Second)
	a.Clock = func() time.Time { return now }
	good := map[string]any{"iss": "https://login", "aud": []string{"web", "kafka"}, "name": "alice", "exp": now.Add(time.Hour).Unix()}
	principal, expires, err := a.CheckToken(t.Context(), p.Issue(good))
	if left := time.Until(expires); err != nil || principal != "User:alice" || left > time.Hour+31*time.Second || left < time.Hour {
		t.Errorf("%q until %s, %v", principal, expires, err)
	}
	for want, change := range map[string]map[string]any{
		"never expires":        {"exp": nil},
		"expired":              {"exp": now.Add(-time.Minute).Unix()},
		"not valid yet":        {"nbf": now.Add(time.Minute).Unix()},
		`the token is for ["`:  {"aud": "web"},
		"the token is for []":  {"aud": nil},
		"issued by a diff":     {"iss": "https://other"},
		"claim name":           {"name": nil},
		"not ANONYMOUS":        {"name": "ANONYMOUS"},
		"claim name: user nam": {"name": "a\nb"},
	} {
		claims := maps.Clone(good)
		for name, value := range change {
			if claims[name] = value; value == nil {
				delete(claims, name)
			}
		}
		if principal, _, err := a.CheckToken(t.Context(), p.Issue(claims)); !errors.Is(err, ErrAuthentication) || !strings.Contains(err.Error(), want) || principal != "" {
			t.Errorf("%s: %q, %v", want, principal, err)
		}
	}
	withinSkew := maps.Clone(good)
	withinSkew["exp"], withinSkew["nbf"] = now.Add(-20*time.Second).Unix(), now.Add(20*time.Second).Unix()
	if _, _, err := a.CheckToken(t.Context(), p.Issue(withinSkew)); err != nil {
		t.Errorf("within the difference of the clocks: %v", err)
	}
	for what, token := range map[string]string{
		"another key of the same name": other.Issue(good),
		"a password instead of a key":  testtoken.Sign(t, jose.SigningKey{Algorithm: jose.HS256, Key: testtoken.Keys(t, p)}, good),
		"no signature":                 "eyJhbGciOiJub25lIn0.eyJuYW1lIjoiYWxpY2UifQ.",
		"text":                         "alice",
		"too long":                     strings.Repeat("x", maxBearerBytes+1),
	} {
		if principal, _, err := a.CheckToken(t.Context(), token); !errors.Is(err, ErrAuthentication) || principal != "" {
			t.Errorf("%s: %q, %v", what, principal, err)
		}
	}
}

// TestTokensForNobody: a token that is for others is not accepted because nobody configured who this is.
func TestTokensForNobody(t *testing.T) {
	p := testtoken.New(t, "")
	a := tokenAuthenticator(t, OAuthConfig{KeysURL: "file://" + testtoken.KeysFile(t, p)})
	exp := time.Now().Add(time.Hour).Unix()
	if _, _, err := a.CheckToken(t.Context(), p.Issue(map[string]any{"sub": "alice", "exp": exp, "aud": "web"})); !errors.Is(err, ErrAuthentication) {
		t.Errorf("a token for somebody else: %v", err)
	}
	if principal, _, err := a.CheckToken(t.Context(), p.Issue(map[string]any{"sub": "alice", "exp": exp})); err != nil || principal != "User:alice" {
		t.Errorf("a token without an audience: %q, %v", principal, err)
	}
}

func TestOAuthBearer(t *testing.T) {
	p := testtoken.New(t, "one")
	a := tokenAuthenticator(t, OAuthConfig{KeysURL: "file://" + testtoken.KeysFile(t, p)})
	if _, err := a.Start(OAuthBearer, false, false); err == nil {
		t.Error("a token was accepted without TLS from another machine")
	}
	token := p.Issue(map[string]any{"sub": "a,b", "exp": time.Now().Add(time.Hour).Unix()})
	for _, test := range []struct {
		message      string
		want         Principal
		first, after string
	}{
		{message: "n,,\x01auth=Bearer " + token + "\x01\x01", want: "User:a,b"},
		{message: "n,a=a=2Cb,\x01host=x\x01auth=bearer " + token + "\x01x=y\x01\x01", want: "User:a,b"},
		{message: "n,a=admin,\x01auth=Bearer " + token + "\x01\x01", first: "act for another"},
		{message: "n,,\x01auth=Basic " + token + "\x01\x01", first: "without a bearer token"},
		{message: "n,,\x01auth=Bearer " + token, first: "malformed"},
		{message: "p=tls-unique,,\x01auth=Bearer " + token + "\x01\x01", first: "malformed"},
		{message: "", first: "malformed"},
		{message: "n,,\x01auth=Bearer x" + token + "\x01\x01", after: "malformed jwt"},
	} {
		exchange, err := a.Start(OAuthBearer, false, true)
		if err != nil {
			t.Fatal(err)
		}
		response, principal, err := exchange.Step(t.Context(), []byte(test.message))
		if test.after != "" {
			if string(response) != `{"status":"invalid_token"}` || !errors.Is(err, ErrAuthentication) {
				t.Errorf("%q was answered %q, %v", test.message, response, err)
			}
			response, principal, err = exchange.Step(t.Context(), []byte{1})
			test.first = test.after
		}
		switch {
		case test.want != "" && (err != nil || principal != test.want || len(response) > 0 || exchange.Expires().IsZero()):
			t.Errorf("%q: %q, %q, %v", test.message, principal, response, err)
		case test.want == "" && (!errors.Is(err, ErrAuthentication) || !strings.Contains(err.Error(), test.first) || principal != ""):
			t.Errorf("%q: %q, %v", test.message, principal, err)
		}
	}
}

// A keyServer serves what it is told to, over HTTPS.
type keyServer struct {
	*httptest.Server
	requests atomic.Int32
	handle   atomic.Pointer[http.HandlerFunc]
}

func (s *keyServer) answer(f http.HandlerFunc) { s.handle.Store(&f) }

func (s *keyServer) serve(keys []byte) {
	s.answer(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(keys) })
}

func newKeyServer(t testing.TB) (s *keyServer, a *Authenticator, advance func(time.Duration)) {
	t.Helper()
	s = &keyServer{}
	s.Server = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.requests.Add(1)
		(*s.handle.Load())(w, r)
	}))
	t.Cleanup(s.Close)
	a = tokenAuthenticator(t, OAuthConfig{KeysURL: s.URL + "/keys"})
	keys := a.OAuth.keys
	transport, _ := keys.client.Transport.(*http.Transport)
	transport.TLSClientConfig = s.Client().Transport.(*http.Transport).TLSClientConfig
	keys.refreshWait = keysTimeout // The response may be slow on a busy machine.
	passed := atomic.Int64{}
	start := time.Now()
	keys.now = func() time.Time { return start.Add(time.Duration(passed.Load())) }
	return s, a, func(d time.Duration) { passed.Add(int64(d)) }
}

func TestKeysAreReadWhenNeeded(t *testing.T) {
	s, a, advance := newKeyServer(t)
	old, next := testtoken.New(t, "old"), testtoken.New(t, "new")
	check := func(what string, p *testtoken.Issuer, want bool, requests int32) {
		t.Helper()
		_, _, err := a.CheckToken(t.Context(), p.Issue(map[string]any{"sub": "alice", "exp": time.Now().Add(time.Hour).Unix()}))
		if (err == nil) != want || s.requests.Load() != requests {
			t.Errorf("%s: %v after %d requests", what, err, s.requests.Load())
		}
	}
	if s.requests.Load() != 0 {
		t.Error("keys were read before there was a token")
	}
	s.answer(http.NotFound)
	check("no keys", old, false, 1)
	check("no keys, at once again", old, false, 1)
	advance(keysRetry)
	s.serve(testtoken.Keys(t, old))
	check("the first key", old, true, 2)
	check("the same key", old, true, 2)
	s.serve(testtoken.Keys(t, old, next))
	check("a new key, too early", next, false, 2)
	advance(keysRetry)
	check("a new key", next, true, 3)
	s.answer(http.NotFound)
	advance(keysRefresh)
	check("the provider is down", old, true, 4)
	check("it is not asked by each login", next, true, 4)
	advance(keysRefreshRetry)
	s.serve(testtoken.Keys(t, next))
	check("a key was withdrawn", old, false, 5)
	check("the other is left", next, true, 5)
}

func TestUnusableKeys(t *testing.T) {
	p := testtoken.New(t, "one")
	token := p.Issue(map[string]any{"sub": "alice", "exp": time.Now().Add(time.Hour).Unix()})
	many := make([]*testtoken.Issuer, maxKeys+1)
	for i := range many {
		many[i] = p
	}
	for want, answer := range map[string]http.HandlerFunc{
		"more than": func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, maxKeysBytes+10)) },
		"invalid":   func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("<html>")) },
		"at most":   func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(testtoken.Keys(t, many...)) },
		"no public key": func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write([]byte(`{"keys":[{"kty":"oct","k":"AAAA","kid":"one"}]}`))
		},
		"redirects":        func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/other", http.StatusFound) },
		"answered 500 Int": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) },
	} {
		s, a, _ := newKeyServer(t)
		s.answer(answer)
		if _, _, err := a.CheckToken(t.Context(), token); !errors.Is(err, ErrProviderUnavailable) || !strings.Contains(err.Error(), want) || s.requests.Load() != 1 {
			t.Errorf("%s: %v", want, err)
		}
	}
}

// TestHangingKeyServer: logins wait for it together, those with a known key do not wait, and Close ends the wait.
func TestHangingKeyServer(t *testing.T) {
	s, a, advance := newKeyServer(t)
	known, unknown := testtoken.New(t, "known"), testtoken.New(t, "unknown")
	claims := map[string]any{"sub": "alice", "exp": time.Now().Add(time.Hour).Unix()}
	s.serve(testtoken.Keys(t, known))
	if _, _, err := a.CheckToken(t.Context(), known.Issue(claims)); err != nil {
		t.Fatal(err)
	}
	asked := make(chan struct{})
	s.answer(func(_ http.ResponseWriter, r *http.Request) {
		close(asked)
		<-r.Context().Done()
	})
	advance(keysRefresh)
	var waiting sync.WaitGroup
	token := unknown.Issue(claims)
	for range 3 {
		waiting.Go(func() {
			if _, _, err := a.CheckToken(t.Context(), token); !errors.Is(err, ErrProviderUnavailable) {
				t.Errorf("an unknown key: %v", err)
			}
		})
	}
	<-asked
	if _, _, err := a.CheckToken(t.Context(), known.Issue(claims)); err != nil {
		t.Errorf("a known key: %v", err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := a.CheckToken(ended, token); !errors.Is(err, ErrProviderUnavailable) {
		t.Errorf("a client that went away: %v", err)
	}
	a.OAuth.Close()
	waiting.Wait()
	if s.requests.Load() != 2 {
		t.Errorf("%d requests", s.requests.Load())
	}
}

func TestOAuthConfig(t *testing.T) {
	for address, ok := range map[string]bool{
		"https://login.example.com/keys": true, "file:///etc/keys.json": true,
		"http://login.example.com/keys": false, "keys.json": false, "file://keys.json": false, "https:///keys": false, "https://user:secret@host/keys": false, "": false,
	} {
		config := OAuthConfig{KeysURL: address}
		if err := config.Check(); (err == nil) != ok || err != nil && (!errors.Is(err, ErrInvalid) || strings.Contains(err.Error(), "secret")) {
			t.Errorf("%q: %v", address, err)
		}
	}
}
