package metrics

import (
	"bytes"
	"math"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"pgregory.net/rapid"
)

func TestObservedSamplesAreWrittenAsByTheLibrary(t *testing.T) {
	text := rapid.Map(rapid.SliceOf(rapid.SampledFrom([]string{"a", " ", `"`, `\`, "\n", "\r", "é", "{", ","})), func(s []string) string { return strings.Join(s, "") })
	values := rapid.OneOf(rapid.Float64(), rapid.Map(rapid.Int64(), func(n int64) float64 { return float64(n) }),
		rapid.SampledFrom([]float64{math.Copysign(0, -1), 999_999, 1e6, -1e6, math.NaN(), math.Inf(1), math.Inf(-1)}))
	types := map[Kind]prometheus.ValueType{KindCounter: prometheus.CounterValue, KindGauge: prometheus.GaugeValue, KindUntyped: prometheus.UntypedValue}
	rapid.Check(t, func(t *rapid.T) {
		kind, help, value := Kind(rapid.IntRange(1, 3).Draw(t, "kind")), text.Draw(t, "help"), values.Draw(t, "value")
		labels := []string{"topic", "partition", "shard"}[:rapid.IntRange(0, 3).Draw(t, "labels")]
		var given, quoted []string
		for range labels {
			one := text.Draw(t, "label") + rapid.SampledFrom([]string{"", "\xff"}).Draw(t, "end")
			given, quoted = append(given, one), append(quoted, labelValue(one))
		}
		ours, library := &Registry{}, prometheus.NewRegistry()
		ours.Observe(func(emit Emit) { emit(NewDesc(kind, "name", help, labels...), value, given...) })
		library.MustRegister(prometheus.CollectorFunc(func(out chan<- prometheus.Metric) {
			out <- prometheus.MustNewConstMetric(prometheus.NewDesc("name", help, labels, nil), types[kind], value, quoted...)
		}))
		families, err := library.Gather()
		if err != nil {
			t.Fatal(err)
		}
		var want bytes.Buffer
		if _, err := expfmt.MetricFamilyToText(&want, families[0]); err != nil || ours.observe()["name"].String() != want.String() {
			t.Fatalf("got %q\nwant %q, %v", ours.observe()["name"], &want, err)
		}
	})
}
