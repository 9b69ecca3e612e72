package httpserver

import (
	"bytes"
	"errors"
	"net"
	"net/http"
	"testing"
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
