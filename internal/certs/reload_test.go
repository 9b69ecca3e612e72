package certs

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

func readAll(t *testing.T, folder, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(folder, name))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// replace writes a file with a new modification time, however coarse the file system's clock is.
func replace(t *testing.T, folder, name string, parts ...[]byte) {
	t.Helper()
	time.Sleep(time.Millisecond)
	name = filepath.Join(folder, name)
	if err := writeFile(name, bytes.Join(parts, nil), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chtimes(name, time.Now(), time.Now()); err != nil {
		t.Fatal(err)
	}
}

// variant returns node 1's certificate with a change, signed by the folder's CA, and its key.
func variant(t *testing.T, folder string, change func(*x509.Certificate)) []byte {
	t.Helper()
	ca, _, err := openCA(folder, "shop")
	if err != nil {
		t.Fatal(err)
	}
	template, err := NodeCertificate(folder, 1)
	if err != nil {
		t.Fatal(err)
	}
	key, err := newKey()
	if err != nil {
		t.Fatal(err)
	}
	change(template)
	signed, err := x509.CreateCertificate(rand.Reader, template, ca.certificate, key.Public(), ca.key)
	if err != nil {
		t.Fatal(err)
	}
	encoded, err := encodeKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return append(encodeCertificate(signed), encoded...)
}

// openClusterNode opens the certificates of node 1 as a member of a cluster that is reached at a.
func openClusterNode(t *testing.T, folder string) (*Certificates, *bytes.Buffer) {
	t.Helper()
	logged := &bytes.Buffer{}
	logger := slog.New(slog.NewTextHandler(logged, &slog.HandlerOptions{Level: slog.LevelWarn}))
	c, err := OpenNode(folder, 1, logger)
	if err != nil {
		t.Fatal(err)
	}
	c.Between(network.Network{}, 1, false, logger)
	c.KeepHosts("a")
	return c, logged
}

func TestUnusableCertificateIsNotLoaded(t *testing.T) {
	changed := func(change func(*x509.Certificate)) func(*testing.T, string) []byte {
		return func(t *testing.T, folder string) []byte { return variant(t, folder, change) }
	}
	for cause, replacement := range map[string]func(*testing.T, string) []byte{
		"expired":              changed(func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) }),
		"not valid before":     changed(func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour) }),
		"usage for servers":    changed(func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} }),
		"usage for clients":    changed(func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} }),
		"not valid for a":      changed(func(c *x509.Certificate) { c.DNSNames = []string{"other"} }),
		"is not a node's":      changed(func(c *x509.Certificate) { c.URIs = nil }),
		"spiffe://shop/node/2": func(t *testing.T, folder string) []byte { return readAll(t, folder, nodeFile(2)) },
		"unknown authority":    func(t *testing.T, _ string) []byte { return readAll(t, create(t, "shop"), nodeFile(1)) },
	} {
		t.Run(cause, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				folder := create(t, "shop")
				c, logged := openClusterNode(t, folder)
				working := c.Own()
				replace(t, folder, nodeFile(1), replacement(t, folder))
				for range 3 {
					time.Sleep(checkInterval)
					if !c.Own().Equal(working) {
						t.Fatal("the working certificate was replaced")
					}
				}
				if text := logged.String(); strings.Count(text, "level=WARN") != 1 || !strings.Contains(text, cause) {
					t.Errorf("want one warning with the cause, got: %s", text)
				}
			})
		})
	}
}

func TestCertificateIsLoadedOnceItIsUsable(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		folder, next := create(t, "shop"), create(t, "shop")
		c, _ := openClusterNode(t, folder)
		expect := func(what string, want bool) {
			t.Helper()
			before := c.current.certificate
			time.Sleep(checkInterval)
			if loaded := !c.Own().Equal(before.Leaf); loaded != want {
				t.Errorf("%s: loaded is %t", what, loaded)
			}
		}
		replace(t, folder, nodeFile(1), variant(t, folder, func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour) }))
		expect("before its validity", false)
		time.Sleep(time.Hour)
		expect("within its validity", true)
		replace(t, folder, nodeFile(1), readAll(t, next, nodeFile(1)))
		expect("before its CA", false)
		replace(t, folder, caFile, readAll(t, folder, caFile), readAll(t, next, caFile))
		expect("with its CA", true)
	})
}

