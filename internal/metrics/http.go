package metrics

// HTTP has the metrics of the HTTP server.
type HTTP struct {
	ReceivedBytes, SentBytes *Counter // of events and records

	registry *Registry
}

// HTTPRoute has the metrics of one HTTP route.
type HTTPRoute struct {
	Latency *Histogram // from the end of reading the request until the response is complete

	classes [6]*Counter // responses by the first digit of their status
}

// NewHTTP returns the metrics of an HTTP server; the registry may be nil.
func NewHTTP(registry *Registry) *HTTP {
	return &HTTP{
		ReceivedBytes: registry.Counter("stela_http_received_bytes_total", "Bytes of HTTP requests that write events or records."),
		SentBytes:     registry.Counter("stela_http_sent_bytes_total", "Bytes of HTTP responses and subscriptions with events or records."),
		registry:      registry,
	}
}

// Route registers the series of one route, named in lower case, such as
// "stream_append". It must be called once per name.
func (h *HTTP) Route(name string) *HTTPRoute {
	route := &HTTPRoute{
		Latency: h.registry.Histogram("stela_http_request_latency_seconds",
			"Time from receiving an HTTP request to its response.", "route", name),
	}
	for class, label := range map[int]string{2: "2xx", 4: "4xx", 5: "5xx"} {
		route.classes[class] = h.registry.Counter("stela_http_responses_total",
			"HTTP responses by status class.", "route", name, "status", label)
	}
	return route
}

// RecordResponse counts a response with an HTTP status.
func (r *HTTPRoute) RecordResponse(status int) {
	if class := status / 100; class >= 0 && class < len(r.classes) {
		r.classes[class].Add(1)
	}
}
