package kafka_test

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// revocationTime is the documented time within which a revocation takes effect.
const revocationTime = 2 * time.Second

// A revocationTest is a node in virtual time. It has the users admin, alice and bob, and a topic
// with ten records that alice may read and write.
type revocationTest struct {
	*testing.T
	pipes *network.Pipes
	admin net.Conn
}

func runRevocationTest(t *testing.T, name string, test func(*revocationTest), change ...func(*server.Config)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			r := &revocationTest{T: t, pipes: network.NewPipes()}
			node(t, func(c *server.Config) {
				c.Network, c.Kafka[0].Bind, c.HTTP = r.pipes.Host("node"), "node:9092", "node:9644"
				c.Auth, c.SegmentBytes, c.TailBytes = server.AuthOptional, 16<<20, 1<<20
				c.BrokerConfigs = map[string]string{meta.KeyGroupInitialDelayMs: "60000"}
				for _, f := range change {
					f(c)
				}
			})
			r.admin = r.dial()
			for _, user := range []string{"admin", "alice", "bob"} {
				r.setPassword(user, "secret")
			}
			r.admin = r.as("admin")
			(&apiTest{TB: t, conn: r.admin}).topic("alice")
			setACLs(t, r.admin, "alice", everything, nil)
			test(r)
		})
	})
}

func (r *revocationTest) dial() net.Conn {
	r.Helper()
	conn, err := r.pipes.Host("127.0.0.1").Dial(r.Context(), "node:9092")
	if err != nil {
		r.Fatal(err)
	}
	r.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (r *revocationTest) logIn(auth scram.Auth) (net.Conn, error) {
	r.Helper()
	conn := r.dial()
	return conn, rawClient{r, conn}.loginWithoutRequests(r.Context(), auth.AsSha256Mechanism())
}

func (r *revocationTest) mustLogIn(auth scram.Auth) net.Conn {
	r.Helper()
	conn, err := r.logIn(auth)
	if err != nil {
		r.Fatalf("log in as %s: %v", auth.User, err)
	}
	return conn
}

func (r *revocationTest) as(user string) net.Conn {
	r.Helper()
	return r.mustLogIn(scram.Auth{User: user, Pass: "secret"})
}

func (r *revocationTest) alterUsers(in *kmsg.AlterUserSCRAMCredentialsRequest) {
	r.Helper()
	if out := roundTrip(r, r.admin, in).(*kmsg.AlterUserSCRAMCredentialsResponse); out.Results[0].ErrorCode != 0 {
		r.Fatalf("alter a user: %+v", out)
	}
}

func (r *revocationTest) setPassword(user, password string) {
	r.Helper()
	salt := []byte(user + password)
	r.alterUsers(&kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
		Name: user, Mechanism: 1, Iterations: 4096, Salt: salt, SaltedPassword: saltPassword(r, password, salt),
	}}})
}

func (r *revocationTest) deleteUser(user string) {
	r.Helper()
	r.alterUsers(&kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: user, Mechanism: 1}}})
}

// createToken creates a delegation token for an owner, and returns its login and its secret.
func (r *revocationTest) createToken(conn net.Conn, owner string) (scram.Auth, []byte) {
	r.Helper()
	in := &kmsg.CreateDelegationTokenRequest{Version: 3, OwnerPrincipalType: new("User"), OwnerPrincipalName: &owner}
	out := roundTrip(r, conn, in).(*kmsg.CreateDelegationTokenResponse)
	if out.ErrorCode != 0 {
		r.Fatalf("create a token: %+v", out)
	}
	return scram.Auth{User: out.TokenID, Pass: base64.StdEncoding.EncodeToString(out.HMAC), IsToken: true}, out.HMAC
}

func (r *revocationTest) expireToken(conn net.Conn, secret []byte, after time.Duration) *kmsg.ExpireDelegationTokenResponse {
	r.Helper()
	in := &kmsg.ExpireDelegationTokenRequest{Version: 2, HMAC: secret, ExpiryPeriodMillis: after.Milliseconds()}
	return roundTrip(r, conn, in).(*kmsg.ExpireDelegationTokenResponse)
}

