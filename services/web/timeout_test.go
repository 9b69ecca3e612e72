package web_test

import (
	"bufio"
	"context"
	"errors"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/stela-db/stela/services/web"
)

// watched records the write deadlines that the server sets.
type watched struct {
	net.Listener
	deadlines chan time.Time
}

func (w *watched) Accept() (net.Conn, error) {
	conn, err := w.Listener.Accept()
	return &watchedConn{Conn: conn, deadlines: w.deadlines}, err
}

type watchedConn struct {
	net.Conn
	deadlines chan time.Time
}

func (c *watchedConn) SetWriteDeadline(at time.Time) error {
	select {
	case c.deadlines <- at:
	default:
	}
	return c.Conn.SetWriteDeadline(at)
}

// A client that does not read its response holds a connection for 30 s at most.
func TestResponsesHaveDeadline(t *testing.T) {
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	listener := &watched{Listener: raw, deadlines: make(chan time.Time, 1)}
	s := web.NewServer("test", nil)
	s.Handle(http.MethodGet, "/", func(r *web.Request) error { return r.JSON(http.StatusOK, "x") })
	served := make(chan error, 1)
	go func() { served <- s.Serve(listener) }()
	start := time.Now()
	c := web.NewClient(raw.Addr().String(), nil)
	if _, err := c.Do(t.Context(), web.Call{Path: "/"}); err != nil {
		t.Fatal(err)
	}
	c.Close()
	select {
	case at := <-listener.deadlines:
		if left := at.Sub(start); left < 30*time.Second || left > time.Minute {
			t.Errorf("a response may take %s", left)
		}
	default:
		t.Error("a response may take forever")
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := errors.Join(s.Close(ctx), <-served); err != nil {
		t.Error(err)
	}
}

// hasty lets every read time out at once.
type hasty struct{ net.Listener }

func (h hasty) Accept() (net.Conn, error) {
	conn, err := h.Listener.Accept()
	return hastyConn{conn}, err
}

type hastyConn struct{ net.Conn }

func (c hastyConn) SetReadDeadline(time.Time) error { return c.Conn.SetReadDeadline(time.Now()) }

// A client's pool takes status 408 for the end of an idle connection, but any other for a response.
func TestUnusedConnectionTimesOut(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := web.NewServer("test", nil)
	go s.Serve(hasty{listener})
	defer s.Close(t.Context())
	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if line, err := bufio.NewReader(conn).ReadString('\n'); line != "HTTP/1.1 408 Request Timeout\r\n" {
		t.Errorf("got %q: %v", line, err)
	}
}
