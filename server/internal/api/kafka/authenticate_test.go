package kafka_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// TestClientsAuthenticateAgain: franz-go goes on over the same connection when its session ends (KIP-368).
func TestClientsAuthenticateAgain(t *testing.T) {
	ctx := produceTimeout(t)
	address := node(t, func(c *server.Config) {
		c.Auth, c.BrokerConfigs = server.AuthOptional, map[string]string{meta.KeyConnectionsMaxReauthMs: "1500"}
	})
	results, err := kadm.NewClient(client(t, address)).AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}})
	if err != nil || results.Error() != nil {
		t.Fatal(err, results.Error())
	}
	var dials, logins atomic.Int32
	alice := client(t, address, kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		dials.Add(1)
		return (&net.Dialer{}).DialContext(ctx, network, address)
	}), kgo.SASL(scram.Sha256(func(context.Context) (scram.Auth, error) {
		logins.Add(1)
		return scram.Auth{User: "alice", Pass: "secret"}, nil
	})))
	waitFor(t, "another login", func() error {
		if err := alice.Ping(ctx); err != nil {
			t.Fatal(err)
		}
		if logins.Load() < dials.Load()+2 {
			return errors.New("none yet")
		}
		return nil
	})
	if dials.Load() > 2 {
		t.Errorf("%d connections for %d logins", dials.Load(), logins.Load())
	}
}

// A rawClient logs in by hand, with tokens of an OpenID provider.
type rawClient struct {
	testing.TB
	net.Conn
}

func (c rawClient) handshake(version int16, mechanism string) {
	c.Helper()
	in := kmsg.NewPtrSASLHandshakeRequest()
	in.SetVersion(version)
	in.Mechanism = mechanism
	if out := roundTrip(c, c.Conn, in).(*kmsg.SASLHandshakeResponse); out.ErrorCode != 0 {
		c.Fatalf("handshake: %+v", out)
	}
}

func (c rawClient) login(token string) *kmsg.SASLAuthenticateResponse {
	c.Helper()
	c.handshake(1, "OAUTHBEARER")
	in := kmsg.NewPtrSASLAuthenticateRequest()
	in.SetVersion(2)
	in.SASLAuthBytes = []byte("n,,\x01auth=Bearer " + token + "\x01\x01")
	return roundTrip(c, c.Conn, in).(*kmsg.SASLAuthenticateResponse)
}

// loginWithoutRequests sends the mechanism's tokens as version 0 of SaslHandshake wants them.
func (c rawClient) loginWithoutRequests(ctx context.Context, mechanism sasl.Mechanism) error {
	c.Helper()
	c.handshake(0, mechanism.Name())
	session, token, err := mechanism.Authenticate(ctx, "")
	for done := false; err == nil && !done; {
		if _, err = c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(token))), token...)); err != nil {
			return err
		}
		var size [4]byte
		if _, err = io.ReadFull(c.Conn, size[:]); err != nil {
			return err
		}
		answer := make([]byte, binary.BigEndian.Uint32(size[:]))
		if _, err = io.ReadFull(c.Conn, answer); err != nil {
			return err
		}
		done, token, err = session.Challenge(answer)
	}
	return err
}

// ask sends a request and returns an error when the connection is closed instead of an answer.
func (c rawClient) ask(in kmsg.Request) error {
	c.Helper()
	if err := write(c.Conn, in); err != nil {
		return err
	}
	var size [4]byte
	if _, err := io.ReadFull(c.Conn, size[:]); err != nil {
		return err
	}
	_, err := io.CopyN(io.Discard, c.Conn, int64(binary.BigEndian.Uint32(size[:])))
	return err
}

// longFetch asks for a record that does not come.
func longFetch(wait time.Duration) kmsg.Request {
	in := kmsg.NewPtrFetchRequest()
	in.SetVersion(11)
	in.ReplicaID, in.MaxWaitMillis, in.MinBytes, in.MaxBytes, in.SessionEpoch = -1, int32(wait.Milliseconds()), 1, 1000, -1
	topic := kmsg.NewFetchRequestTopic()
	topic.Topic = "orders"
	p := kmsg.NewFetchRequestTopicPartition()
	p.PartitionMaxBytes = 1000
	topic.Partitions = append(topic.Partitions, p)
	in.Topics = append(in.Topics, topic)
	return in
}

func TestSessionEnds(t *testing.T) {
	change, issue := acceptTokens(t)
	const lifetime = time.Second
	address := node(t, change, func(c *server.Config) {
		c.Auth, c.BrokerConfigs[meta.KeyConnectionsMaxReauthMs] = server.AuthRequired, fmt.Sprint(lifetime.Milliseconds())
	})
	dial := func() rawClient { return rawClient{t, dialNode(t, address)} }
	metadata := kmsg.NewPtrMetadataRequest()
	metadata.SetVersion(4)
	metadata.Topics = []kmsg.MetadataRequestTopic{{Topic: new("orders")}}
	metadata.AllowAutoTopicCreation = true

	c := dial()
	c.login(issue("admin", time.Minute))
	if err := c.ask(metadata); err != nil {
		t.Fatal(err)
	}
	c = dial()
	start := time.Now()
	if out := c.login(issue("admin", time.Minute)); out.ErrorCode != 0 || out.SessionLifetimeMillis <= 0 || out.SessionLifetimeMillis > lifetime.Milliseconds() {
		t.Fatalf("login: %+v", out)
	}
	if err := c.ask(longFetch(lifetime + lifetime/5)); err != nil || time.Since(start) < lifetime {
		t.Errorf("a request that was under way when the session ended: %v after %s", err, time.Since(start))
	}
	if out := c.login(issue("admin", time.Minute)); out.ErrorCode != 0 {
		t.Errorf("log in again: %+v", out)
	}
	if err := c.ask(longFetch(lifetime + lifetime/5)); err != nil {
		t.Errorf("in the second session: %v", err)
	}
	if err := c.ask(metadata); err == nil {
		t.Error("a request was answered after the session had ended")
	}

	c = dial()
	c.login(issue("admin", time.Minute))
	if out := c.login("no token"); out.SessionLifetimeMillis != 0 {
		t.Errorf("the challenge for a rejected token has a lifetime: %+v", out)
	}

	c = dial()
	c.login(issue("admin", time.Minute))
	if out := c.login(issue("alice", time.Minute)); out.ErrorCode != kerr.SaslAuthenticationFailed.Code {
		t.Errorf("admin became alice: %+v", out)
	}
	if err := c.ask(metadata); err == nil {
		t.Error("the connection is open")
	}
}