// send sends a request and lets the node start to wait.
func (r *revocationTest) send(conn net.Conn, in kmsg.Request) {
	r.Helper()
	if err := write(conn, in); err != nil {
		r.Fatal(err)
	}
	time.Sleep(10 * time.Millisecond)
}

// expectAnswerInTime makes reads fail after revocationTime.
func (r *revocationTest) expectAnswerInTime(conn net.Conn) {
	r.Helper()
	if err := conn.SetReadDeadline(time.Now().Add(revocationTime)); err != nil {
		r.Fatal(err)
	}
}

func (r *revocationTest) expectClosed(what string, conn net.Conn) {
	r.Helper()
	_ = conn.SetReadDeadline(time.Now().Add(revocationTime)) // fails if the connection is closed
	if n, err := conn.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		r.Errorf("%s is not closed: read %d bytes, %v", what, n, err)
	}
}

func (r *revocationTest) produce() {
	r.Helper()
	roundTrip(r, r.admin, produceRequest(7, "alice", batch(r, 1000, "written later")))
}

// waitingFetch waits a minute for the eleventh record.
func waitingFetch() *kmsg.FetchRequest {
	in := longFetch(time.Minute).(*kmsg.FetchRequest)
	in.Topics[0].Topic, in.Topics[0].Partitions[0].FetchOffset = "alice", 10
	return in
}

func TestRevokedLoginEndsConnections(t *testing.T) {
	password := func(revoke func(*revocationTest)) func(*revocationTest) (scram.Auth, func()) {
		return func(r *revocationTest) (scram.Auth, func()) {
			return scram.Auth{User: "alice", Pass: "secret"}, func() { revoke(r) }
		}
	}
	token := func(requester string, revoke func(*revocationTest, []byte)) func(*revocationTest) (scram.Auth, func()) {
		return func(r *revocationTest) (scram.Auth, func()) {
			auth, secret := r.createToken(r.as(requester), "alice")
			return auth, func() { revoke(r, secret) }
		}
	}
	for name, prepare := range map[string]func(*revocationTest) (scram.Auth, func()){
		"user deleted":             password(func(r *revocationTest) { r.deleteUser("alice") }),
		"new password":             password(func(r *revocationTest) { r.setPassword("alice", "other") }),
		"owner of a token deleted": token("admin", func(r *revocationTest, _ []byte) { r.deleteUser("alice") }),
		"owner of a token created again": token("alice", func(r *revocationTest, _ []byte) {
			r.deleteUser("alice")
			r.setPassword("alice", "other")
		}),
		"creator of a token deleted": token("admin", func(r *revocationTest, _ []byte) {
			r.admin = r.dial()
			r.deleteUser("admin")
		}),
		"token removed by its owner": token("alice", func(r *revocationTest, secret []byte) {
			r.expireToken(r.as("alice"), secret, -time.Millisecond)
		}),
		"token expired by the administrator": token("alice", func(r *revocationTest, secret []byte) {
			r.expireToken(r.admin, secret, 0)
		}),
	} {
		runRevocationTest(t, name, func(r *revocationTest) {
			auth, revoke := prepare(r)
			idle, busy, fetching, other := r.mustLogIn(auth), r.mustLogIn(auth), r.mustLogIn(auth), r.as("bob")
			r.send(fetching, waitingFetch())
			revoke()
			if err := (rawClient{r, busy}).ask(&kmsg.CreateDelegationTokenRequest{Version: 3}); err == nil {
				r.Error("a request after the revocation was answered")
			}
			r.produce()
			r.expectClosed("the connection with a waiting Fetch", fetching)
			r.expectClosed("the idle connection", idle)
			if _, err := r.logIn(auth); err == nil {
				r.Error("another login succeeded")
			}
			if err := (rawClient{r, other}).ask(kmsg.NewPtrMetadataRequest()); err != nil {
				r.Errorf("the connection of another user: %v", err)
			}
		})
	}
}

