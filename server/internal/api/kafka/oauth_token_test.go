package kafka_test

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	stela "github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/testkit/testtoken"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// acceptTokens lets a node accept the tokens that issue returns.
func acceptTokens(t *testing.T) (change func(*server.Config), issue func(user string, lifetime time.Duration) string) {
	t.Helper()
	issuer := testtoken.New(t, "k")
	name := testtoken.KeysFile(t, issuer)
	change = func(c *server.Config) {
		c.BrokerConfigs = map[string]string{
			meta.KeyOAuthKeysURL: "file://" + name, meta.KeyOAuthAudience: "stela", meta.KeyOAuthIssuer: "test", meta.KeyOAuthClockSkew: "0",
			meta.KeySuperUsers: "User:admin", // Otherwise no token is the administrator.
		}
	}
	return change, issuer.Token
}

func TestOAuthClients(t *testing.T) {
	ctx := produceTimeout(t)
	change, issue := acceptTokens(t)
	n := newSecuredNode(t, change)
	var asked atomic.Int32
	encrypted := n.admin.Clone()
	encrypted.GetClientCertificate = nil
	options, err := stela.Config{Brokers: []string{n.address}, Security: stela.Security{TLS: encrypted, Token: func(context.Context) (string, error) {
		asked.Add(1)
		return issue("admin", time.Minute), nil
	}}}.KafkaOptions()
	if err != nil {
		t.Fatal(err)
	}
	admin := client(t, n.address, append(options, kgo.DefaultProduceTopic("orders"), kgo.AllowAutoTopicCreation())...)
	if err := admin.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr(); err != nil || asked.Load() == 0 {
		t.Errorf("with a token: %v", err)
	}
	wrong := n.client(oauth.Auth{Token: issue("admin", -time.Minute)}.AsMechanism())
	if err := wrong.Ping(ctx); err == nil {
		t.Error("an expired token was accepted")
	}
	if err := client(t, node(t, func(c *server.Config) { c.Auth = server.AuthOptional }), kgo.SASL(oauth.Auth{Token: "x"}.AsMechanism())).Ping(ctx); !errors.Is(err, kerr.UnsupportedSaslMechanism) {
		t.Errorf("where tokens are not configured: %v", err)
	}
}

// TestRefusedToken: the client is told why, answers, and then the authentication has failed (RFC 7628, section 3.2.3).
func TestRefusedToken(t *testing.T) {
	change, issue := acceptTokens(t)
	c := rawClient{t, dialNode(t, node(t, change, func(c *server.Config) { c.Auth = server.AuthRequired }))}
	if out := c.login(issue("alice", 30*time.Second)); out.ErrorCode != 0 || out.SessionLifetimeMillis <= 0 || out.SessionLifetimeMillis > 30_000 {
		t.Errorf("a token for 30 seconds: %+v", out)
	}
	if out := c.login(issue("alice", -time.Hour)); out.ErrorCode != 0 || string(out.SASLAuthBytes) != `{"status":"invalid_token"}` {
		t.Errorf("an expired token: %+v", out)
	}
	in := kmsg.NewPtrSASLAuthenticateRequest()
	in.SetVersion(2)
	in.SASLAuthBytes = []byte{1}
	if out := roundTrip(t, c.Conn, in).(*kmsg.SASLAuthenticateResponse); out.ErrorCode != kerr.SaslAuthenticationFailed.Code {
		t.Errorf("the client's answer: %+v", out)
	}
	if n, err := c.Read(make([]byte, 1)); err == nil {
		t.Errorf("the connection is open: %d bytes", n)
	}
}

// Most clients disconnect when their token is rejected, without the message that RFC 7628 asks for.
func TestFailedTokenLoginsAreAudited(t *testing.T) {
	accept, issue := acceptTokens(t)
	for name, test := range map[string]struct {
		keys     string // replaces the URL of the keys
		lifetime time.Duration
		code     int16
		message  string
	}{
		"expired token": {lifetime: -time.Hour},
		"missing keys": {
			keys: "file://" + filepath.Join(t.TempDir(), "missing.json"), lifetime: time.Hour,
			code: kerr.BrokerNotAvailable.Code, message: "identity provider",
		},
	} {
		runRevocationTest(t, name, func(r *revocationTest) {
			out := rawClient{r, r.dial()}.login(issue("mallory", test.lifetime))
			if message := *cmp.Or(out.ErrorMessage, new("")); out.ErrorCode != test.code || !strings.Contains(message, test.message) {
				r.Errorf("error %d: %s", out.ErrorCode, message)
			}
			time.Sleep(time.Second)
			in := longFetch(time.Second).(*kmsg.FetchRequest)
			in.Topics[0].Topic, in.Topics[0].Partitions[0].Partition = access.AuditTopic, 1
			records := string(roundTrip(r, r.admin, in).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches)
			if strings.Count(records, `"resourceName":"mallory"`) != 1 {
				r.Errorf("the audit log has %q", records)
			}
		}, accept, func(c *server.Config) {
			c.BrokerConfigs[meta.KeyOAuthKeysURL] = cmp.Or(test.keys, c.BrokerConfigs[meta.KeyOAuthKeysURL])
		})
	}
}
