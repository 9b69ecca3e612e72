package localcluster

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stela-db/stela/client"
)

func TestReadinessGivesOnlyTheReason(t *testing.T) {
	for _, body := range []string{`{"type":"urn:stela:problem:not-ready","detail":"no leader"}`, "no leader\n"} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = io.WriteString(w, body)
		}))
		t.Cleanup(node.Close)
		address := node.Listener.Addr().String()
		if err := Readiness(t.Context(), address, client.Security{}); err == nil || err.Error() != address+NotReady+"no leader" {
			t.Errorf("%q gives %v", body, err)
		}
	}
}