func TestRevokedACLEndsWaitingRequests(t *testing.T) {
	expectRefusedFetch := func(r *revocationTest, conn net.Conn, in *kmsg.FetchRequest) {
		r.Helper()
		r.expectAnswerInTime(conn)
		p := read(r, conn, in).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if p.ErrorCode != kerr.TopicAuthorizationFailed.Code || len(p.RecordBatches) > 0 || p.HighWatermark != -1 {
			r.Errorf("error %d, %d bytes, high watermark %d", p.ErrorCode, len(p.RecordBatches), p.HighWatermark)
		}
	}
	runRevocationTest(t, "a record arrives", func(r *revocationTest) {
		alice, in := r.as("alice"), waitingFetch()
		r.send(alice, in)
		setACLs(r, r.admin, "alice", nil, nil)
		r.produce()
		expectRefusedFetch(r, alice, in)
	})
	runRevocationTest(t, "no record arrives in a session", func(r *revocationTest) {
		alice, in := r.as("alice"), waitingFetch()
		in.SessionEpoch, in.MaxWaitMillis = 0, 0
		in.SessionID = roundTrip(r, alice, in).(*kmsg.FetchResponse).SessionID
		in.SessionEpoch, in.MaxWaitMillis, in.Topics = 1, 60_000, nil
		r.send(alice, in)
		setACLs(r, r.admin, "alice", everything, []permission{readTopic})
		expectRefusedFetch(r, alice, in)
	})
	runRevocationTest(t, "a group rebalances", func(r *revocationTest) {
		alice := r.as("alice")
		in := &kmsg.JoinGroupRequest{
			Version: 2, Group: "alice", SessionTimeoutMillis: 120_000, RebalanceTimeoutMillis: 120_000,
			ProtocolType: "test", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "test"}},
		}
		r.send(alice, in)
		setACLs(r, r.admin, "alice", nil, nil)
		r.expectAnswerInTime(alice)
		if out := read(r, alice, in).(*kmsg.JoinGroupResponse); out.ErrorCode != kerr.GroupAuthorizationFailed.Code {
			r.Errorf("%+v", out)
		}
	})
	runRevocationTest(t, "another user's ACL changes", func(r *revocationTest) {
		alice, in := r.as("alice"), waitingFetch()
		r.send(alice, in)
		setACLs(r, r.admin, "bob", everything, nil)
		time.Sleep(2 * revocationTime)
		r.produce()
		if p := read(r, alice, in).(*kmsg.FetchResponse).Topics[0].Partitions[0]; p.ErrorCode != 0 || len(p.RecordBatches) == 0 {
			r.Errorf("error %d, %d bytes", p.ErrorCode, len(p.RecordBatches))
		}
	})
}

func TestAdministratorsExpireTokens(t *testing.T) {
	runRevocationTest(t, "with Alter on the cluster", func(r *revocationTest) {
		auth, secret := r.createToken(r.as("alice"), "alice")
		bob := r.as("bob")
		if out := r.expireToken(bob, secret, time.Hour); out.ErrorCode != kerr.DelegationTokenOwnerMismatch.Code {
			r.Errorf("without the permission: %+v", out)
		}
		setACLs(r, r.admin, "bob", []permission{{operation: access.Alter, resource: access.Cluster}}, nil)
		shortened := r.expireToken(bob, secret, time.Hour)
		if shortened.ErrorCode != 0 || shortened.ExpiryTimestamp > time.Now().Add(time.Hour).UnixMilli() {
			r.Errorf("shorten the validity: %+v", shortened)
		}
		if out := r.expireToken(bob, secret, 5*time.Hour); out.ExpiryTimestamp != shortened.ExpiryTimestamp {
			r.Errorf("an administrator extended the validity: %+v", out)
		}
		r.setPassword("alice", "other")
		r.mustLogIn(auth) // A token is independent of its owner's password.
	})
}

func saltPassword(t testing.TB, password string, salt []byte) []byte {
	t.Helper()
	salted, err := pbkdf2.Key(sha256.New, password, salt, 4096, sha256.Size)
	if err != nil {
		t.Fatal(err)
	}
	return salted
}
