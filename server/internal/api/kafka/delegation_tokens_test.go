package kafka_test

import (
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

func TestDelegationTokens(t *testing.T) {
	ctx := produceTimeout(t)
	var ahead atomic.Int64 // the clock's time
	n := newSecuredNode(t, func(c *server.Config) {
		c.Clock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		c.BrokerConfigs = map[string]string{meta.KeyDelegationTokenExpiryMs: "3600000", meta.KeyDelegationTokenCheckMs: "10"}
	})
	as := func(name string) *kadm.Client {
		return kadm.NewClient(n.client(scram.Auth{User: name, Pass: "secret"}.AsSha256Mechanism()))
	}
	for _, name := range []string{"alice", "bob", "eve"} {
		n.addUser(ctx, name, "secret")
	}
	alice, bob, eve := as("alice"), as("bob"), as("eve")
	token, err := alice.CreateDelegationToken(ctx, kadm.CreateDelegationToken{Renewers: []kadm.Principal{{Name: "bob"}}, MaxLifetime: 2 * time.Hour})
	if err != nil || token.Owner.Name != "alice" || token.ExpiryTimestamp.Sub(token.IssueTimestamp) != time.Hour || token.MaxTimestamp.Sub(token.IssueTimestamp) != 2*time.Hour {
		t.Fatalf("%+v, %v", token, err)
	}
	login := scram.Auth{User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true}
	with := kadm.NewClient(n.client(login.AsSha512Mechanism()))
	if _, err := with.ListBrokers(ctx); err != nil {
		t.Errorf("with the token: %v", err)
	}
	if _, err := with.CreateDelegationToken(ctx, kadm.CreateDelegationToken{}); !errors.Is(err, kerr.DelegationTokenRequestNotAllowed) {
		t.Errorf("another token with a token: %v", err)
	}
	for name, c := range map[string]*kadm.Client{"alice": alice, "bob": bob, "eve": eve} {
		tokens, err := c.DescribeDelegationTokens(ctx)
		if want := map[bool]int{true: 0, false: 1}[name == "eve"]; err != nil || len(tokens) != want {
			t.Errorf("%s sees %d tokens, %v", name, len(tokens), err)
		}
	}
	if tokens, err := alice.DescribeDelegationTokens(ctx, kadm.Principal{Type: "User", Name: "eve"}); err != nil || len(tokens) != 0 {
		t.Errorf("tokens of eve: %v, %v", tokens, err)
	}
	if _, err := eve.RenewDelegationToken(ctx, token.HMAC, time.Hour); !errors.Is(err, kerr.DelegationTokenOwnerMismatch) {
		t.Errorf("renewed by eve: %v", err)
	}
	if expires, err := bob.RenewDelegationToken(ctx, token.HMAC, 24*time.Hour); err != nil || !expires.Equal(token.MaxTimestamp) {
		t.Errorf("renewed by bob until %s, %v", expires, err)
	}

	ahead.Store(int64(2*time.Hour + time.Second))
	if _, err := bob.RenewDelegationToken(ctx, token.HMAC, time.Hour); !errors.Is(err, kerr.DelegationTokenExpired) {
		t.Errorf("renewed after its lifetime: %v", err)
	}
	if err := n.client(login.AsSha256Mechanism()).Ping(ctx); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("login with an expired token: %v", err)
	}
	ahead.Add(int64(2 * time.Minute))
	waitFor(t, "the expired token to be removed", func() error {
		if _, err := bob.RenewDelegationToken(ctx, token.HMAC, time.Hour); !errors.Is(err, kerr.DelegationTokenNotFound) {
			return fmt.Errorf("renewed: %w", err)
		}
		return nil
	})

	// For another user, with an ACL; and revoked at once.
	other := kadm.CreateDelegationToken{Owner: &kadm.Principal{Name: "alice"}}
	if _, err := eve.CreateDelegationToken(ctx, other); !errors.Is(err, kerr.DelegationTokenAuthorizationFailed) {
		t.Errorf("a token of alice for eve: %v", err)
	}
	create := kmsg.NewPtrCreateACLsRequest()
	acl := kmsg.NewCreateACLsRequestCreation()
	acl.ResourceType, acl.ResourceName, acl.ResourcePatternType = kmsg.ACLResourceTypeUser, "User:alice", kmsg.ACLResourcePatternTypeLiteral
	acl.Principal, acl.Host, acl.Operation, acl.PermissionType = "User:eve", "*", kmsg.ACLOperationCreateTokens, kmsg.ACLPermissionTypeAllow
	create.Creations = append(create.Creations, acl)
	if created, err := create.RequestWith(ctx, n.client(nil)); err != nil || created.Results[0].ErrorCode != 0 {
		t.Fatalf("%+v, %v", created, err)
	}
	token, err = eve.CreateDelegationToken(ctx, other)
	if err != nil || token.Owner.Name != "alice" || token.TokenRequesterPrincipal.Name != "eve" {
		t.Fatalf("%+v, %v", token, err)
	}
	if _, err := alice.ExpireDelegationToken(ctx, token.HMAC, -time.Millisecond); err != nil {
		t.Errorf("expire: %v", err)
	}
	login = scram.Auth{User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true}
	if err := n.client(login.AsSha256Mechanism()).Ping(ctx); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("login with a token that was revoked: %v", err)
	}
}

