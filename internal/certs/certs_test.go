package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// create makes the certificates of nodes that are reached at the hosts a, b and c, and one of a client.
func create(t *testing.T, cluster string) (folder string) {
	t.Helper()
	folder = t.TempDir()
	if _, err := Create(folder, Set{Cluster: cluster, Nodes: map[int32][]string{1: {"a"}, 2: {"b"}, 3: {"c"}}, Clients: []string{"admin"}}); err != nil {
		t.Fatal(err)
	}
	return folder
}

func openNode(t *testing.T, folder string, node int32) *Certificates {
	t.Helper()
	c, err := OpenNode(folder, node, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestCreateAgainKeepsTheCA(t *testing.T) {
	folder := create(t, "shop")
	ca, err := os.ReadFile(filepath.Join(folder, caFile))
	if err != nil {
		t.Fatal(err)
	}
	before := openNode(t, folder, 1).Own()
	created, err := Create(folder, Set{Cluster: "shop", Nodes: map[int32][]string{1: {"a", "10.0.0.1"}}, Clients: []string{"alice", "bob"}})
	if err != nil {
		t.Fatal(err)
	}
	if len(created) != 3 {
		t.Errorf("created %+v", created)
	}
	after := openNode(t, folder, 1).Own()
	if again, _ := os.ReadFile(filepath.Join(folder, caFile)); string(again) != string(ca) {
		t.Error("the CA was replaced")
	}
	if after.Equal(before) || len(after.IPAddresses) != 1 || after.IPAddresses[0].String() != "10.0.0.1" {
		t.Errorf("the certificate has the addresses %v", after.IPAddresses)
	}
	for _, name := range []string{caKeyFile, "node-1.pem", "client-alice.pem"} {
		info, err := os.Stat(filepath.Join(folder, name))
		if err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s, which holds a key, has mode %v, %v", name, info.Mode(), err)
		}
	}
}

func TestCreateRefusesWhatWouldNotWork(t *testing.T) {
	withoutKey := create(t, "")
	if err := os.Remove(filepath.Join(withoutKey, caKeyFile)); err != nil {
		t.Fatal(err)
	}
	for want, attempt := range map[string]struct {
		folder string
		set    Set
	}{
		"cluster name": {t.TempDir(), Set{Cluster: "My Cluster"}},
		"client name":  {t.TempDir(), Set{Clients: []string{"../x"}}},
		"no key":       {withoutKey, Set{Clients: []string{"x"}}},
	} {
		if _, err := Create(attempt.folder, attempt.set); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
}

func TestNodeOf(t *testing.T) {
	folder := create(t, "shop")
	if got, err := NodeOf(openNode(t, folder, 2).Own()); err != nil || got != (NodeIdentity{"shop", 2}) {
		t.Errorf("node 2's certificate is that of %v, %v", got, err)
	}
	client, err := OpenClient(folder)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := NodeOf(client.Own()); err == nil {
		t.Errorf("a client's certificate is that of %v", got)
	}
}

// greeting is what nodes send first.
const greeting = "STELARPC"

// connect makes a connection to node 2, sends a greeting there and back, and returns the errors of both sides. claims is the node
// that the client says it is. Like nodes before TLS, the server closes the connection when the greeting is another.
func connect(t *testing.T, client, server network.Network, claims int32) error {
	t.Helper()
	listener, err := server.Listen("b:1")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { // ends when the listener is closed
		var err error
		for conn, failed := listener.Accept(); failed == nil; conn, failed = listener.Accept() {
			err = respond(conn, server.VerifyPeer, claims)
		}
		served <- err
	}()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	conn, err := client.Dial(ctx, "b:1")
	if err == nil {
		if client.VerifyPeer != nil {
			err = client.VerifyPeer(conn, 2)
		}
		if err == nil {
			_, err = conn.Write([]byte(greeting))
		}
		if err == nil {
			_, err = io.ReadFull(conn, make([]byte, len(greeting)))
		}
		_ = conn.Close()
	}
	synctest.Wait()
	_ = listener.Close()
	return errors.Join(err, <-served)
}

func respond(conn net.Conn, verify func(net.Conn, int32) error, claims int32) error {
	defer func() { _ = conn.Close() }()
	word := make([]byte, len(greeting))
	if _, err := io.ReadFull(conn, word); err != nil {
		return err
	}
	if string(word) != greeting {
		return nil
	}
	if verify != nil {
		if err := verify(conn, claims); err != nil {
			return err
		}
	}
	_, err := conn.Write(word)
	return err
}

func TestBetweenNodes(t *testing.T) {
	type peer struct {
		node     int32
		cluster  string // whose certificate it has; empty: none
		optional bool
	}
	required := peer{2, "shop", false}
	tests := map[string]struct {
		client, server peer
		claims         int32  // the node that the client says it is
		want           string // part of the error
	}{
		"both required":                   {peer{1, "shop", false}, required, 1, ""},
		"optional to required":            {peer{1, "shop", true}, required, 1, ""},
		"plaintext to optional":           {peer{1, "", false}, peer{2, "shop", true}, 1, ""},
		"plaintext to required":           {peer{1, "", false}, required, 1, "handshake"},
		"optional to plaintext":           {peer{1, "shop", true}, peer{2, "", false}, 1, ""},
		"with another node's certificate": {peer{1, "shop", false}, required, 3, "not of spiffe://shop/node/3"},
		"of another cluster":              {peer{1, "other", false}, required, 1, "unknown authority"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { // certificates are made inside: time begins in the year 2000
				pipes := network.NewPipes()
				folders := map[string]string{"shop": create(t, "shop"), "other": create(t, "other")}
				join := func(p peer, host string) network.Network {
					if p.cluster == "" {
						return pipes.Host(host)
					}
					return openNode(t, folders[p.cluster], p.node).Between(pipes.Host(host), p.node, p.optional, slog.New(slog.DiscardHandler))
				}
				err := connect(t, join(test.client, "a"), join(test.server, "b"), test.claims)
				if test.want == "" && err != nil || test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want)) {
					t.Errorf("error %v, wanted %q", err, test.want)
				}
			})
		})
	}
}

