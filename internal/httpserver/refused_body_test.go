package httpserver

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

// TestRefusedBody: a client gets the response to a request whose body the handler did not read, although it is still sending.
func TestRefusedBody(t *testing.T) {
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := config()
	c.DrainLargeBodies, c.MaxBodyBytes = true, 4<<20
	s := New(c)
	s.Handle(Route{Method: http.MethodPost, Path: "/refused", Handler: func(*Request) error { return errors.New("no") }})
	s.Listen(raw)
	served := make(chan error, 1)
	go func() { served <- s.Serve() }()
	client := &http.Client{Transport: &http.Transport{}}
	body := bytes.Repeat([]byte("x"), 6<<20) // also one that is larger than allowed
	for range 30 {
		response, err := client.Post("http://"+raw.Addr().String()+"/refused", "text/plain", bytes.NewReader(body))
		if err != nil {
			t.Error(err)
			continue
		}
		if response.StatusCode != http.StatusInternalServerError {
			t.Errorf("status %d", response.StatusCode)
		}
		_ = response.Body.Close()
	}
	client.CloseIdleConnections()
	if _, err := s.Close(t.Context()); err != nil {
		t.Error(err)
	}
	if err := <-served; err != nil {
		t.Error(err)
	}
}

// TestRefusedHeaders checks that a client gets the response to oversized headers even if it reads only after it has sent everything.
func TestRefusedHeaders(t *testing.T) {
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := config()
	c.ReadTimeout = time.Minute
	s := New(c)
	s.Listen(raw)
	served := make(chan error, 1)
	go func() { served <- s.Serve() }()
	client, err := net.Dial("tcp", raw.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	// The request is larger than the sockets' buffers, so it is sent only if the server reads it.
	if _, err := io.WriteString(client, "GET /"+strings.Repeat("x", 16<<20)+" HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil {
		t.Error(err)
	}
	response, err := http.ReadResponse(bufio.NewReader(client), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusRequestHeaderFieldsTooLarge {
		t.Errorf("status %d", response.StatusCode)
	}
	// The client stays connected, which must not hold up the shutdown.
	if cut, err := s.Close(t.Context()); cut != 0 || err != nil {
		t.Errorf("Close cut %d connections: %v", cut, err)
	}
	if err := <-served; err != nil {
		t.Error(err)
	}
}
