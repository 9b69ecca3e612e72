package httpserver

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// serveRefusals runs a server until stop is called. Its only route refuses every request without reading the body.
func serveRefusals(t *testing.T, c Config, listener net.Listener) (stop func()) {
	t.Helper()
	s := New(c)
	s.Handle(Route{Method: http.MethodPost, Path: "/refused", Handler: func(*Request) error { return errors.New("no") }})
	s.Listen(listener)
	served := make(chan error, 1)
	go func() { served <- s.Serve() }()
	return func() {
		if cut, err := s.Close(t.Context()); cut != 0 || err != nil {
			t.Errorf("Close cut %d connections: %v", cut, err)
		}
		if err := <-served; err != nil {
			t.Error(err)
		}
	}
}

func expectStatus(t *testing.T, responses *bufio.Reader, want int) {
	t.Helper()
	response, err := http.ReadResponse(responses, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != want {
		t.Errorf("status %d, want %d", response.StatusCode, want)
	}
}

// TestRejectionReachesASender checks that a client gets its response even if it reads only after it has sent everything.
func TestRejectionReachesASender(t *testing.T) {
	// This is more than the sockets' buffers hold, so it is sent only if the server reads it.
	large := strings.Repeat("x", 16<<20)
	post := fmt.Sprintf("POST /refused HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", len(large), large)
	for name, test := range map[string]struct {
		request string
		drain   bool
		status  int
	}{
		"long path":    {"GET /" + large + " HTTP/1.1\r\nHost: localhost\r\n\r\n", false, http.StatusRequestHeaderFieldsTooLarge},
		"large body":   {post, false, http.StatusRequestEntityTooLarge},
		"refused body": {post, true, http.StatusInternalServerError},
	} {
		t.Run(name, func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			c := config()
			c.ReadTimeout, c.WriteTimeout, c.DrainLargeBodies = time.Hour, time.Hour, test.drain
			client, err := net.Dial("tcp", listener.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			// The client is still connected when the server stops, which must not hold up the shutdown.
			defer serveRefusals(t, c, listener)()
			if _, err := io.WriteString(client, test.request); err != nil {
				t.Error(err)
			}
			expectStatus(t, bufio.NewReader(client), test.status)
		})
	}
}

// TestEarlyResponseAfterAPause checks the responses that are sent before a handler runs, on a connection that has been idle
// for longer than the timeout of its last write.
func TestEarlyResponseAfterAPause(t *testing.T) {
	const head = "POST /refused HTTP/1.1\r\nHost: localhost\r\n"
	for status, request := range map[int]string{
		http.StatusContinue:       head + "Content-Length: 1\r\nExpect: 100-continue\r\n\r\n",
		http.StatusBadRequest:     head + "Content-Length: many\r\n\r\n",
		http.StatusRequestTimeout: head,
	} {
		t.Run(http.StatusText(status), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				pipes := network.NewPipes()
				listener, err := pipes.Host("server").Listen("server:80")
				if err != nil {
					t.Fatal(err)
				}
				c := config()
				defer serveRefusals(t, c, listener)()
				client, err := pipes.Host("client").Dial(t.Context(), "server:80")
				if err != nil {
					t.Fatal(err)
				}
				defer client.Close()
				responses := bufio.NewReader(client)
				if _, err := io.WriteString(client, head+"Content-Length: 0\r\n\r\n"); err != nil {
					t.Fatal(err)
				}
				expectStatus(t, responses, http.StatusInternalServerError)
				time.Sleep(c.IdleTimeout / 2)
				if _, err := io.WriteString(client, request); err != nil {
					t.Fatal(err)
				}
				expectStatus(t, responses, status)
			})
		})
	}
}
