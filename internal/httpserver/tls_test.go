package httpserver

import (
	"crypto/tls"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/certs"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// TestSilentTLSClientsAboveTheLimit: a client above the limit that never takes part in the handshake does not keep the server from
// accepting others.
func TestSilentTLSClientsAboveTheLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		folder := t.TempDir()
		if _, err := certs.Create(folder, certs.Set{Nodes: map[int32][]string{1: {"server"}}, Clients: []string{"c"}}); err != nil {
			t.Fatal(err)
		}
		own, err := certs.OpenNode(folder, 1, config().Logger)
		if err != nil {
			t.Fatal(err)
		}
		pipes := network.NewPipes()
		listener, err := pipes.Host("server").Listen("server:80")
		if err != nil {
			t.Fatal(err)
		}
		limited := config()
		limited.MaxConnections = 2
		s := New(limited)
		s.Handle(Route{Method: "GET", Path: "/", Handler: text("served")})
		s.Listen(network.ListenTLS(listener, own.Server(tls.NoClientCert), false))
		served := make(chan error, 1)
		go func() { served <- s.Serve() }()
		for range 3 {
			conn := dial(t, pipes)
			defer conn.Close()
		}
		time.Sleep(limited.ReadTimeout + time.Second) // the first two are given up
		client, err := certs.OpenClient(folder)
		if err != nil {
			t.Fatal(err)
		}
		conn, err := network.DialTLS(t.Context(), "server:80", pipes.Host("client").Dial, client.Client())
		if err != nil {
			t.Fatalf("nobody is served any more: %v", err)
		}
		_ = conn.Close()
		if _, err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
}
