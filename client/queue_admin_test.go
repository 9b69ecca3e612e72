package client

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

func TestDeclareOnANodeWithoutDeadLetters(t *testing.T) {
	for described, wantsCopies := range map[string]bool{
		`{}`:                          true,
		`{"deadLetterTopic":"dlq.q"}`: false,
		`{"configs":[{"name":"` + keyDeadLetterCopy + `","value":"false"}]}`: false,
	} {
		var created, copies atomic.Bool
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			reject := func(status int, kind, detail string) {
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(status)
				fmt.Fprintf(w, `{"type":"urn:stela:problem:%s","title":"rejected","detail":%q}`, kind, detail)
			}
			switch body, _ := io.ReadAll(r.Body); {
			case r.Method == http.MethodGet:
				fmt.Fprint(w, described)
			case r.Method == http.MethodPost:
				created.Store(strings.Contains(string(body), `"retention.ms":"-1"`))
			case strings.Contains(string(body), "deadLetters"):
				reject(http.StatusBadRequest, "bad-request", `unknown field "deadLetters"`)
			case !created.Load():
				reject(http.StatusUnprocessableEntity, "no-dead-letter-topic", "")
			default:
				copies.Store(strings.Contains(string(body), keyDeadLetterCopy))
				fmt.Fprint(w, "{}")
			}
		}))
		t.Cleanup(node.Close)
		c, err := New(Config{HTTP: []string{node.Listener.Addr().String()}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		if _, err := c.Queue("q").Declare(t.Context(), QueueConfig{DeadLetters: "dlq.q"}); err != nil || copies.Load() != wantsCopies {
			t.Errorf("%s: copies %v, %v", described, copies.Load(), err)
		}
	}
}

func TestWorkerWarnsWithoutALogger(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"warnings":["it drops jobs"]}`)
	}))
	t.Cleanup(node.Close)
	var logged strings.Builder
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&logged, nil)))
	c, err := New(Config{HTTP: []string{node.Listener.Addr().String()}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	if err := c.Queue("q").declareFor(t.Context(), WorkerConfig{Topic: "t"}); err != nil || !strings.Contains(logged.String(), "it drops jobs") {
		t.Errorf("logged %q, %v", logged.String(), err)
	}
}
