package web

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
)

// metricsTimeout bounds how long a scrape waits for the readiness check.
const metricsTimeout = 2 * time.Second

// Metrics collects the metrics of one service for Prometheus.
type Metrics struct {
	Service  string
	families []*dto.MetricFamily
}

// add keeps the samples of one metric together, as the format requires.
func (m *Metrics) add(kind dto.MetricType, name, help string, samples ...*dto.Metric) {
	i := slices.IndexFunc(m.families, func(f *dto.MetricFamily) bool { return f.GetName() == name })
	if i < 0 {
		i, m.families = len(m.families), append(m.families, &dto.MetricFamily{Type: &kind, Name: &name, Help: &help})
	}
	m.families[i].Metric = append(m.families[i].Metric, samples...)
}

// Merge adds the metrics of another service.
func (m *Metrics) Merge(other *Metrics) {
	for _, f := range other.families {
		m.add(f.GetType(), f.GetName(), f.GetHelp(), f.GetMetric()...)
	}
}

// Add adds a metric. kind is gauge or counter. A value that does not print as a number becomes NaN.
func (m *Metrics) Add(kind, name, help string, value any) {
	number, err := strconv.ParseFloat(fmt.Sprint(value), 64)
	if err != nil {
		number = math.NaN()
	}
	m.addSample(kind, name, help, number)
}

// AddOfPartition adds a gauge with the labels topic and partition.
func (m *Metrics) AddOfPartition(name, help, topic string, partition int32, value int64) {
	m.addSample("gauge", name, help, float64(value),
		&dto.LabelPair{Name: new("topic"), Value: &topic}, &dto.LabelPair{Name: new("partition"), Value: new(fmt.Sprint(partition))})
}

func (m *Metrics) addSample(kind, name, help string, value float64, labels ...*dto.LabelPair) {
	sample := &dto.Metric{Label: append([]*dto.LabelPair{{Name: new("service"), Value: new(m.Service)}}, labels...)}
	typ := dto.MetricType_UNTYPED
	switch kind {
	case "gauge":
		typ, sample.Gauge = dto.MetricType_GAUGE, &dto.Gauge{Value: &value}
	case "counter":
		typ, sample.Counter = dto.MetricType_COUNTER, &dto.Counter{Value: &value}
	default:
		sample.Untyped = &dto.Untyped{Value: &value}
	}
	m.add(typ, name, help, sample)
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
		m.addSample("counter", name, "HTTP responses, by the class of their status.", float64(s.responses[class].Load()),
			&dto.LabelPair{Name: new("class"), Value: new(fmt.Sprint(class, "xx"))})
	}
}

// Respond sends the metrics.
func (m *Metrics) Respond(r *Request) error {
	var text bytes.Buffer
	for _, f := range m.families {
		if _, err := expfmt.MetricFamilyToText(&text, f); err != nil {
			return fmt.Errorf("write metrics: %w", err)
		}
	}
	r.Bytes(http.StatusOK, string(expfmt.NewFormat(expfmt.TypeTextPlain)), text.Bytes())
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
