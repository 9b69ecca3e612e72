package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

func TestFailFast(t *testing.T) {
	const hangs, wait, timeout = 0, time.Second, time.Minute
	for name, c := range map[string]struct {
		read, firstAppend, laterAppends int // the statuses
		sent, stored, notStored         bool
	}{
		"the node waits for a leader":   {read: hangs, notStored: true},
		"the node has no leader":        {read: 503, notStored: true},
		"each append is rejected":       {read: 404, firstAppend: 503, laterAppends: 429, sent: true, notStored: true},
		"a rejection follows a timeout": {read: 404, firstAppend: 504, laterAppends: 503, sent: true},
		"a rejection follows a silence": {read: 404, firstAppend: hangs, laterAppends: 503, sent: true},
		"a retry settles the outcome":   {read: 200, firstAppend: hangs, laterAppends: 200, sent: true, stored: true},
		"the writer may not read":       {read: 403, firstAppend: 201, sent: true, stored: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var appends atomic.Int64
				node := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					status := c.read
					if r.Method == http.MethodPost {
						if status = c.laterAppends; appends.Add(1) == 1 {
							status = c.firstAppend
						}
					}
					if status == hangs {
						<-t.Context().Done()
						return
					}
					w.WriteHeader(status)
					fmt.Fprint(w, `{"type":"urn:stela:problem:any"}`)
				})}
				pipes := network.NewPipes()
				listener, err := pipes.Host("node").Listen("node:80")
				if err != nil {
					t.Fatal(err)
				}
				go node.Serve(listener)
				defer node.Close()
				log, err := client.New(client.Config{HTTP: []string{"node:80"}, Dial: func(ctx context.Context, _, address string) (net.Conn, error) {
					return pipes.Host("client").Dial(ctx, address)
				}})
				if err != nil {
					t.Fatal(err)
				}
				defer log.Close()
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				start := time.Now()
				_, err = log.Stream("t", "k").FailFast(wait).Append(ctx, client.ExpectNone, client.Event{ID: "1", Type: "t", Source: "s"})
				if (err == nil) != c.stored || errors.Is(err, client.ErrNotStored) != c.notStored || (appends.Load() > 0) != c.sent {
					t.Errorf("%d appends were sent, error %v", appends.Load(), err)
				}
				if waited := time.Since(start); c.notStored && waited != wait {
					t.Errorf("gave up after %v of virtual time", waited)
				}
			})
		})
	}
}
