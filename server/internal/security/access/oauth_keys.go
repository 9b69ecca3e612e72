package access

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/stela-db/stela/internal/charset"
	"github.com/stela-db/stela/internal/redact"
	"github.com/stela-db/stela/internal/strictjson"
)

const (
	maxKeysBytes = 1 << 20
	maxKeys      = 100
	// keysTimeout bounds how long a login waits for the provider.
	keysTimeout = 5 * time.Second
	// keysRetry is the least time between two requests, however many tokens name keys that nobody knows.
	keysRetry = 5 * time.Second
	// keysRefresh is how old keys become before they are read again, so that those the provider has withdrawn are forgotten.
	keysRefresh = time.Hour
	// keysRefreshWait bounds how long the login that starts a refresh waits before it uses a known key.
	keysRefreshWait = time.Second
	// keysRefreshRetry is the pause after a refresh, whether it succeeded or not: meanwhile the known keys count.
	keysRefreshRetry = time.Minute
)

// signatureAlgorithms are those with a public key.
var signatureAlgorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

// ErrProviderUnavailable is wrapped when a token cannot be checked because the provider's keys
// cannot be read. The token may be valid, so the client should try again.
var ErrProviderUnavailable = errors.New("the node cannot get the identity provider's keys to check the token; try again later")

// unavailableKey is the context key of an *error that receives ErrProviderUnavailable. The oidc
// package does not wrap the errors of a key set.
type unavailableKey struct{}

// A keySet holds the public keys of an OpenID provider and implements oidc.KeySet. A token with an
// unknown key starts a reload, which all logins share. If the reload fails, the known keys stay.
type keySet struct {
	url         *url.URL
	client      *http.Client
	refresh     time.Duration
	refreshWait time.Duration
	now         func() time.Time

	ctx    context.Context // ends at Close
	cancel context.CancelFunc

	known atomic.Pointer[knownKeys]

	mu     sync.Mutex // guards latest
	latest *reload    // nil before the first token
}

// A reload is one attempt to read the keys. Its other fields are set before done is closed.
type reload struct {
	done  chan struct{}
	ended time.Time
	err   error
}

type knownKeys struct {
	keys []jose.JSONWebKey
	read time.Time
}

func newKeySet(address *url.URL) *keySet {
	k := &keySet{url: address, refresh: keysRefresh, refreshWait: keysRefreshWait, now: time.Now}
	if address.Scheme == "file" {
		k.refresh = keysRetry
	}
	k.client = &http.Client{
		Timeout:       keysTimeout,
		Transport:     &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10},
		CheckRedirect: func(*http.Request, []*http.Request) error { return errors.New("the key server redirects elsewhere") },
	}
	k.ctx, k.cancel = context.WithCancel(context.Background())
	return k
}

// VerifySignature implements oidc.KeySet.
func (k *keySet) VerifySignature(ctx context.Context, token string) ([]byte, error) {
	signed, err := jose.ParseSignedCompact(token, signatureAlgorithms)
	if err != nil {
		return nil, err
	}
	header := &signed.Signatures[0].Header
	keys, err := k.candidates(ctx, header)
	if unavailable, ok := ctx.Value(unavailableKey{}).(*error); ok && errors.Is(err, ErrProviderUnavailable) {
		*unavailable = err
	}
	if err != nil {
		return nil, err
	}
	for i := range keys {
		if payload, err := signed.Verify(&keys[i]); err == nil {
			return payload, nil
		}
	}
	return nil, errors.New("the signature is wrong")
}

