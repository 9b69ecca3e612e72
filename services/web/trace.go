package web

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/stela-db/stela/internal/spans"
)

// probes are the paths that programs ask for every few seconds. Their spans would bury all others.
var probes = []string{"/healthz", "/readyz", "/metrics", "/ops/status", "/v1/status"}

// Trace gives each request a span, which continues the trace of its traceparent header and is in its
// Context. Call it before Serve; nil means no spans.
func (s *Server) Trace(provider trace.TracerProvider) { s.tracer = spans.New(provider) }

// callTraced leaves the path and the query out of the span, because they have ids and keys.
func (s *Server) callTraced(r *Request, route string, handler Handler) error {
	// A server without spans of its own still passes the caller's trace on.
	if r.traced = spans.Extract(r.Context(), r.Header(spans.Header)); !s.tracer.On(r.traced) || slices.Contains(probes, route) {
		return s.call(r, handler)
	}
	scheme := "http"
	if r.request.IsTLS() {
		scheme = "https"
	}
	var span trace.Span
	r.traced, span = s.tracer.Start(r.traced, r.Route(), trace.SpanKindServer,
		attribute.String("http.request.method", r.Method()), attribute.String("http.route", route), attribute.String("url.scheme", scheme))
	status := http.StatusInternalServerError
	// Deferring End itself would make the SDK export the text of a panic.
	defer func() {
		setStatus(span, status, http.StatusInternalServerError)
		span.End()
	}()
	err := s.call(r, handler)
	if problem, ok := errors.AsType[*Problem](err); ok {
		status = problem.Status
	} else if err == nil {
		status = r.request.HTTP.Response.StatusCode()
	}
	return err
}

// doTraced makes a call as a part of the trace in ctx.
func (c *Client) doTraced(ctx context.Context, tracer spans.Tracer, call Call) (Response, error) {
	method := strings.ToUpper(call.Method)
	host, portText, _ := net.SplitHostPort(c.address) // The call reports an invalid address.
	port, _ := strconv.Atoi(portText)
	ctx, span := tracer.Start(ctx, method, trace.SpanKindClient,
		attribute.String("http.request.method", method), attribute.String("server.address", host), attribute.Int("server.port", port))
	defer span.End()
	response, err := c.do(ctx, call)
	spans.Fail(span, err)
	if response.Status != 0 {
		setStatus(span, response.Status, http.StatusBadRequest)
	}
	return response, err
}

// setStatus marks a span as failed if the status is at least failure.
func setStatus(span trace.Span, status, failure int) {
	span.SetAttributes(attribute.Int("http.response.status_code", status))
	if status >= failure {
		span.SetAttributes(attribute.String("error.type", strconv.Itoa(status)))
		span.SetStatus(codes.Error, "")
	}
}
