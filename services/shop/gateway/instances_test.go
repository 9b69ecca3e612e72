package gateway

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stela-db/stela/services/framework"
	"github.com/stela-db/stela/services/web"
)

func TestCallsFailOver(t *testing.T) {
	s := &instances{name: "query"}
	defer s.close()
	for _, status := range []int{0, http.StatusServiceUnavailable, http.StatusOK} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if status == 0 {
				panic(http.ErrAbortHandler)
			}
			w.WriteHeader(status)
			_, _ = w.Write([]byte(`{"state":"ready"}`))
		}))
		t.Cleanup(server.Close)
		s.clients = append(s.clients, web.NewClient(server.Listener.Addr().String(), nil))
	}
	if _, err := s.do(t.Context(), web.Call{Path: "/v1/stock"}); err != nil || s.preferred.Load() != 2 {
		t.Errorf("instance %d: %v", s.preferred.Load(), err)
	}
	s.preferred.Store(0)
	if all := s.check(t.Context()); trouble(all[0]) == "" || trouble(all[2]) != "" || s.preferred.Load() != 2 {
		t.Errorf("instance %d of %+v", s.preferred.Load(), all)
	}
}

func TestAdmission(t *testing.T) {
	type statuses = []framework.Status
	for name, c := range map[string]struct {
		order, payment     statuses
		degraded, rejected bool
	}{
		"payment is down":         {payment: statuses{{State: "unreachable"}}},
		"payment catches up":      {payment: statuses{{LagSeconds: 75, QueuedSeconds: 3}}, degraded: true},
		"payment is overloaded":   {payment: statuses{{}, {LagSeconds: 75, QueuedSeconds: 61}}, degraded: true, rejected: true},
		"an order instance joins": {order: statuses{{State: "ready"}, {State: "catching up", LagSeconds: 90}}},
		"an order instance lags":  {order: statuses{{State: "ready"}, {State: "ready", LagSeconds: 90}}, degraded: true, rejected: true},
	} {
		if lag := backlog(c.order, c.payment); lag > degradedLag != c.degraded || lag > maxLag != c.rejected {
			t.Errorf("%s: the backlog is %v s", name, lag)
		}
	}
}