// candidates returns the keys that a token may be signed with, at least one.
func (k *keySet) candidates(ctx context.Context, header *jose.Header) ([]jose.JSONWebKey, error) {
	known := k.known.Load()
	found := known.match(header)
	if len(found) > 0 && k.now().Sub(known.read) < k.refresh {
		return found, nil
	}
	pause, patience := keysRetry, keysTimeout
	if len(found) > 0 {
		pause, patience = min(k.refresh, keysRefreshRetry), k.refreshWait
	}
	attempt, started := k.reloadAfter(pause)
	if len(found) > 0 && !started {
		return found, nil
	}
	timer := time.NewTimer(patience)
	defer timer.Stop()
	var failure error
	select {
	case <-attempt.done:
		failure = attempt.err
	case <-timer.C:
		failure = fmt.Errorf("no response from %s within %s", cmp.Or(k.url.Host, k.url.Path), patience)
	case <-ctx.Done():
		failure = ctx.Err()
	}
	if found = k.known.Load().match(header); len(found) > 0 {
		return found, nil
	}
	if failure != nil {
		return nil, fmt.Errorf("%w: %w", ErrProviderUnavailable, failure)
	}
	return nil, fmt.Errorf("unknown key %q", header.KeyID)
}

// reloadAfter returns the latest reload. It starts a new one if that ended at least pause ago.
func (k *keySet) reloadAfter(pause time.Duration) (attempt *reload, started bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.latest != nil {
		select {
		case <-k.latest.done:
		default:
			return k.latest, false
		}
		if k.now().Sub(k.latest.ended) < pause {
			return k.latest, false
		}
	}
	attempt = &reload{done: make(chan struct{})}
	k.latest = attempt
	// The request ends after keysTimeout, or at Close.
	go func() {
		defer close(attempt.done)
		keys, err := k.read()
		if attempt.ended, attempt.err = k.now(), redact.Error(err, k.url.RawQuery); err == nil {
			k.known.Store(&knownKeys{keys, attempt.ended})
		}
	}()
	return attempt, true
}

// match returns the keys that fit what a token says of its key.
func (k *knownKeys) match(header *jose.Header) []jose.JSONWebKey {
	if k == nil {
		return nil
	}
	var found []jose.JSONWebKey
	for i := range k.keys {
		if key := &k.keys[i]; (header.KeyID == "" || header.KeyID == key.KeyID) && (key.Algorithm == "" || key.Algorithm == header.Algorithm) {
			found = append(found, *key)
		}
	}
	return found
}

// read reads the keys. A client that goes away does not end this, since others wait for the same keys.
func (k *keySet) read() ([]jose.JSONWebKey, error) {
	body, err := k.open()
	if err != nil {
		return nil, err
	}
	defer func() { _ = body.Close() }()
	text, err := io.ReadAll(io.LimitReader(body, maxKeysBytes+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxKeysBytes {
		return nil, fmt.Errorf("more than %d bytes", maxKeysBytes)
	}
	return parseKeys(text)
}

// parseKeys returns the public keys for signatures in a JWKS document.
func parseKeys(text []byte) ([]jose.JSONWebKey, error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	text, err := charset.Decode(text)
	if err == nil {
		err = strictjson.Unmarshal(text, &set)
	}
	if err != nil {
		return nil, err
	}
	if len(set.Keys) > maxKeys {
		return nil, fmt.Errorf("%d keys: at most %d are allowed", len(set.Keys), maxKeys)
	}
	var keys []jose.JSONWebKey
	for _, raw := range set.Keys {
		var key jose.JSONWebKey
		if err := json.Unmarshal(raw, &key); err != nil {
			continue // of a type that no token here may be signed with
		}
		if public := key.Public(); public.Valid() && public.Use != "enc" {
			keys = append(keys, public)
		}
	}
	if len(keys) == 0 {
		return nil, errors.New("there is no public key for signatures")
	}
	return slices.Clip(keys), nil
}

func (k *keySet) open() (io.ReadCloser, error) {
	if k.url.Scheme == "file" {
		return os.Open(k.url.Path)
	}
	request, err := http.NewRequestWithContext(k.ctx, http.MethodGet, k.url.String(), http.NoBody)
	if err != nil {
		return nil, err
	}
	response, err := k.client.Do(request)
	if failed, ok := errors.AsType[*url.Error](err); ok { // It quotes the path and the query, which may be secret.
		err = fmt.Errorf("%s: %w", k.url.Host, failed.Err)
	}
	if err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusOK {
		_ = response.Body.Close()
		return nil, fmt.Errorf("the key server answered %s", response.Status)
	}
	return response.Body, nil
}