// A link is a connection to node 2 whose both ends read until it is closed.
type link struct{ open atomic.Int32 }

func newLink(t *testing.T, client, server network.Network) *link {
	t.Helper()
	listener, err := server.Listen("b:1")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	l := &link{}
	hold := func(conn net.Conn) {
		l.open.Add(1)
		_, _ = io.Copy(io.Discard, conn)
		_ = conn.Close()
		l.open.Add(-1)
	}
	go func() {
		if conn, err := listener.Accept(); err == nil {
			hold(conn)
		}
	}()
	conn, err := client.Dial(t.Context(), "b:1")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	go hold(conn)
	synctest.Wait()
	return l
}

func TestRemovedCAEndsConnections(t *testing.T) {
	for _, test := range []struct {
		name             string
		fromClient       bool // rather than from node 1
		atDialer         bool // the CA is removed at the dialing end
		withBrokenOwnPEM bool
	}{
		{name: "from a client", fromClient: true},
		{name: "from another node"},
		{name: "to another node", atDialer: true},
		{name: "while the own certificate is broken", withBrokenOwnPEM: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				dialing, accepting := create(t, "shop"), create(t, "shop")
				dialingCA, acceptingCA := readAll(t, dialing, caFile), readAll(t, accepting, caFile)
				replace(t, dialing, caFile, dialingCA, acceptingCA)
				replace(t, accepting, caFile, dialingCA, acceptingCA)
				pipes, logger, own := network.NewPipes(), slog.New(slog.DiscardHandler), openNode(t, accepting, 2)
				client := openNode(t, dialing, 1).Between(pipes.Host("a"), 1, false, logger)
				server := own.Between(pipes.Host("b"), 2, false, logger)
				if test.fromClient {
					admin, err := OpenClient(dialing)
					if err != nil {
						t.Fatal(err)
					}
					client.Dial = func(ctx context.Context, address string) (net.Conn, error) {
						return network.DialTLS(ctx, address, pipes.Host("a").Dial, admin.Client())
					}
					server.Listen = func(address string) (net.Listener, error) {
						listener, err := pipes.Host("b").Listen(address)
						return network.ListenTLS(listener, own.Server(tls.VerifyClientCertIfGiven), false), err
					}
				}
				l := newLink(t, client, server)
				folder, kept, removed := accepting, acceptingCA, dialingCA
				if test.atDialer {
					folder, kept, removed = dialing, dialingCA, acceptingCA
				}
				expect := func(what string, want int32) {
					t.Helper()
					time.Sleep(2 * time.Second)
					synctest.Wait()
					if got := l.open.Load(); got != want {
						t.Errorf("%s: %d ends are open, want %d", what, got, want)
					}
				}
				replace(t, folder, caFile, kept, removed, readAll(t, create(t, "other"), caFile))
				expect("after another CA was added", 2)
				replace(t, folder, caFile, kept, removed[:100])
				expect("while the file is half written", 2)
				if test.withBrokenOwnPEM {
					replace(t, folder, nodeFile(2), []byte("no certificate"))
				}
				replace(t, folder, caFile, kept)
				expect("after the CA was removed", 0)
			})
		})
	}
}

func TestReloadDoesNotWaitForTheNextCheck(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		folder := create(t, "shop")
		c, _ := openClusterNode(t, folder)
		before := c.Own()
		replace(t, folder, nodeFile(1), variant(t, folder, func(*x509.Certificate) {}))
		if c.Reload(); c.Own().Equal(before) {
			t.Error("the old certificate is still in use")
		}
	})
}
