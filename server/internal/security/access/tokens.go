package access

import (
	"crypto/hmac"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/stela-db/stela/server/internal/rows"
)

const (
	// maxTokens bounds the delegation tokens of a cluster, and maxUserTokens those that one user has asked for.
	maxTokens     = 10_000
	maxUserTokens = 1000
	// maxRenewers bounds who may renew one.
	maxRenewers = 100
)

// A Token is a delegation token: who knows its id and secret is its owner, until it expires. Times are in whole milliseconds.
type Token struct {
	ID        string
	Owner     Principal
	Requester Principal   // who created it
	Renewers  []Principal // may do with it what owner and requester may
	Issued    time.Time
	Expires   time.Time
	Latest    time.Time // it cannot be renewed beyond this
}

// NewToken returns a token with an id that no other has.
func NewToken(owner, requester Principal, renewers []Principal, now time.Time, lifetime, expiry time.Duration) (*Token, error) {
	if len(renewers) > maxRenewers {
		return nil, fmt.Errorf("%d renewers: at most %d are allowed: %w", len(renewers), maxRenewers, ErrInvalid)
	}
	for _, p := range append([]Principal{owner}, renewers...) {
		if err := CheckUserName(p.Name()); err != nil {
			return nil, err
		}
	}
	now = time.UnixMilli(now.UnixMilli())
	t := &Token{ID: rand.Text(), Owner: owner, Requester: requester, Renewers: renewers, Issued: now, Latest: now.Add(lifetime)}
	t.Expires = t.Limit(now.Add(expiry))
	return t, nil
}

// Limit returns the time until which a token is renewed by somebody who wants to have it until then.
func (t *Token) Limit(expires time.Time) time.Time {
	if expires.After(t.Latest) {
		return t.Latest
	}
	return expires
}

// IsOf reports whether a principal may see, renew and expire the token.
func (t *Token) IsOf(p Principal) bool {
	return t.Owner == p || t.Requester == p || slices.Contains(t.Renewers, p)
}

// CreateRows returns the rows that add the token.
func (t *Token) CreateRows() []Row {
	value := binary.AppendVarint(nil, t.Issued.UnixMilli())
	value = binary.AppendVarint(value, t.Latest.UnixMilli())
	value = rows.AppendString(rows.AppendString(value, string(t.Owner)), string(t.Requester))
	value = binary.AppendUvarint(value, uint64(len(t.Renewers)))
	for _, p := range t.Renewers {
		value = rows.AppendString(value, string(p))
	}
	return []Row{{tokenKey(rowToken, t.ID), value}, t.ExpiryRow(t.Expires)}
}

// ExpiryRow returns the row that changes until when the token is valid. It is refused when the token has been removed.
func (t *Token) ExpiryRow(expires time.Time) Row {
	return Row{tokenKey(rowTokenExpiry, t.ID), binary.AppendVarint(nil, expires.UnixMilli())}
}

// RemoveRows returns the rows that remove the token.
func (t *Token) RemoveRows() []Row {
	return []Row{{Key: tokenKey(rowToken, t.ID)}, {Key: tokenKey(rowTokenExpiry, t.ID)}}
}

func tokenKey(kind byte, id string) []byte { return append([]byte{kind}, id...) }

func decodeToken(id string, d *rows.Decoder) *Token {
	t := &Token{ID: id, Issued: time.UnixMilli(d.Int()), Latest: time.UnixMilli(d.Int()), Owner: Principal(d.String()), Requester: Principal(d.String())}
	for range d.Count(1) {
		t.Renewers = append(t.Renewers, Principal(d.String()))
	}
	return t
}

// A tokenTable holds delegation tokens, and the secret from which theirs are made. It may be loaded in any order.
type tokenTable struct {
	secret   string                // empty until the cluster has a user or a token
	tokens   table[string, *Token] // without Expires
	expiries table[string, time.Time]
}

// apply changes a row of a kind that has to do with tokens.
func (t *tokenTable) apply(row Row, value *rows.Decoder) error {
	id := string(row.Key[1:])
	switch {
	case row.Key[0] == rowTokenSecret:
		t.secret = string(row.Value)
		return nil
	case row.Key[0] == rowToken && row.Value == nil:
		t.tokens.remove(id)
		return nil
	case row.Value == nil:
		t.expiries.remove(id)
		return nil
	case row.Key[0] == rowToken:
		t.tokens.set(id, decodeToken(id, value))
	default:
		t.expiries.set(id, time.UnixMilli(value.Int()))
	}
	return value.Finish()
}

func (t *tokenTable) rows() []Row {
	var all []Row
	if t.secret != "" {
		all = append(all, Row{[]byte{rowTokenSecret}, []byte(t.secret)})
	}
	for _, token := range t.tokens.all {
		all = append(all, token.CreateRows()[0])
	}
	for id, expires := range t.expiries.all {
		all = append(all, (&Token{ID: id}).ExpiryRow(expires))
	}
	return all
}

// Token returns a delegation token, or nil.
func (r *Rules) Token(id string) *Token {
	known := r.tokens.tokens.get(id)
	if known == nil {
		return nil
	}
	t := *known
	t.Expires = r.tokens.expiries.get(id)
	return &t
}

// Tokens yields all delegation tokens, also those that have expired, sorted by id.
func (r *Rules) Tokens() iter.Seq[*Token] {
	return func(yield func(*Token) bool) {
		for _, id := range slices.Sorted(maps.Keys(maps.Collect(r.tokens.tokens.all))) {
			if !yield(r.Token(id)) {
				return
			}
		}
	}
}

