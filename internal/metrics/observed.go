package metrics

import (
	"maps"
	"slices"

	dto "github.com/prometheus/client_model/go"
)

// An observedFamily collects the samples of one name.
type observedFamily struct {
	dto.MetricFamily

	pairs []map[string]*dto.LabelPair // for each label, by value; thousands of samples share few values
}

// observe returns what the functions of Observe emit, in their order. It bypasses the library's registry, which would
// spend most of a scrape on checking and sorting the samples of thousands of partitions.
func (r *Registry) observe() (families []*dto.MetricFamily) {
	r.mu.Lock()
	reads := r.reads
	r.mu.Unlock()
	byName := map[string]*observedFamily{}
	for _, read := range reads {
		read(func(desc *Desc, value float64, labelValues ...string) {
			if byName[desc.name] == nil {
				byName[desc.name] = newObservedFamily(desc)
			}
			byName[desc.name].add(desc, value, labelValues)
		})
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		families = append(families, &byName[name].MetricFamily)
	}
	return families
}

func newObservedFamily(desc *Desc) *observedFamily {
	f := &observedFamily{pairs: make([]map[string]*dto.LabelPair, len(desc.labels))}
	kind := map[Kind]dto.MetricType{KindCounter: dto.MetricType_COUNTER, KindGauge: dto.MetricType_GAUGE, KindUntyped: dto.MetricType_UNTYPED}[desc.kind]
	f.Name, f.Help, f.Type = &desc.name, &desc.help, &kind
	for i := range f.pairs {
		f.pairs[i] = map[string]*dto.LabelPair{}
	}
	return f
}

func (f *observedFamily) add(desc *Desc, value float64, labelValues []string) {
	m := &dto.Metric{Label: make([]*dto.LabelPair, len(desc.sorted))}
	for at, i := range desc.sorted {
		if m.Label[at] = f.pairs[i][labelValues[i]]; m.Label[at] == nil {
			m.Label[at] = &dto.LabelPair{Name: &desc.labels[i], Value: new(labelValue(labelValues[i]))}
			f.pairs[i][labelValues[i]] = m.Label[at]
		}
	}
	switch desc.kind {
	case KindCounter:
		m.Counter = &dto.Counter{Value: &value}
	case KindGauge:
		m.Gauge = &dto.Gauge{Value: &value}
	case KindUntyped:
		m.Untyped = &dto.Untyped{Value: &value}
	}
	f.Metric = append(f.Metric, m)
}
