package client_test

import (
	"context"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// A node that is cut off from its peers accepts a request and then waits for a leader for longer
// than most callers do.
func TestNodeThatDoesNotRespondIsLeft(t *testing.T) {
	// The first call moves on within its deadline. With a very short one, the next call does.
	for timeout, calls := range map[time.Duration]int{5 * time.Second: 1, 500 * time.Millisecond: 2} {
		bubble.Test(t, func(t *testing.T) {
			pipes := network.NewPipes()
			config := client.Config{Dial: func(ctx context.Context, _, address string) (net.Conn, error) {
				return pipes.Host("client").Dial(ctx, address)
			}}
			for _, host := range []string{"isolated", "second", "third"} {
				config.HTTP = append(config.HTTP, host+":9644")
				listener, err := pipes.Host(host).Listen(host + ":9644")
				if err != nil {
					t.Fatal(err)
				}
				server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if host == "isolated" {
						<-t.Context().Done()
					}
					httpResponse(http.StatusCreated, appended)(w, r)
				})}
				go server.Serve(listener)
				defer server.Close()
			}
			c, err := client.New(config)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			for range calls {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				_, err = c.Stream("t", "k").Append(ctx, client.ExpectNone, one)
				cancel()
			}
			if err != nil {
				t.Errorf("call %d with a timeout of %v: %v", calls, timeout, err)
			}
		})
	}
}
