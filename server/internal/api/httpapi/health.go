package httpapi

import (
	_ "embed" // for openAPISpec
	"errors"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/server/internal/security/access"
)

//go:embed openapi.yaml
var openAPISpec []byte

// live always succeeds: it shows that the process responds.
func (s *Server) live(r *httpserver.Request) error {
	respondJSON(r, fasthttp.StatusOK, []byte(`{"status":"live"}`))
	return nil
}

// ready reports whether the node has joined the cluster, has caught up and can serve. Everybody may know that, but not the reason.
func (s *Server) ready(r *httpserver.Request) error {
	err := s.broker.ready()
	if err == nil && s.config.Access != nil {
		err = s.config.Access.Lease.Check(r.Context)
	}
	if err != nil {
		p := newProblem(fasthttp.StatusServiceUnavailable, "not-ready", "the node is not ready", "%v", err)
		if !s.maySeeReasons(r) {
			p.Detail = ""
		}
		return p
	}
	respondJSON(r, fasthttp.StatusOK, []byte(`{"status":"ready"}`))
	return nil
}

func (s *Server) maySeeReasons(r *httpserver.Request) bool {
	if s.config.Access == nil {
		return true
	}
	if s.checkLease(r) != nil {
		return false
	}
	client, err := s.authenticate(r)
	return err == nil && s.config.Access.Authorizer.Allows(client, access.Describe, access.TheCluster)
}

// metrics writes all metrics. One scrape runs at a time, because each takes memory for every partition.
func (s *Server) metrics(r *httpserver.Request) error {
	select {
	case s.scrape <- struct{}{}:
		defer func() { <-s.scrape }()
	case <-r.Context.Done():
		return outOfMemory("a previous scrape is still running")
	}
	if err := s.config.Metrics.Write(r.HTTP.Response.BodyWriter()); err != nil {
		r.HTTP.Response.ResetBody()
		return errors.Join(errInternal, err)
	}
	r.HTTP.Response.Header.SetContentType(metrics.ContentType)
	return nil
}

// openapi serves the specification of these routes.
func (s *Server) openapi(r *httpserver.Request) error {
	r.HTTP.Response.Header.SetContentType("application/yaml")
	r.HTTP.Response.SetBodyRaw(openAPISpec)
	return nil
}

func respondJSON(r *httpserver.Request, status int, body []byte) {
	r.HTTP.Response.SetStatusCode(status)
	r.HTTP.Response.Header.SetContentType(contentJSON)
	r.HTTP.Response.SetBodyRaw(append(body, '\n'))
}
