package access

import (
	"encoding/base64"
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	client "github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/stela-db/stela/log/record"
)

// newToken returns a token of alice that admin has created and bob may renew.
func newToken(t testing.TB, now time.Time) *Token {
	t.Helper()
	token, err := NewToken("User:alice", "User:admin", []Principal{"User:bob"}, now, time.Hour, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// change changes rules as the active controller does.
func change(t testing.TB, r *Rules, changed ...Row) *Rules {
	t.Helper()
	changed, err := r.Prepare(changed)
	if err == nil {
		r, err = r.Apply(changed...)
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestLoginWithToken(t *testing.T) {
	now := time.Now()
	token := newToken(t, now)
	rules := change(t, &Rules{}, token.CreateRows()...)
	a, err := NewAuthenticator(func() *Rules { return rules })
	if err != nil {
		t.Fatal(err)
	}
	a.Clock = func() time.Time { return now }
	login := func(m Mechanism, auth client.Auth) (Principal, *Exchange, error) {
		t.Helper()
		mechanism := auth.AsSha256Mechanism()
		if m == SHA512 {
			mechanism = auth.AsSha512Mechanism()
		}
		exchange, err := a.Start(m.String(), false, false)
		if err != nil {
			t.Fatal(err)
		}
		session, said, err := mechanism.Authenticate(t.Context(), "")
		for err == nil {
			answer, principal, failure := exchange.Step(t.Context(), said)
			if failure != nil || principal != "" {
				return principal, exchange, failure
			}
			_, said, err = session.Challenge(answer)
		}
		t.Fatal(err)
		return "", nil, nil
	}
	secret := base64.StdEncoding.EncodeToString(rules.TokenSecret(token.ID))
	good := client.Auth{User: token.ID, Pass: secret, IsToken: true}
	for _, m := range []Mechanism{SHA256, SHA512} {
		for range 2 { // the second time, the credential is remembered
			principal, exchange, err := login(m, good)
			if err != nil || principal != "User:alice" || !exchange.Session().ByToken() || time.Until(exchange.Expires()) > time.Minute || time.Until(exchange.Expires()) < 30*time.Second {
				t.Errorf("%s: %q, %v", m, principal, err)
			}
		}
		for what, auth := range map[string]client.Auth{
			"a wrong secret":   {User: token.ID, Pass: "x", IsToken: true},
			"an unknown token": {User: "x", Pass: secret, IsToken: true},
			"as a user":        {User: token.ID, Pass: secret},
			"for another user": {User: token.ID, Pass: secret, IsToken: true, Zid: "admin"},
		} {
			if principal, _, err := login(m, auth); !errors.Is(err, ErrAuthentication) || principal != "" {
				t.Errorf("%s, %s: %q, %v", m, what, principal, err)
			}
		}
	}
	now = token.Expires
	if _, _, err := login(SHA256, good); !errors.Is(err, ErrAuthentication) {
		t.Errorf("an expired token: %v", err)
	}
	rules = change(t, rules, token.ExpiryRow(now.Add(time.Minute)))
	if _, _, err := login(SHA256, good); err != nil {
		t.Errorf("after it was renewed: %v", err)
	}
	rules = change(t, rules, token.RemoveRows()...)
	if _, _, err := login(SHA256, good); !errors.Is(err, ErrAuthentication) {
		t.Errorf("after it was removed: %v", err)
	}
}

func TestTokenRows(t *testing.T) {
	now := time.UnixMilli(1_000_000)
	one, two := newToken(t, now), newToken(t, now)
	rules := change(t, &Rules{}, one.CreateRows()...)
	secret := rules.TokenSecret(one.ID)
	rules = change(t, rules, two.CreateRows()...)
	if string(rules.TokenSecret(one.ID)) != string(secret) || rules.TokenOf(secret).ID != one.ID || rules.TokenOf([]byte("x")) != nil {
		t.Error("the second token has changed the secret of the first")
	}
	rules = change(t, rules, one.ExpiryRow(one.Latest))
	var all []Row
	if err := rules.Rows(func(row Row) error { all = append(all, row); return nil }); err != nil {
		t.Fatal(err)
	}
	loaded := &Rules{}
	for _, row := range slices.Backward(all) { // the order does not matter
		if err := loaded.Load(row); err != nil {
			t.Fatal(err)
		}
	}
	got := loaded.Token(one.ID)
	if len(all) != 5 || got.Owner != "User:alice" || got.Requester != "User:admin" || !got.IsOf("User:bob") || got.IsOf("User:eve") ||
		!got.Issued.Equal(now) || !got.Latest.Equal(now.Add(time.Hour)) || !got.Expires.Equal(got.Latest) || !loaded.Token(two.ID).Expires.Equal(now.Add(time.Minute)) {
		t.Errorf("%d rows: %+v", len(all), got)
	}
	if string(loaded.TokenSecret(one.ID)) != string(secret) {
		t.Error("the secret did not come back")
	}
	expired := rules.ExpiredTokens(now.Add(10 * time.Minute))
	if rules = change(t, rules, expired...); rules.Token(two.ID) != nil || rules.Token(one.ID) == nil {
		t.Errorf("%d rows of expired tokens", len(expired))
	}
	if _, err := rules.Apply(Row{Key: []byte("tx"), Value: []byte{1}}); !errors.Is(err, record.ErrCorrupt) {
		t.Errorf("a damaged token: %v", err)
	}
}

// TestPrepareTokens: the active controller refuses what came too late, and more tokens than there is room for.
func TestPrepareTokens(t *testing.T) {
	token := newToken(t, time.Now())
	rules := change(t, change(t, &Rules{}, token.CreateRows()...), token.RemoveRows()...)
	for what, row := range map[string]Row{
		"renew a removed token": token.ExpiryRow(token.Latest),
		"set the secret":        {Key: []byte{rowTokenSecret}, Value: []byte("x")},
		"remove the secret":     {Key: []byte{rowTokenSecret}},
	} {
		if _, err := rules.Prepare([]Row{row}); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", what, err)
		}
	}
	var many []Row
	for range maxUserTokens {
		many = append(many, newToken(t, time.Now()).CreateRows()...)
	}
	rules = change(t, rules, many...)
	if _, err := rules.Prepare(newToken(t, time.Now()).CreateRows()); !errors.Is(err, ErrTooManyTokens) {
		t.Errorf("one too many: %v", err)
	}
	other := newToken(t, time.Now())
	other.Requester = "User:alice"
	change(t, rules, other.CreateRows()...)
}

func TestNewToken(t *testing.T) {
	now := time.Now()
	token, err := NewToken("User:a", "User:a", nil, now, time.Minute, time.Hour)
	if err != nil || !token.Expires.Equal(token.Latest) || !token.Limit(now).Before(token.Latest) {
		t.Errorf("%+v, %v", token, err)
	}
	for what, renewers := range map[string][]Principal{"too many": make([]Principal, maxRenewers+1), "no name": {"User:"}} {
		if _, err := NewToken("User:a", "User:a", renewers, now, time.Minute, time.Hour); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestAsksForToken(t *testing.T) {
	got := map[string]bool{}
	for _, message := range []string{"n,,n=a,r=x", "n,,n=a,r=x,tokenauth=true", "n,,n=a,r=x,b=c,tokenauth=TRUE", "n,,n=a,r=x,tokenauth=false", "n,,n=tokenauth=3Dtrue,r=x", ""} {
		if asksForToken(message) {
			got[message] = true
		}
	}
	if want := []string{"n,,n=a,r=x,b=c,tokenauth=TRUE", "n,,n=a,r=x,tokenauth=true"}; !slices.Equal(slices.Sorted(maps.Keys(got)), want) {
		t.Errorf("%v", got)
	}
}

func TestTokensEndWithTheLastCredential(t *testing.T) {
	token, c := newToken(t, time.Now()), &Credential{Iterations: MinIterations, Salt: []byte("salt")}
	rules := change(t, &Rules{}, append(token.CreateRows(), CredentialRow(SHA256, "alice", c), CredentialRow(SHA512, "alice", c))...)
	remove256, remove512 := CredentialRow(SHA256, "alice", nil), CredentialRow(SHA512, "alice", nil)
	for name, test := range map[string]struct {
		rules *Rules
		kept  bool
	}{
		"one mechanism removed":      {change(t, rules, remove256), true},
		"one replaced by the other":  {change(t, change(t, rules, remove256), remove512, CredentialRow(SHA256, "alice", c)), true},
		"another user deleted":       {change(t, change(t, rules, CredentialRow(SHA256, "eve", c)), CredentialRow(SHA256, "eve", nil)), true},
		"both removed at once":       {change(t, rules, remove256, remove512), false},
		"both removed one at a time": {change(t, change(t, rules, remove512), remove256), false},
	} {
		if kept := test.rules.Token(token.ID) != nil; kept != test.kept {
			t.Errorf("%s: the token is kept: %t", name, kept)
		}
	}
}