// TokenSecret returns the secret of a token, which Kafka calls its HMAC.
func (r *Rules) TokenSecret(id string) []byte { return keyed(SHA512, []byte(r.tokens.secret), id) }

// TokenOf returns the token with a secret, or nil.
func (r *Rules) TokenOf(secret []byte) *Token {
	for id := range r.tokens.tokens.all {
		if hmac.Equal(r.TokenSecret(id), secret) {
			return r.Token(id)
		}
	}
	return nil
}

// ErrTooManyTokens is wrapped when there is no room for another delegation token.
var ErrTooManyTokens = errors.New("too many delegation tokens")

// Prepare returns the rows that the active controller replicates for those of a request. It refuses to renew a token that has been
// removed meanwhile, and adds the cluster's secret to the first token or user: requests on several nodes would not agree on one.
// When a user is deleted, it also removes the tokens that the user owns or has created.
func (r *Rules) Prepare(changed []Row) ([]Row, error) {
	created, needsSecret := map[string]bool{}, false
	for _, row := range changed {
		if len(row.Key) == 0 || row.Value == nil && row.Key[0] != rowTokenSecret {
			continue
		}
		switch id := string(row.Key[1:]); row.Key[0] {
		case rowToken:
			created[id], needsSecret = true, true
			value := rows.NewDecoder("access rule", row.Value)
			if err := r.checkRoom(decodeToken(id, &value).Requester); err != nil {
				return nil, err
			}
		case rowCredential:
			needsSecret = true // for the salts of unknown users
		case rowTokenExpiry:
			if r.tokens.tokens.get(id) == nil && !created[id] {
				return nil, fmt.Errorf("there is no delegation token %s: %w", id, ErrInvalid)
			}
		case rowTokenSecret:
			return nil, fmt.Errorf("the secret of delegation tokens cannot be set: %w", ErrInvalid)
		}
	}
	changed = append(slices.Clip(changed), r.orphanedTokens(changed)...)
	if !needsSecret || r.tokens.secret != "" {
		return changed, nil
	}
	secret := make([]byte, 64)
	if _, err := rand.Read(secret); err != nil {
		return nil, err
	}
	return append([]Row{{[]byte{rowTokenSecret}, secret}}, changed...), nil
}

// orphanedTokens returns the rows that remove the tokens of the users whose last credential a
// change removes. A token that a user created for another owner goes too, as the user knows its
// secret.
func (r *Rules) orphanedTokens(changed []Row) []Row {
	kept := map[credentialKey]bool{} // whether each changed credential exists afterwards
	removes := false
	for _, row := range changed {
		if len(row.Key) > 2 && row.Key[0] == rowCredential {
			kept[credentialKey{Mechanism(row.Key[1]), string(row.Key[2:])}] = row.Value != nil
			removes = removes || row.Value == nil
		}
	}
	if !removes {
		return nil
	}
	isDeleted := func(p Principal) bool {
		had, has := false, false
		for _, m := range []Mechanism{SHA256, SHA512} {
			before := r.Credential(m, p.Name()) != nil
			after, changes := kept[credentialKey{m, p.Name()}]
			had, has = had || before, has || after || before && !changes
		}
		return had && !has
	}
	var removed []Row
	for _, t := range r.tokens.tokens.all {
		if isDeleted(t.Owner) || isDeleted(t.Requester) {
			removed = append(removed, t.RemoveRows()...)
		}
	}
	return removed
}

func (r *Rules) checkRoom(requester Principal) error {
	count := 0
	for _, t := range r.tokens.tokens.all {
		if t.Requester == requester {
			count++
		}
	}
	if count >= maxUserTokens || r.tokens.tokens.count >= maxTokens {
		return fmt.Errorf("%s has %d, and the cluster %d: expire some: %w", requester, count, r.tokens.tokens.count, ErrTooManyTokens)
	}
	return nil
}

// tokenCredential returns the credential of a valid delegation token, and the token. For an unknown
// or expired token it returns a decoy with the salt that the token would have, and nil.
func (a *Authenticator) tokenCredential(m Mechanism, id string) (*Credential, *Token) {
	rules := a.rules()
	t, salt := rules.Token(id), a.derive(rules, defaultSaltBytes, "token salt", m.String(), id)
	if t == nil || !a.now().Before(t.Expires) {
		return a.decoy(m, salt, MinIterations), nil
	}
	secret := rules.TokenSecret(id)
	key := string(keyed(SHA256, a.secret, fmt.Sprintf("token %d %s", m, secret)))
	a.mu.Lock()
	known := a.verified[key]
	a.mu.Unlock()
	if known != nil {
		return known, t
	}
	c, err := hashPassword(m, base64.StdEncoding.EncodeToString(secret), salt, MinIterations)
	if err != nil {
		return a.decoy(m, salt, MinIterations), nil
	}
	a.remember(key, c)
	return c, t
}

// expiredTokenGrace is for how long expired tokens are kept: whoever renewed one at the last moment has been answered by then.
const expiredTokenGrace = time.Minute

// ExpiredTokens returns the rows that remove the tokens that had expired some time before now.
func (r *Rules) ExpiredTokens(now time.Time) []Row {
	var all []Row
	for t := range r.Tokens() {
		if now.Sub(t.Expires) > expiredTokenGrace {
			all = append(all, t.RemoveRows()...)
		}
	}
	return all
}