// tokenRequests sends all requests about delegation tokens in a version, or the newest one that they have, and returns their codes.
func tokenRequests(t testing.TB, conn net.Conn, version int16) (codes [4]int16, described *kmsg.DescribeDelegationTokenResponse) {
	t.Helper()
	create := kmsg.NewPtrCreateDelegationTokenRequest()
	create.SetVersion(version)
	created := roundTrip(t, conn, create).(*kmsg.CreateDelegationTokenResponse)
	describe := kmsg.NewPtrDescribeDelegationTokenRequest()
	describe.SetVersion(version)
	described = roundTrip(t, conn, describe).(*kmsg.DescribeDelegationTokenResponse)
	renew := kmsg.NewPtrRenewDelegationTokenRequest()
	renew.SetVersion(min(version, 2))
	renew.HMAC, renew.RenewTimeMillis = created.HMAC, -1
	renewed := roundTrip(t, conn, renew).(*kmsg.RenewDelegationTokenResponse)
	expire := kmsg.NewPtrExpireDelegationTokenRequest()
	expire.SetVersion(min(version, 2))
	expire.HMAC, expire.ExpiryPeriodMillis = created.HMAC, -1
	expired := roundTrip(t, conn, expire).(*kmsg.ExpireDelegationTokenResponse)
	return [4]int16{created.ErrorCode, described.ErrorCode, renewed.ErrorCode, expired.ErrorCode}, described
}

// walkTokens tests what clients are answered who have not logged in.
func walkTokens(a *apiTest) {
	refused := kerr.DelegationTokenRequestNotAllowed.Code
	codes, _ := tokenRequests(a, a.conn, a.version)
	a.check("without a login", codes == [4]int16{refused, refused, refused, refused}, codes)
}

func TestDelegationTokensInEveryVersion(t *testing.T) {
	n := newSecuredNode(t)
	config := n.admin.Clone()
	config.ServerName = "127.0.0.1"
	conn := tls.Client(dialNode(t, n.address), config)
	for version := int16(1); version <= 3; version++ {
		codes, described := tokenRequests(t, conn, version)
		if codes != [4]int16{} || len(described.TokenDetails) != 1 || described.TokenDetails[0].PrincipalName != "admin" || len(described.TokenDetails[0].HMAC) != 64 {
			t.Errorf("version %d: codes %v, %d tokens", version, codes, len(described.TokenDetails))
		}
	}
}