// A client's certificate comes from the same CA and does not make it a node.
func TestClientIsNoNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		folder := create(t, "shop")
		client, err := OpenClient(folder)
		if err != nil {
			t.Fatal(err)
		}
		pipes := network.NewPipes()
		node := openNode(t, folder, 2).Between(pipes.Host("b"), 2, false, slog.New(slog.DiscardHandler))
		dials := network.Network{Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return network.DialTLS(ctx, address, pipes.Host("a").Dial, client.Client())
		}}
		if err := connect(t, dials, node, 1); err == nil || !strings.Contains(err.Error(), "is not a node's") {
			t.Errorf("a client connects as node 1: %v", err)
		}
	})
}

func TestRenewedCertificatesAreRead(t *testing.T) {
	folder := create(t, "shop")
	c := openNode(t, folder, 1)
	first := c.Own()
	if _, err := Create(folder, Set{Cluster: "shop", Nodes: map[int32][]string{1: {"renewed"}}}); err != nil {
		t.Fatal(err)
	}
	soon := func(want func(*x509.Certificate) bool) {
		t.Helper()
		c.mu.Lock()
		c.checked = time.Time{} // the interval has passed
		c.mu.Unlock()
		if own := c.Own(); !want(own) {
			t.Errorf("the certificate is for %v", own.DNSNames)
		}
	}
	soon(func(own *x509.Certificate) bool { return !own.Equal(first) && own.DNSNames[0] == "renewed" })
	if err := os.WriteFile(filepath.Join(folder, nodeFile(1)), []byte("no certificate"), 0o600); err != nil {
		t.Fatal(err)
	}
	soon(func(own *x509.Certificate) bool { return own.DNSNames[0] == "renewed" })
	got, err := c.Server(tls.NoClientCert).GetConfigForClient(nil)
	if err != nil || got.Certificates[0].Leaf.DNSNames[0] != "renewed" {
		t.Errorf("a listener shows %v, %v", got.Certificates, err)
	}
}
