package framework

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/event"
)

// newWriter returns a writer whose folder is at the given offsets and does not run.
func newWriter(core *Core, log *client.Client, folded client.Offsets, fail func(error)) *streamWriter {
	logger := slog.New(slog.DiscardHandler)
	e := &env{definition: &core.definition, client: log, core: core, logger: logger, now: time.Now, counts: &counts{}, notices: &notices{logger: logger}, fail: fail}
	folder := newFolder(e, &topicView{env: e}, folded)
	folder.touch = func([]client.Record) {}
	return &streamWriter{env: e, folder: folder}
}

// An input is rejected only if it is the cause: a wrong clock is temporary, and an error that affects every input ends
// the service.
func TestRefusals(t *testing.T) {
	for kind, want := range map[string]string{
		"invalid-time":     "retried",
		"unknown-topic":    "retried",
		"events-too-large": "put aside",
		"body-too-large":   "put aside",
		"invalid-event":    "put aside",
		"bad-request":      "put aside",
		"head-too-large":   "put aside",
		"policy-violation": "ended",
		"not-event-store":  "ended",
		"of-the-future":    "ended",
	} {
		t.Run(kind, func(t *testing.T) {
			var requests atomic.Int64
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				if requests.Add(1) == 1 {
					w.WriteHeader(http.StatusUnprocessableEntity)
					fmt.Fprintf(w, `{"type":"urn:stela:problem:%s","title":"no"}`, kind)
					return
				}
				w.WriteHeader(http.StatusCreated)
				fmt.Fprint(w, `{"firstVersion":0,"lastVersion":1,"partition":0,"firstOffset":0}`)
			}))
			defer server.Close()
			log, err := client.New(client.Config{HTTP: []string{strings.TrimPrefix(server.URL, "http://")}})
			if err != nil {
				t.Fatal(err)
			}
			defer log.Close()
			core, definition := newCore(t), toy()
			ctx, cancel := context.WithCancelCause(t.Context())
			s := newWriter(core, log, client.Offsets{definition.Topic: {9}}, cancel)
			got := ""
			in := Input{Topic: event.OrderEvents, ID: "i"}
			s.decide(ctx, "s", []task{{input: in, callback: func(result Result, err error) {
				tx := core.Database().Begin()
				defer tx.Discard()
				_, asides := tx.Rejected(0)
				switch {
				case result.Wrote && err == nil && asides == 0:
					got = "retried"
				case asides == 1 && errors.Is(err, errRejected) && context.Cause(ctx) == nil:
					got = "put aside"
				case err != nil && !errors.Is(err, errRejected) && context.Cause(ctx) != nil: // and read again
					got = "ended"
				}
			}}})
			if got != want {
				t.Errorf("it was %q, want %q", got, want)
			}
		})
	}
}
