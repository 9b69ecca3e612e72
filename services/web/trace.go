package web

import (
	"context"
	"errors"
	"net/http"
	"slices"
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

func (s *Server) callTraced(r *Request, path string, handler Handler) error {
	if !s.tracer.On(r.Context()) || slices.Contains(probes, path) {
		return s.call(r, handler)
	}
	var span trace.Span
	r.traced, span = s.tracer.Start(spans.Extract(r.Context(), r.Header(spans.Header)), r.Route(), trace.SpanKindServer,
		attribute.String("http.request.method", r.Method()), attribute.String("http.route", path))
	defer span.End()
	err := s.call(r, handler)
	status := r.request.HTTP.Response.StatusCode()
	if problem, ok := errors.AsType[*Problem](err); ok {
		status = problem.Status
	} else if err != nil {
		status = http.StatusInternalServerError
	}
	setStatus(span, status, http.StatusInternalServerError)
	return err
}

// doTraced makes a call as a part of the trace in ctx.
func (c *Client) doTraced(ctx context.Context, tracer spans.Tracer, call Call) (Response, error) {
	method := strings.ToUpper(call.Method)
	ctx, span := tracer.Start(ctx, method, trace.SpanKindClient, attribute.String("http.request.method", method), attribute.String("server.address", c.address))
	defer span.End()
	response, err := c.do(ctx, call)
	if response.Status == 0 {
		spans.Fail(span, err)
	} else {
		setStatus(span, response.Status, http.StatusBadRequest)
	}
	return response, err
}

// setStatus marks a span as failed if the status is at least failure.
func setStatus(span trace.Span, status, failure int) {
	span.SetAttributes(attribute.Int("http.response.status_code", status))
	if status >= failure {
		span.SetStatus(codes.Error, "")
	}
}
