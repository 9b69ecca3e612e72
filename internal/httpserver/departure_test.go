package httpserver

import (
	"io"
	"testing"
	"time"

	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// The second request arrives while the first one is watched, and the client leaves during the third.
func TestWatchClient(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, left := New(config()), make(chan bool, 3)
		s.Handle(Route{Method: "GET", Path: "/wait", Handler: func(r *Request) error {
			stop := r.WatchClient()
			time.Sleep(2 * time.Second)
			left <- stop()
			return nil
		}})
		serve(t, s, func(t *testing.T, pipes *network.Pipes) {
			conn, err := pipes.Host("client").Dial(t.Context(), "server:80")
			if err != nil {
				t.Fatal(err)
			}
			for _, pause := range []time.Duration{time.Second, 5 * time.Second, 1500 * time.Millisecond} {
				io.WriteString(conn, "GET /wait HTTP/1.1\r\nHost: server\r\n\r\n")
				time.Sleep(pause)
			}
			conn.Close()
			if time.Sleep(time.Second); len(left) != 3 || <-left || <-left || !<-left {
				t.Error("want three requests, of which only the last has lost its client")
			}
		})
	})
}
