package httpapi

import (
	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
)

// A healthHandler answers the probes of load balancers and orchestrators.
type healthHandler struct {
	isReady func() error
	guard   *guard
}

func (h *healthHandler) addRoutes(routes *router) {
	routes.add("GET", "/health/live", "live", everybody, h.live)
	routes.add("GET", "/health/ready", "ready", everybody, h.ready) // Its reasons need Describe on the cluster.
}

// live always succeeds: it shows that the process responds.
func (h *healthHandler) live(r *httpserver.Request) error {
	respondJSON(r, fasthttp.StatusOK, []byte(`{"status":"live"}`))
	return nil
}

// ready reports whether the node has joined the cluster, has caught up and can serve. Everybody may know that, but not the reason.
func (h *healthHandler) ready(r *httpserver.Request) error {
	err := h.isReady()
	if err == nil && h.guard.isActive() {
		err = h.guard.control.Lease.Check(r.Context)
	}
	if err != nil {
		p := newProblem(fasthttp.StatusServiceUnavailable, "not-ready", "the node is not ready", "%v", err)
		if !h.guard.maySeeReasons(r) {
			p.Detail = ""
		}
		return p
	}
	respondJSON(r, fasthttp.StatusOK, []byte(`{"status":"ready"}`))
	return nil
}
