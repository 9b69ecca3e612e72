package web

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

// metricsTimeout bounds how long a scrape waits for the readiness check.
const metricsTimeout = 2 * time.Second

// Metrics collects the metrics of one service in Prometheus's text format.
type Metrics struct {
	Service  string
	families []family
}

// A family has the samples of one metric, which the format wants together and under one header.
type family struct{ kind, name, help, samples string }

func (m *Metrics) add(f family) {
	for i := range m.families {
		if m.families[i].name == f.name {
			m.families[i].samples += f.samples
			return
		}
	}
	m.families = append(m.families, f)
}

// Merge adds the metrics of another service.
func (m *Metrics) Merge(other *Metrics) {
	for _, f := range other.families {
		m.add(f)
	}
}

// Add adds a metric. kind is gauge or counter.
func (m *Metrics) Add(kind, name, help string, value any) {
	m.addSample(kind, name, help, fmt.Sprintf("{service=%q} %v\n", m.Service, value))
}

func (m *Metrics) addSample(kind, name, help, sample string) {
	m.add(family{kind, name, help, name + sample})
	if former := formerMetrics[name]; former != "" {
		m.add(family{kind, former, "Deprecated: use " + name + ".", former + sample})
	}
}

// AddReady adds whether the service is ready, which it is when err is nil.
func (m *Metrics) AddReady(err error) {
	ready := 0
	if err == nil {
		ready = 1
	}
	m.Add("gauge", "stela_service_ready", "1 while the service has caught up and its dependencies respond.", ready)
}

// AddResponses adds the number of responses of a server by class of status.
func (m *Metrics) AddResponses(s *Server) {
	const name = "stela_service_http_answers_total"
	for class := 1; class < len(s.responses); class++ {
		sample := fmt.Sprintf("{service=%q,class=\"%dxx\"} %d\n", m.Service, class, s.responses[class].Load())
		m.addSample("counter", name, "HTTP responses, by the class of their status.", sample)
	}
}

// Respond sends the metrics.
func (m *Metrics) Respond(r *Request) error {
	var text []byte
	for _, f := range m.families {
		text = fmt.Appendf(text, "# HELP %s %s\n# TYPE %s %s\n%s", f.name, f.help, f.name, f.kind, f.samples)
	}
	r.Bytes(http.StatusOK, "text/plain; version=0.0.4; charset=utf-8", text)
	return nil
}

// HandleMetrics adds the route /metrics for a service without metrics of its own.
func (s *Server) HandleMetrics(service string, ready func(ctx context.Context) error) {
	s.Handle(http.MethodGet, "/metrics", func(r *Request) error {
		ctx, cancel := context.WithTimeout(r.Context(), metricsTimeout)
		defer cancel()
		m := &Metrics{Service: service}
		m.AddReady(ready(ctx))
		m.AddResponses(s)
		return m.Respond(r)
	})
}
