package metrics

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"
)

// ContentType is the media type of Registry.Write's output.
const ContentType = "text/plain; version=0.0.4; charset=utf-8"

// A Kind is the type of a series.
type Kind uint8

// The kinds of a Desc.
const (
	KindCounter Kind = iota + 1 // only increases while the process runs
	KindGauge                   // increases and decreases
	KindUntyped                 // a gauge whose name has a suffix that Prometheus reserves for other types
)

// A Desc describes a family of series whose values are read for each scrape.
type Desc struct {
	kind       Kind
	name, help string
	labels     []string
	sorted     []int // the indexes of labels in the order of their names
}

// NewDesc returns a description. Only names of counters end in _total.
// labels are the names of the labels, in the order in which Emit takes their values.
func NewDesc(kind Kind, name, help string, labels ...string) *Desc {
	d := &Desc{kind: kind, name: name, help: help, labels: labels}
	for _, label := range slices.Sorted(slices.Values(labels)) {
		d.sorted = append(d.sorted, slices.Index(labels, label))
	}
	return d
}

// An Emit function takes one sample. There must be a value for each label of the description.
type Emit func(desc *Desc, value float64, labelValues ...string)

// A Registry holds all series of one node.
type Registry struct {
	gatherer *prometheus.Registry

	mu     sync.Mutex // guards series and reads
	series []series
	reads  []func(Emit)
}

// series is one counter, gauge or histogram with its labels' values.
type series struct {
	name   string
	labels string // names and values, to detect duplicates
	desc   *prometheus.Desc
	read   func(desc *prometheus.Desc) prometheus.Metric
	source any // the *Counter, *Gauge or *Histogram
}

// NewRegistry returns a registry that holds the Go runtime's and the process's own series.
func NewRegistry() *Registry {
	r := &Registry{gatherer: prometheus.NewRegistry()}
	r.gatherer.MustRegister(
		// The CPU time of the garbage collector is not among the defaults, but useful to operators and benchmarks.
		collectors.NewGoCollector(collectors.WithGoCollectorRuntimeMetrics(
			collectors.GoRuntimeMetricsRule{Matcher: regexp.MustCompile(`^/cpu/classes/gc/total:`)})),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		collector{r},
	)
	return r
}

// Counter registers and returns a counter. labels are alternating names and values.
// With a nil registry it returns a counter that is not registered; so do Gauge and Histogram.
func (r *Registry) Counter(name, help string, labels ...string) *Counter {
	counter := &Counter{}
	r.add(name, help, labels, counter, func(desc *prometheus.Desc) prometheus.Metric {
		return prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(counter.Value()))
	})
	return counter
}

// Gauge registers and returns a gauge. labels are alternating names and values.
func (r *Registry) Gauge(name, help string, labels ...string) *Gauge {
	gauge := &Gauge{}
	r.add(name, help, labels, gauge, func(desc *prometheus.Desc) prometheus.Metric {
		return prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(gauge.Value()))
	})
	return gauge
}

// Histogram registers and returns a histogram of durations in seconds. labels are alternating names and values.
func (r *Registry) Histogram(name, help string, labels ...string) *Histogram {
	histogram := &Histogram{}
	r.add(name, help, labels, histogram, func(desc *prometheus.Desc) prometheus.Metric {
		sum := time.Duration(histogram.sum.Load()).Seconds()
		count, buckets := histogram.read()
		return prometheus.MustNewConstHistogram(desc, count, sum, buckets)
	})
	return histogram
}

// Observe registers a function that emits samples for each scrape. It
// must not block, and must emit each series at most once.
func (r *Registry) Observe(read func(Emit)) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reads = append(r.reads, read)
}

// Write writes all series as Prometheus text.
func (r *Registry) Write(w io.Writer) error {
	families, err := r.gatherer.Gather()
	if err != nil {
		return fmt.Errorf("gather metrics: %w", err)
	}
	texts := r.observe()
	for _, family := range families {
		texts[family.GetName()] = &bytes.Buffer{}
		if _, err := expfmt.MetricFamilyToText(texts[family.GetName()], family); err != nil {
			return fmt.Errorf("encode metrics: %w", err)
		}
	}
	sorted := make([][]byte, 0, len(texts))
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		sorted = append(sorted, texts[name].Bytes())
	}
	// With a write for each family, the buffer of a response would be copied dozens of times while it grows.
	if _, err := w.Write(bytes.Join(sorted, nil)); err != nil {
		return fmt.Errorf("write metrics: %w", err)
	}
	return nil
}

func (r *Registry) add(name, help string, labels []string, source any, read func(*prometheus.Desc) prometheus.Metric) {
	if r == nil {
		return
	}
	if len(labels)%2 != 0 {
		panic("BUG: metric " + name + " has a label without a value")
	}
	constant := make(prometheus.Labels, len(labels)/2)
	for i := 0; i < len(labels); i += 2 {
		constant[labels[i]] = labelValue(labels[i+1])
	}
	added := series{
		name:   name,
		labels: fmt.Sprint(constant),
		desc:   prometheus.NewDesc(name, help, nil, constant),
		read:   read,
		source: source,
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.series {
		if s.name == added.name && s.labels == added.labels {
			panic("BUG: metric " + name + added.labels + " is registered twice")
		}
	}
	r.series = append(r.series, added)
}

// labelValue quotes a text that is not UTF-8. Different texts stay different, because two series with the same
// labels would fail the whole scrape. A text that begins with a quotation mark is therefore quoted too.
func labelValue(text string) string {
	if !utf8.ValidString(text) || strings.HasPrefix(text, `"`) {
		return strconv.Quote(text)
	}
	return text
}

// collector implements prometheus.Collector for a registry. It has no descriptions in advance,
// since series are added at any time.
type collector struct{ registry *Registry }

// Describe implements prometheus.Collector.
func (c collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	c.registry.mu.Lock()
	all := c.registry.series
	c.registry.mu.Unlock()
	for _, s := range all {
		out <- s.read(s.desc)
	}
}
