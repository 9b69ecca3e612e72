package metrics

// Gateway has the metrics of the HTTP server.
type Gateway struct {
	ReceivedBytes, SentBytes *Counter // of events and records

	registry *Registry
}

// GatewayRoute has the metrics of one HTTP route.
type GatewayRoute struct {
	Latency *Histogram // from the end of reading the request until the response is complete

	classes [6]*Counter // responses by the first digit of their status
}

// NewGateway returns the metrics of an HTTP server; the registry may be nil.
func NewGateway(registry *Registry) *Gateway {
	return &Gateway{
		ReceivedBytes: registry.Counter("stela_http_received_bytes_total", "Bytes of HTTP requests that write events or records."),
		SentBytes:     registry.Counter("stela_http_sent_bytes_total", "Bytes of HTTP responses and subscriptions with events or records."),
		registry:      registry,
	}
}

// Route registers the series of one route, named in lower case, such as
// "stream_append". It must be called once per name.
func (g *Gateway) Route(name string) *GatewayRoute {
	route := &GatewayRoute{
		Latency: g.registry.Histogram("stela_http_request_latency_seconds",
			"Time from receiving an HTTP request to its response.", "route", name),
	}
	for class, label := range map[int]string{2: "2xx", 4: "4xx", 5: "5xx"} {
		route.classes[class] = g.registry.Counter("stela_http_responses_total",
			"HTTP responses by status class.", "route", name, "status", label)
	}
	return route
}

// RecordResponse counts a response with an HTTP status.
func (r *GatewayRoute) RecordResponse(status int) {
	if class := status / 100; class >= 0 && class < len(r.classes) {
		r.classes[class].Add(1)
	}
}
