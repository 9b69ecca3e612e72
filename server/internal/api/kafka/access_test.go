package kafka_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/server"
)

// A securedNode requires TLS and authentication. admin has a certificate and may do everything.
type securedNode struct {
	t       *testing.T
	address string
	admin   *tls.Config
}

func newSecuredNode(t *testing.T, change ...func(*server.Config)) *securedNode {
	t.Helper()
	folder := t.TempDir()
	if _, err := certs.Create(folder, certs.Set{Nodes: map[int32][]string{1: {"127.0.0.1"}}, Clients: []string{"admin"}}); err != nil {
		t.Fatal(err)
	}
	own, err := certs.OpenClient(folder)
	if err != nil {
		t.Fatal(err)
	}
	secure := func(c *server.Config) {
		c.Certs, c.ClientCerts, c.Auth = folder, server.ClientCertsRequested, server.AuthRequired
	}
	return &securedNode{t, node(t, append([]func(*server.Config){secure}, change...)...), own.Client()}
}

// client returns a client with a SASL mechanism, or with the certificate of admin.
func (n *securedNode) client(mechanism sasl.Mechanism, options ...kgo.Opt) *kgo.Client {
	n.t.Helper()
	config := n.admin.Clone()
	if mechanism != nil {
		config.GetClientCertificate = nil
		options = append(options, kgo.SASL(mechanism))
	}
	return client(n.t, n.address, append(options, kgo.DialTLSConfig(config))...)
}

func (n *securedNode) addUser(ctx context.Context, name, password string) {
	n.t.Helper()
	results, err := kadm.NewClient(n.client(nil)).AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{
		{User: name, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: password},
		{User: name, Mechanism: kadm.ScramSha512, Iterations: 4096, Password: password},
	})
	if err == nil {
		err = results.Error()
	}
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *securedNode) allow(ctx context.Context, b *kadm.ACLBuilder) {
	n.t.Helper()
	results, err := kadm.NewClient(n.client(nil)).CreateACLs(ctx, b)
	for _, result := range results {
		err = errors.Join(err, result.Err)
	}
	if err != nil {
		n.t.Fatal(err)
	}
}

func TestAuthenticatedClients(t *testing.T) {
	ctx := produceTimeout(t)
	n := newSecuredNode(t)
	n.addUser(ctx, "alice", "secret")
	admin := kadm.NewClient(n.client(nil))
	if _, err := admin.CreateTopic(ctx, 1, 1, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	for name, mechanism := range map[string]sasl.Mechanism{
		"SCRAM-SHA-256": scram.Auth{User: "alice", Pass: "secret"}.AsSha256Mechanism(),
		"SCRAM-SHA-512": scram.Auth{User: "alice", Pass: "secret"}.AsSha512Mechanism(),
		"PLAIN":         plain.Auth{User: "alice", Pass: "secret"}.AsMechanism(),
	} {
		t.Run(name, func(t *testing.T) {
			alice := n.client(mechanism, kgo.DefaultProduceTopic("orders"), kgo.RecordDeliveryTimeout(longest))
			if err := alice.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr(); !errors.Is(err, kerr.TopicAuthorizationFailed) {
				t.Errorf("without an ACL: %v", err)
			}
			n.allow(ctx, kadm.NewACLs().Topics("orders").Allow("User:alice").AllowHosts().Operations(kadm.OpWrite).ResourcePatternType(kadm.ACLPatternLiteral))
			if err := alice.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr(); err != nil {
				t.Errorf("with an ACL: %v", err)
			}
			if _, err := admin.DeleteACLs(ctx, kadm.NewACLs().AnyResource().Allow("User:alice").AllowHosts().Operations(kadm.OpAny).ResourcePatternType(kadm.ACLPatternAny)); err != nil {
				t.Fatal(err)
			}
			if err := alice.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr(); !errors.Is(err, kerr.TopicAuthorizationFailed) {
				t.Errorf("after it was removed: %v", err)
			}
		})
	}
	wrong := n.client(scram.Auth{User: "alice", Pass: "wrong"}.AsSha256Mechanism())
	if err := wrong.Ping(ctx); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Errorf("with a wrong password: %v", err)
	}
}

// TestUnauthenticatedConnections: who says nothing of themselves learns only which versions are served.
func TestUnauthenticatedConnections(t *testing.T) {
	n := newSecuredNode(t)
	config := n.admin.Clone()
	config.GetClientCertificate = nil
	config.ServerName = "127.0.0.1"
	for _, key := range []int16{3, 60, 29, 0, 1} {
		raw, err := net.Dial("tcp", n.address)
		if err != nil {
			t.Fatal(err)
		}
		conn := tls.Client(raw, config)
		request := kmsg.RequestForKey(key)
		request.SetVersion(min(request.MaxVersion(), 1))
		if key <= 1 {
			request.SetVersion(4)
		}
		if _, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, request, 1)); err != nil {
			t.Fatal(err)
		}
		if n, err := conn.Read(make([]byte, 1)); err == nil {
			t.Errorf("request of key %d was answered with %d bytes", key, n)
		}
		_ = conn.Close()
	}
}

