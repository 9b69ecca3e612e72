package access

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
)

// maxBearerBytes bounds tokens, which arrive before anybody is authenticated.
const maxBearerBytes = 64 << 10

// OAuthConfig says which tokens of an OpenID provider are accepted. The fields are Kafka's configs sasl.oauthbearer.*.
type OAuthConfig struct {
	KeysURL      string   // of the provider's keys (JWKS): https:// or file://
	Audiences    []string // the token must be for one of them; none: only tokens without an audience
	Issuer       string   // empty: any whose keys these are
	SubjectClaim string   // names the user; default sub
	ClockSkew    time.Duration
}

// Check returns an error that wraps ErrInvalid for an unusable URL.
func (c *OAuthConfig) Check() error {
	_, err := c.url()
	return err
}

func (c *OAuthConfig) url() (*url.URL, error) {
	parsed, err := url.Parse(c.KeysURL)
	if err != nil || parsed.User != nil || !(parsed.Scheme == "https" && parsed.Host != "" || parsed.Scheme == "file" && parsed.Host == "" && parsed.Path != "") {
		return nil, fmt.Errorf("use https://host/path or file:///path: %w", ErrInvalid)
	}
	return parsed, nil
}

// OAuth checks the tokens of an OpenID provider.
type OAuth struct {
	config   OAuthConfig
	keys     *keySet
	verifier *oidc.IDTokenVerifier
}

// NewOAuth returns an OAuth that reads the provider's keys when the first token comes. It has to be closed.
func NewOAuth(config OAuthConfig) (*OAuth, error) {
	address, err := config.url()
	if err != nil {
		return nil, err
	}
	keys := newKeySet(address)
	if config.SubjectClaim == "" {
		config.SubjectClaim = "sub"
	}
	checks := &oidc.Config{SkipClientIDCheck: true, SkipExpiryCheck: true, SkipIssuerCheck: config.Issuer == ""} // see check
	for _, algorithm := range signatureAlgorithms {
		checks.SupportedSigningAlgs = append(checks.SupportedSigningAlgs, string(algorithm))
	}
	return &OAuth{config, keys, oidc.NewVerifier(config.Issuer, keys, checks)}, nil
}

// Close ends a request for keys that is under way. Tokens are refused from then on if they need one.
func (o *OAuth) Close() { o.keys.cancel() }

// check returns whom a token is for, and until when it is accepted.
func (o *OAuth) check(ctx context.Context, token string, now time.Time) (user string, expires time.Time, err error) {
	if len(token) > maxBearerBytes {
		return "", time.Time{}, fmt.Errorf("token of %d bytes", len(token))
	}
	var unavailable error
	verified, err := o.verifier.Verify(context.WithValue(ctx, unavailableKey{}, &unavailable), token)
	if err != nil {
		err = cmp.Or(unavailable, err)
		return "", time.Time{}, err
	}
	claims := map[string]any{}
	if err := verified.Claims(&claims); err != nil {
		return "", time.Time{}, err
	}
	expires = verified.Expiry.Add(o.config.ClockSkew)
	notBefore, _ := claims["nbf"].(float64)
	user, _ = claims[o.config.SubjectClaim].(string)
	switch {
	case claims["exp"] == nil:
		return "", time.Time{}, errors.New("the token never expires")
	case !now.Before(expires):
		return "", time.Time{}, fmt.Errorf("the token expired at %s", verified.Expiry.UTC().Format(time.RFC3339))
	case now.Add(o.config.ClockSkew).Before(time.Unix(int64(notBefore), 0)):
		return "", time.Time{}, errors.New("the token is not valid yet")
	case len(verified.Audience) > 0 && len(o.config.Audiences) == 0:
		return "", time.Time{}, fmt.Errorf("the token is for %q, and sasl.oauthbearer.expected.audience is not set", verified.Audience)
	case len(o.config.Audiences) > 0 && !slices.ContainsFunc(verified.Audience, func(a string) bool { return slices.Contains(o.config.Audiences, a) }):
		return "", time.Time{}, fmt.Errorf("the token is for %q", verified.Audience)
	}
	if err := CheckUserName(user); err != nil {
		return "", time.Time{}, fmt.Errorf("claim %s: %w", o.config.SubjectClaim, err)
	}
	return user, expires, nil
}

