package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/internal/network"
	"github.com/stela-db/stela/internal/testkit/bubble"
)

// onFakeNodes returns a client of nodes on a simulated network. A nil handler is a node that is down.
func onFakeNodes(t *testing.T, handlers ...http.HandlerFunc) *client.Client {
	pipes := network.NewPipes()
	config := client.Config{Dial: func(ctx context.Context, _, address string) (net.Conn, error) {
		return pipes.Host("client").Dial(ctx, address)
	}}
	for i, handler := range handlers {
		host := fmt.Sprint("n", i)
		config.HTTP = append(config.HTTP, host+":9644")
		if handler != nil {
			server := &http.Server{Handler: handler}
			go server.Serve(must(pipes.Host(host).Listen(host + ":9644")))
			t.Cleanup(func() { server.Close() })
		}
	}
	c := must(client.New(config))
	t.Cleanup(c.Close)
	return c
}

// sending is a node that sends the text for a subscription's Last-Event-ID. It then closes the
// connection, or stays silent if the text ends with "…". Its end moves with every read.
func sending(texts map[string]string) http.HandlerFunc {
	var reads atomic.Int32
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Accept") != "text/event-stream" {
			w.Header().Set("Cursor", fmt.Sprint("end", reads.Add(1)))
			io.WriteString(w, "[]")
			return
		}
		w.Header().Set("Content-Type", "text/event-stream")
		text, silent := strings.CutSuffix(texts[r.Header.Get("Last-Event-ID")], "…")
		io.WriteString(w, text)
		w.(http.Flusher).Flush()
		if silent {
			<-r.Context().Done()
		}
	}
}

func message(id string) string {
	return `data: {"id":"` + id + "\",\r\ndata:" + `"partition":0,"partitionkey":"k"}` + "\n\n"
}

func farewell(status int, kind string) string {
	return fmt.Sprintf("event: problem\ndata: {\"status\":%d,\"type\":\"urn:stela:problem:%s\"}\n\n", status, kind)
}

func TestSubscriptionAfterFailures(t *testing.T) {
	type texts = map[string]string
	first, last := "id: 1\n"+message("a"), message("b")+": idle\n\nid: 2\n"+message("c")+farewell(403, "forbidden")
	second := sending(texts{"1": last})
	old := httpResponse(http.StatusNotFound, `{"type":"urn:stela:problem:no-route"}`)
	for name, test := range map[string]struct {
		nodes      []http.HandlerFunc
		after      client.Cursor
		ids, error string
	}{
		"cut before the id": {nodes: []http.HandlerFunc{sending(texts{"": first + message("b")}), second}, ids: "abc", error: "403"},
		"cut within the id": {nodes: []http.HandlerFunc{sending(texts{"": first + message("b") + "id: 2\n"}), second}, ids: "abc", error: "403"},
		"silent":            {nodes: []http.HandlerFunc{second, sending(texts{"": first + "…"})}, ids: "abc", error: "403"},
		"no leader":         {nodes: []http.HandlerFunc{sending(texts{"": first + farewell(503, "no-leader")}), second}, ids: "abc", error: "403"},
		"expired token":     {nodes: []http.HandlerFunc{sending(texts{"": first + farewell(401, "x"), "1": last})}, ids: "abc", error: "403"},
		"end is fixed once": {nodes: []http.HandlerFunc{sending(nil), sending(texts{"end1": last})}, after: client.CursorEnd, ids: "bc", error: "403"},
		"one new node":      {nodes: []http.HandlerFunc{old, nil, second}, after: "1", ids: "bc", error: "403"},
		"only old nodes":    {nodes: []http.HandlerFunc{old, old}, error: "follow t: n0:9644: " + client.ErrOldNode.Error()},
		"all down":          {nodes: []http.HandlerFunc{nil, nil}, error: "no node has served for 5s"},
		"not an event":      {nodes: []http.HandlerFunc{sending(texts{"": "id: 1\ndata: x\n\n"})}, error: "parse event"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				ids, failure := "", error(nil)
				request := client.TopicSubscription{After: test.after, Timeout: 5 * time.Second}
				for page, err := range onFakeNodes(t, test.nodes...).Subscribe(t.Context(), "t", request) {
					for _, event := range page.Events {
						ids += event.ID
					}
					failure = err
				}
				if ids != test.ids || failure == nil || !strings.Contains(failure.Error(), test.error) {
					t.Errorf("got %q, %v; want %q, %s", ids, failure, test.ids, test.error)
				}
			})
		})
	}
}

func TestSlowSubscriberKeepsItsConnection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := onFakeNodes(t, sending(map[string]string{"": "id: 0\n" + message("a") + "id: 1\n" + message(strings.Repeat("b", 20_000)) + "…"}))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		events, failure := 0, error(nil)
		for _, failure = range c.Stream("t", "k").Subscribe(ctx, client.StreamSubscription{Timeout: time.Second}) {
			if failure == nil {
				events++
			}
			if time.Sleep(time.Hour); events == 2 {
				cancel()
			}
		}
		if events != 2 || !errors.Is(failure, context.Canceled) {
			t.Errorf("%d events, %v", events, failure)
		}
	})
}

func TestReadEventsPassesOverOldNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old := httpResponse(http.StatusNotFound, `{"type":"urn:stela:problem:no-route"}`)
		if _, _, err := onFakeNodes(t, old, sending(nil)).ReadEvents(t.Context(), "t", client.EventsRequest{}); err != nil {
			t.Error(err)
		}
		if _, _, err := onFakeNodes(t, old, old).ReadEvents(t.Context(), "t", client.EventsRequest{}); !errors.Is(err, client.ErrOldNode) {
			t.Errorf("got %v, want %v", err, client.ErrOldNode)
		}
	})
}

func TestListPassesOverOldNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old := httpResponse(http.StatusNotFound, `{"type":"urn:stela:problem:no-route"}`)
		c := onFakeNodes(t, old, httpResponse(http.StatusOK, `{"streams":[{"key":"a","version":2}]}`))
		if page, _, err := c.ListStreams(t.Context(), "t", client.ListRequest{}); err != nil || len(page) != 1 {
			t.Errorf("beside a new node: %v, %v", page, err)
		}
	})
	bubble.Test(t, func(t *testing.T) {
		c := onFakeNodes(t, httpResponse(http.StatusNotFound, `{"type":"urn:stela:problem:no-route"}`))
		if _, _, err := c.ListStreams(t.Context(), "t", client.ListRequest{}); !errors.Is(err, client.ErrOldNode) {
			t.Errorf("without a new node: %v", err)
		}
	})
}
