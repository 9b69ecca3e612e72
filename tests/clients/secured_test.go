package clients

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stela-db/stela/tests/testcluster"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A securedCluster requires TLS and a login. alice may use the topics and groups whose names begin with "secured-".
type securedCluster struct {
	*testcluster.Cluster
	certificates string // their folder
	password     string // alice's
	token        string // of alice, from the OpenID provider
	admin        *kadm.Client
}

// The ways to log in.
const (
	byPlain       = "PLAIN"
	bySCRAM       = "SCRAM-SHA-512"
	byCertificate = "certificate"
	byToken       = "OAUTHBEARER"
)

// forbidden is a topic that alice may not use.
const forbidden = "forbidden"

// TestSecured has each client log in to a secured cluster in every way. Each time it writes a record with the name of the login to a
// topic, reads it in a group, and fails to write to a topic that is forbidden.
func TestSecured(t *testing.T) {
	ownCluster(t)
	c := startSecuredCluster(t)
	t.Run("clients", func(t *testing.T) {
		t.Run("kafka's tools", func(t *testing.T) {
			t.Parallel()
			useKafkaTools(t, c)
		})
		for name, use := range map[string]func(t *testing.T, c *securedCluster, topic string){
			"franz-go": useFranz, "sarama": useSarama, "kafkajs": useKafkajs, "librdkafka": useLibrdkafka, "kafka-python": useKafkaPython, "java": useJava,
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				covers(t, name, "TLS, with each login that the client has, and ACLs")
				topic := "secured-" + name
				if _, err := c.admin.CreateTopic(t.Context(), 1, -1, nil, topic); err != nil {
					t.Fatal(err)
				}
				use(t, c, topic)
				ends, err := c.admin.ListEndOffsets(t.Context(), topic)
				if end, _ := ends.Lookup(topic, 0); err != nil || end.Offset != 4 {
					t.Errorf("%d records were written, not one with each login: %v", end.Offset, err)
				}
			})
		}
	})
}

func startSecuredCluster(t *testing.T) *securedCluster {
	t.Helper()
	dir := t.TempDir()
	c := &securedCluster{certificates: filepath.Join(dir, "certs"), password: "alice's secret"}
	args := []string{"cert", "--certs", c.certificates, "--client", "admin", "--client", "alice"}
	for node := range nodes {
		args = append(args, "--node", fmt.Sprintf("%d=127.0.0.1", node+1))
	}
	command(t, nil, "", binary, args...)
	keys := filepath.Join(dir, "keys.json")
	c.token = issueToken(t, keys, "alice")
	c.Cluster = testcluster.New(t, nodes, patient...)
	c.Flags = append(c.Flags, "--certs", c.certificates, "--auth", "required",
		"-c", "sasl.oauthbearer.jwks.endpoint.url=file://"+keys,
		"-c", "sasl.oauthbearer.expected.issuer=test", "-c", "sasl.oauthbearer.expected.audience=stela")
	c.Security.TLS = c.tls(t, "admin")
	c.StartAll()
	c.admin = kadm.NewClient(c.franz(t, kgo.DialTLSConfig(c.tls(t, "admin")), kgo.RetryTimeout(readyTimeout)))
	ctx, cancel := context.WithTimeout(t.Context(), readyTimeout)
	defer cancel()
	eventually(ctx, t, "the secured cluster is ready", func() (bool, error) {
		found, err := c.admin.ListBrokers(ctx)
		if len(found) < nodes || err != nil {
			return false, err
		}
		_, err = c.admin.CreateTopic(ctx, 1, -1, nil, forbidden)
		return err == nil, err
	})
	if t.Failed() {
		t.FailNow()
	}
	altered, err := c.admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: c.password}})
	if err = errors.Join(err, altered.Error()); err != nil {
		t.Fatal(err)
	}
	for _, acls := range []*kadm.ACLBuilder{
		kadm.NewACLs().Topics("secured-").Operations(kadm.OpRead, kadm.OpWrite),
		kadm.NewACLs().Groups("secured-").Operations(kadm.OpRead),
	} {
		created, err := c.admin.CreateACLs(ctx, acls.ResourcePatternType(kadm.ACLPatternPrefixed).Allow("User:alice").AllowHosts())
		for _, acl := range created {
			err = errors.Join(err, acl.Err)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// issueToken returns a token for a user, and writes the key with which it can be checked.
func issueToken(t *testing.T, keys, user string) string {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	encode := func(value any) string {
		text, err := json.Marshal(value)
		if err != nil {
			t.Fatal(err)
		}
		return base64.RawURLEncoding.EncodeToString(text)
	}
	set := fmt.Sprintf(`{"keys": [{"kty": "OKP", "crv": "Ed25519", "alg": "EdDSA", "kid": "test", "x": %q}]}`, base64.RawURLEncoding.EncodeToString(public))
	if err := os.WriteFile(keys, []byte(set), 0o600); err != nil {
		t.Fatal(err)
	}
	now := time.Now().Unix()
	signed := encode(map[string]string{"alg": "EdDSA", "kid": "test"}) + "." + encode(map[string]any{"sub": user, "iss": "test", "aud": "stela", "iat": now, "exp": now + 3600})
	return signed + "." + base64.RawURLEncoding.EncodeToString(ed25519.Sign(private, []byte(signed)))
}

func (c *securedCluster) file(name string) string { return filepath.Join(c.certificates, name) }

// tls returns a client's configuration, with the certificate of a user if one is named.
func (c *securedCluster) tls(t *testing.T, user string) *tls.Config {
	t.Helper()
	ca, err := os.ReadFile(c.file("ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	config.RootCAs.AppendCertsFromPEM(ca)
	if user != "" {
		file := c.file("client-" + user + ".pem")
		certificate, err := tls.LoadX509KeyPair(file, file)
		if err != nil {
			t.Fatal(err)
		}
		config.Certificates = []tls.Certificate{certificate}
	}
	return config
}

// environment is what the programs in the other languages are given.
func (c *securedCluster) environment(topic string) []string {
	return []string{
		"BROKERS=" + bootstrap(c.Cluster), "TOPIC=" + topic, "FORBIDDEN=" + forbidden, "CA=" + c.file("ca.pem"), "CERTIFICATE=" + c.file("client-alice.pem"),
		"PASSWORD=" + c.password, "TOKEN=" + c.token,
	}
}

func useKafkajs(t *testing.T, c *securedCluster, topic string) {
	command(t, c.environment(topic), "", "node", filepath.Join(kafkajs(t), "secured.mjs"))
}

func useLibrdkafka(t *testing.T, c *securedCluster, topic string) {
	command(t, c.environment(topic), "", librdkafka(t), "librdkafka/secured.py")
}

func useKafkaPython(t *testing.T, c *securedCluster, topic string) {
	python := kafkaPython(t, "3.0.13")
	command(t, c.environment(topic), "", python, "kafka-python/secured.py")
}

func useJava(t *testing.T, c *securedCluster, topic string) {
	classes := javaClient(t, "4.4.0", "Secured")
	command(t, c.environment(topic), "", "java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", classes, "Secured")
}

// franz returns a client of the secured cluster.
func (c *securedCluster) franz(t *testing.T, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	return franz(t, append([]kgo.Opt{kgo.SeedBrokers(c.Brokers()...)}, options...)...)
}