// CheckToken returns whom a token of the OpenID provider is for, and until when, by this node's clock. An error wraps
// ErrProviderUnavailable if the token could not be checked, and ErrAuthentication if it is invalid.
func (a *Authenticator) CheckToken(ctx context.Context, token string) (Principal, time.Time, error) {
	if a.OAuth == nil {
		return "", time.Time{}, fmt.Errorf("%w: tokens are not accepted", ErrAuthentication)
	}
	now := a.now()
	user, expires, err := a.OAuth.check(ctx, token, now)
	if errors.Is(err, ErrProviderUnavailable) {
		return "", time.Time{}, err
	}
	if err != nil {
		return "", time.Time{}, fmt.Errorf("%w: %w", ErrAuthentication, err)
	}
	return UserPrincipal(a.tokenUser(user)), time.Now().Add(expires.Sub(now)), nil
}

// ClaimedUser returns the user that a token names, without verifying the token. It is for the audit
// record of a failed login, and returns "" if the token cannot be parsed.
func (a *Authenticator) ClaimedUser(token string) string {
	if a.OAuth == nil || len(token) > maxBearerBytes {
		return ""
	}
	signed, err := jose.ParseSignedCompact(token, signatureAlgorithms)
	var claims map[string]any
	if err != nil || json.Unmarshal(signed.UnsafePayloadWithoutVerification(), &claims) != nil {
		return ""
	}
	user, _ := claims[a.OAuth.config.SubjectClaim].(string)
	return user
}

// oauthExchange is an authentication by OAUTHBEARER (RFC 7628).
type oauthExchange struct {
	authenticator *Authenticator
	refusal       error // once the client has been told
}

// step implements exchange. RFC 7628 requires a client to acknowledge the rejection of its token.
func (e *oauthExchange) step(ctx context.Context, client []byte) (server []byte, l login, err error) {
	if e.refusal != nil {
		return nil, login{}, e.refusal
	}
	actFor, token, err := parseBearer(client)
	if err != nil {
		return nil, login{}, err
	}
	principal, expires, err := e.authenticator.CheckToken(ctx, token)
	if err != nil {
		e.refusal = err
		return []byte(`{"status":"invalid_token"}`), login{user: e.authenticator.ClaimedUser(token)}, err
	}
	if actFor != "" && e.authenticator.tokenUser(actFor) != principal.Name() {
		return nil, login{user: principal.Name()}, errors.New("nobody may act for another user")
	}
	return nil, login{user: principal.Name(), expires: expires}, nil
}

// parseBearer takes the token out of a client's message: n,a=user,^Aauth=Bearer token^Aname=value^A^A.
func parseBearer(message []byte) (actFor, token string, err error) {
	header, rest, _ := bytes.Cut(message, []byte{1})
	binding, actFor, _ := strings.Cut(string(header), ",")
	actFor, ok := strings.CutSuffix(actFor, ",")
	if !ok || binding != "n" && binding != "y" || actFor != "" && !strings.HasPrefix(actFor, "a=") || !bytes.HasSuffix(rest, []byte{1, 1}) {
		return "", "", errors.New("malformed message")
	}
	for pair := range bytes.SplitSeq(rest, []byte{1}) {
		if value, ok := bytes.CutPrefix(pair, []byte("auth=")); ok {
			scheme, token, _ := strings.Cut(string(value), " ")
			if !strings.EqualFold(scheme, "Bearer") {
				break
			}
			actFor = strings.NewReplacer("=2C", ",", "=3D", "=").Replace(strings.TrimPrefix(actFor, "a="))
			return actFor, strings.TrimSpace(token), nil
		}
	}
	return "", "", errors.New("message without a bearer token")
}