// TestOptionalAuthentication: clients that do not log in keep their access, and those who do have what ACLs allow.
func TestOptionalAuthentication(t *testing.T) {
	ctx := produceTimeout(t)
	address := node(t, func(c *server.Config) { c.Auth = server.AuthOptional })
	anonymous := client(t, address, kgo.DefaultProduceTopic("orders"), kgo.AllowAutoTopicCreation())
	if err := anonymous.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr(); err != nil {
		t.Errorf("anonymous: %v", err)
	}
	results, err := kadm.NewClient(anonymous).AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}})
	if err != nil || results.Error() != nil {
		t.Fatal(err, results.Error())
	}
	alice := client(t, address, kgo.DefaultProduceTopic("orders"), kgo.SASL(scram.Auth{User: "alice", Pass: "secret"}.AsSha256Mechanism()))
	if err := alice.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr(); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("alice without an ACL: %v", err)
	}
	if err := client(t, address, kgo.SASL(plain.Auth{User: "alice", Pass: "secret"}.AsMechanism())).Ping(ctx); err != nil {
		t.Errorf("PLAIN without TLS from this machine: %v", err)
	}
}

// TestQuotaOfUser: quotas are for who has logged in, and only who may alter the cluster's configs sets them.
func TestQuotaOfUser(t *testing.T) {
	ctx := produceTimeout(t)
	n := newSecuredNode(t)
	n.addUser(ctx, "alice", "secret")
	n.allow(ctx, kadm.NewACLs().Topics("orders").Allow("User:alice").AllowHosts().Operations(kadm.OpAll).ResourcePatternType(kadm.ACLPatternLiteral))
	login := scram.Auth{User: "alice", Pass: "secret"}.AsSha256Mechanism()
	throttled := make(throttles, 100)
	alice := n.client(login, kgo.DefaultProduceTopic("orders"), kgo.AllowAutoTopicCreation(), kgo.WithHooks(throttled))
	quota := []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("alice")}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1}},
	}}
	for name, want := range map[string]error{"alice": kerr.ClusterAuthorizationFailed, "admin": nil} {
		as := n.client(nil)
		if name == "alice" {
			as = n.client(login)
		}
		altered, err := kadm.NewClient(as).AlterClientQuotas(ctx, quota)
		if err != nil || !errors.Is(altered[0].Err, want) {
			t.Errorf("%s alters quotas: %v, %+v", name, err, altered)
		}
		if _, err := kadm.NewClient(as).DescribeClientQuotas(ctx, false, nil); !errors.Is(err, want) {
			t.Errorf("%s describes quotas: %v", name, err)
		}
	}
	if err := alice.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if wait := <-throttled; wait < 30*time.Second {
		t.Errorf("throttled for %s", wait)
	}
	other := n.client(nil, kgo.DefaultProduceTopic("orders"), kgo.WithHooks(throttled))
	if err := other.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr(); err != nil || len(throttled) > 0 {
		t.Errorf("another user: %v, throttled %d times", err, len(throttled))
	}
}

// throttles receives for how long a client was throttled.
type throttles chan time.Duration

func (t throttles) OnBrokerThrottle(_ kgo.BrokerMetadata, wait time.Duration, _ bool) { t <- wait }

// TestLargeLogins: what a client says before it is known is small, so that many who wait cost little.
func TestLargeLogins(t *testing.T) {
	n := newSecuredNode(t)
	config := n.admin.Clone()
	config.GetClientCertificate, config.ServerName = nil, "127.0.0.1"
	raw, err := net.Dial("tcp", n.address)
	if err != nil {
		t.Fatal(err)
	}
	conn := tls.Client(raw, config)
	defer func() { _ = conn.Close() }()
	start := kmsg.NewPtrSASLHandshakeRequest()
	start.SetVersion(1)
	start.Mechanism = "SCRAM-SHA-256"
	if answer, ok := roundTrip(t, conn, start).(*kmsg.SASLHandshakeResponse); !ok || answer.ErrorCode != 0 {
		t.Fatalf("handshake: %+v", answer)
	}
	large := kmsg.NewPtrSASLAuthenticateRequest()
	large.SetVersion(1)
	large.SASLAuthBytes = append([]byte("n,,n=alice,r="), bytes.Repeat([]byte("x"), 10_000)...)
	if answer, ok := roundTrip(t, conn, large).(*kmsg.SASLAuthenticateResponse); !ok || answer.ErrorCode != kerr.SaslAuthenticationFailed.Code {
		t.Errorf("a nonce of 10 kB: %+v", answer)
	}
}
