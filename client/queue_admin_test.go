package client

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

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