// TestOnlyTheEndOfALoginHasALifetime: librdkafka takes a lifetime in any response for the time of its next login.
func TestOnlyTheEndOfALoginHasALifetime(t *testing.T) {
	const lifetime = 10 * time.Second
	runShareTest(t, func(s *shareTest) {
		dialer := kgo.Dialer(func(context.Context, string, string) (net.Conn, error) { return s.dial(), nil })
		results, err := kadm.NewClient(client(s, "node:9092", dialer)).AlterUserSCRAMs(s.Context(), nil, []kadm.UpsertSCRAM{
			{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"},
			{User: "bob", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "secret"},
		})
		if err != nil || results.Error() != nil {
			s.Fatal(err, results.Error())
		}
		for _, mechanism := range []sasl.Mechanism{scram.Auth{User: "alice", Pass: "secret"}.AsSha256Mechanism(), scram.Auth{User: "bob", Pass: "secret"}.AsSha512Mechanism()} {
			c := rawClient{s, s.dial()}
			for _, pause := range []time.Duration{0, lifetime / 2, 2 * lifetime} {
				time.Sleep(pause)
				c.handshake(1, mechanism.Name())
				var lifetimes []int64
				session, token, err := mechanism.Authenticate(s.Context(), "")
				for done := false; err == nil && !done; {
					out := roundTrip(s, c.Conn, &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: token}).(*kmsg.SASLAuthenticateResponse)
					lifetimes = append(lifetimes, out.SessionLifetimeMillis)
					done, token, err = session.Challenge(out.SASLAuthBytes)
				}
				if err != nil || !slices.Equal(lifetimes, []int64{0, lifetime.Milliseconds()}) {
					s.Errorf("%s after %s: the lifetimes %d, %v", mechanism.Name(), pause, lifetimes, err)
				}
			}
		}
	}, func(c *server.Config) {
		c.Auth, c.BrokerConfigs[meta.KeyConnectionsMaxReauthMs] = server.AuthOptional, fmt.Sprint(lifetime.Milliseconds())
	})
}

// TestTokensWithoutRequests: after version 0 of SaslHandshake, clients send the mechanism's tokens with nothing but their size.
func TestTokensWithoutRequests(t *testing.T) {
	ctx := produceTimeout(t)
	address := node(t, func(c *server.Config) { c.Auth = server.AuthOptional })
	results, err := kadm.NewClient(client(t, address)).AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}})
	if err != nil || results.Error() != nil {
		t.Fatal(err, results.Error())
	}
	c := rawClient{t, dialNode(t, address)}
	if err := c.loginWithoutRequests(ctx, scram.Auth{User: "alice", Pass: "secret"}.AsSha256Mechanism()); err != nil {
		t.Fatal(err)
	}
	create := kmsg.NewPtrCreateTopicsRequest() // alice may not create any, and an anonymous client may
	create.SetVersion(4)
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = "orders", 1, 1
	create.Topics = append(create.Topics, topic)
	if out := roundTrip(t, c.Conn, create).(*kmsg.CreateTopicsResponse); out.Topics[0].ErrorCode != kerr.TopicAuthorizationFailed.Code {
		t.Errorf("a request after the tokens: %+v", out)
	}

	results, err = kadm.NewClient(client(t, address)).AlterUserSCRAMs(ctx, []kadm.DeleteSCRAM{{User: "alice", Mechanism: kadm.ScramSha256}}, nil)
	if err != nil || results.Error() != nil {
		t.Fatal(err, results.Error())
	}
	if err := c.ask(create); err == nil {
		t.Error("a request of a deleted user was answered")
	}
	if err := (rawClient{t, dialNode(t, address)}).loginWithoutRequests(ctx, scram.Auth{User: "alice", Pass: "secret"}.AsSha256Mechanism()); !errors.Is(err, io.EOF) {
		t.Errorf("a login of a deleted user: %v", err)
	}
	if err := (rawClient{t, dialNode(t, address)}).loginWithoutRequests(ctx, scram.Auth{User: "alice", Pass: "wrong"}.AsSha256Mechanism()); !errors.Is(err, io.EOF) {
		t.Errorf("with a wrong password: %v", err)
	}
	c = rawClient{t, dialNode(t, address)}
	c.handshake(0, "SCRAM-SHA-256")
	if _, err := c.Write(binary.BigEndian.AppendUint32(nil, 1<<20)); err != nil {
		t.Fatal(err)
	}
	if n, err := c.Read(make([]byte, 1)); err == nil {
		t.Errorf("a token of 1 MiB was answered with %d bytes", n)
	}
}
