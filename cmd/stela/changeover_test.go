package main

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/tests/testcluster"
)

// A changingDialer connects without TLS until it has a configuration for it.
type changingDialer struct{ config atomic.Pointer[tls.Config] }

func (d *changingDialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := &net.Dialer{Timeout: time.Second}
	if config := d.config.Load(); config != nil {
		return (&tls.Dialer{NetDialer: dialer, Config: config}).DialContext(ctx, network, address)
	}
	return dialer.DialContext(ctx, network, address)
}

// TestFromOpenToSecured secures a cluster under load as docs/security.md describes, in two rolling restarts. A producer runs through all
// of it and changes over in between, and a consumer with a password relieves one without. Then all certificates are renewed.
func TestFromOpenToSecured(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3)
	c.StartAll()
	c.createTopic(loadTopic, loadPartitions, nil)
	dialer := &changingDialer{}
	l := startLoad(c, kgo.Dialer(dialer.dial))
	g := &groupReaders{seen: map[int64]int{}, committed: map[int32]int64{}}
	openConsumer := g.start(c)
	l.await(t, 100)

	folder := t.TempDir()
	local := []string{"127.0.0.1"}
	if _, err := certs.Create(folder, certs.Set{Nodes: map[int32][]string{1: local, 2: local, 3: local}, Clients: []string{"admin"}}); err != nil {
		t.Fatal(err)
	}
	without := c.Flags
	c.Flags = append([]string{"--certs", folder, "--tls", "optional", "--auth", "optional"}, without...)
	c.restartInTurn(l)

	admin := append(c.loginAs(folder), "-b", c.Kafka(1))
	mustStela(t, "secret\n", append([]string{"user", "set", "alice"}, admin...)...)
	mustStela(t, "", append([]string{"acl", "allow", "alice", "read", "--topic", loadTopic, "--group", groupOfReaders}, admin...)...)
	dialer.config.Store(c.Security.TLS)
	l.await(t, 100)
	asAlice, err := client.Config{
		Brokers: c.Brokers(), Security: client.Security{TLS: withoutCertificate(c.Security.TLS), User: "alice", Password: "secret"},
	}.KafkaOptions()
	if err != nil {
		t.Fatal(err)
	}
	securedConsumer := g.start(c, asAlice...)
	openConsumer()

	c.Flags = append([]string{"--certs", folder, "--auth", "required"}, without...)
	c.restartInTurn(l)
	checkCommandFails(t, []string{"topic", "list", "-b", c.Kafka(2)}, "requires TLS")

	before := c.shownCertificates()
	mustStela(t, "", "cert", "--certs", folder)
	testcluster.Eventually(t, "renewed certificates", func(context.Context) error {
		for i, serial := range c.shownCertificates() {
			if serial == before[i] {
				return errors.New("a node shows the old one")
			}
		}
		return nil
	})
	l.await(t, 100)
	l.stop(t, c)
	g.awaitAll(t, l)
	securedConsumer()
}

// withoutCertificate returns a client's configuration that shows no certificate.
func withoutCertificate(config *tls.Config) *tls.Config {
	config = config.Clone()
	config.GetClientCertificate = nil
	return config
}

// shownCertificates returns the serial numbers of the certificates that the nodes show to new connections.
func (c *testCluster) shownCertificates() []string {
	c.t.Helper()
	var all []string
	for _, address := range c.Brokers() {
		conn, err := (&tls.Dialer{Config: c.Security.TLS}).DialContext(c.t.Context(), "tcp", address)
		if err != nil {
			c.t.Fatal(err)
		}
		if secure, ok := conn.(*tls.Conn); ok {
			all = append(all, secure.ConnectionState().PeerCertificates[0].SerialNumber.String())
		}
		_ = conn.Close()
	}
	return all
}
