package httpapi

import (
	"errors"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A metricsHandler answers the scrapes of Prometheus.
type metricsHandler struct {
	registry *metrics.Registry
	scrape   chan struct{} // a semaphore: one scrape runs at a time
}

func (h *metricsHandler) addRoutes(routes *router) {
	routes.add("GET", "/metrics", "metrics", onCluster(access.Describe), h.write)
}

// write writes all metrics. One scrape runs at a time, because each takes memory for every partition.
func (h *metricsHandler) write(r *httpserver.Request) error {
	select {
	case h.scrape <- struct{}{}:
		defer func() { <-h.scrape }()
	case <-r.Context.Done():
		return outOfMemory("a previous scrape is still running")
	}
	if err := h.registry.Write(r.HTTP.Response.BodyWriter()); err != nil {
		r.HTTP.Response.ResetBody()
		return errors.Join(errInternal, err)
	}
	r.HTTP.Response.Header.SetContentType(metrics.ContentType)
	return nil
}
