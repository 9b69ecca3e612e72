package httpapi_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"errors"
	"math/big"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/testkit/testtoken"
	"github.com/stela-db/stela/server"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// certificateHeader returns the header with which a service asks about a caller's certificate.
func (n *securedNode) certificateHeader(subject pkix.Name) []string {
	n.t.Helper()
	public, private, _ := ed25519.GenerateKey(rand.Reader)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: subject}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		n.t.Fatal(err)
	}
	return []string{httpserver.ClientCertHeader, httpserver.FormatClientCert(&x509.Certificate{Raw: der})}
}

// administersOverKafka logs in without a certificate, and reports whether the client may list the users.
func (n *securedNode) administersOverKafka(mechanism sasl.Mechanism) bool {
	n.t.Helper()
	config := n.tls.Clone()
	config.GetClientCertificate, config.ServerName = nil, "n1"
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := n.dial(ctx, network, address)
		return tls.Client(conn, config), err
	}
	kafka, err := kgo.NewClient(kgo.SeedBrokers("n1:9092"), kgo.Dialer(dial), kgo.SASL(mechanism))
	if err != nil {
		n.t.Fatal(err)
	}
	defer kafka.Close()
	_, err = kadm.NewClient(kafka).DescribeUserSCRAMs(n.t.Context())
	if err != nil && !errors.Is(err, kerr.ClusterAuthorizationFailed) {
		n.t.Fatal(err)
	}
	return err == nil
}

func TestWhoIsTheAdministrator(t *testing.T) {
	issuer := testtoken.New(t, "k")
	keys := testtoken.KeysFile(t, issuer)
	for _, test := range []struct {
		config, value     string
		namesakes, tokens bool // whether they are the administrator
	}{
		{config: meta.KeyOAuthSubjectClaim, value: "sub"},
		{config: meta.KeyPrincipalMappingRules, value: "RULE:^.*CN=(admin).*$/$1/", namesakes: true},
		{config: meta.KeySuperUsers, value: "User:admin", namesakes: true, tokens: true},
	} {
		withSecuredNode(t, func(n *securedNode) {
			check := func(login string, got, want bool) {
				t.Helper()
				if got != want {
					t.Errorf("with %s, %s is the administrator: %v", test.config, login, got)
				}
			}
			overHTTP := func(as who, header ...string) bool {
				status, _, text := n.request(as, "GET", "/v1/access?resource=cluster&operation=alter", "", header...)
				if status != 200 && status != 403 {
					t.Errorf("status %d: %s", status, text)
				}
				return status == 200
			}
			n.addUser("admin", "secret")
			check("the password over HTTP", overHTTP(who{user: "admin", password: "secret"}), true)
			check("the password over Kafka", n.administersOverKafka(scram.Auth{User: "admin", Pass: "secret"}.AsSha256Mechanism()), true)
			check("CN=admin", overHTTP(who{certificate: true}), true)
			for _, subject := range []pkix.Name{
				{CommonName: "admin", OrganizationalUnit: []string{"Wiki"}},
				{CommonName: "admin", SerialNumber: "7"},
			} {
				check(subject.String(), overHTTP(who{certificate: true}, n.certificateHeader(subject)...), test.namesakes)
			}

			bearer := issuer.Token("admin", time.Hour)
			check("an OpenID token over HTTP", overHTTP(who{}, "Authorization", "Bearer "+bearer), test.tokens)
			check("an OpenID token over Kafka", n.administersOverKafka(oauth.Auth{Zid: "admin", Token: bearer}.AsMechanism()), test.tokens)
			token, err := n.admin.CreateDelegationToken(n.t.Context(), kadm.CreateDelegationToken{})
			if err != nil {
				t.Fatal(err)
			}
			delegated := scram.Auth{User: token.TokenID, Pass: base64.StdEncoding.EncodeToString(token.HMAC), IsToken: true}
			check("a delegation token", n.administersOverKafka(delegated.AsSha256Mechanism()), test.tokens)
		}, func(c *server.Config) {
			c.BrokerConfigs = map[string]string{
				meta.KeyOAuthKeysURL: "file://" + keys, meta.KeyOAuthAudience: "stela", meta.KeyOAuthIssuer: "test", test.config: test.value,
			}
		})
	}
}
