package metrics

import (
	"bytes"
	"fmt"
	"math"
	"strconv"
	"strings"
)

var (
	kindNames    = [...]string{KindCounter: "counter", KindGauge: "gauge", KindUntyped: "untyped"}
	helpEscaper  = strings.NewReplacer(`\`, `\\`, "\n", `\n`)
	labelEscaper = strings.NewReplacer(`\`, `\\`, "\n", `\n`, `"`, `\"`)
)

// observe returns the text of what the functions of Observe emit, by name. It bypasses the library, which would
// spend most of a scrape on building, checking and sorting the samples of thousands of partitions.
func (r *Registry) observe() map[string]*bytes.Buffer {
	r.mu.Lock()
	reads := r.reads
	r.mu.Unlock()
	families := map[string]*bytes.Buffer{}
	var line []byte
	for _, read := range reads {
		read(func(desc *Desc, value float64, labelValues ...string) {
			text := families[desc.name]
			if text == nil {
				text = &bytes.Buffer{}
				families[desc.name] = text
				fmt.Fprintf(text, "# HELP %s %s\n# TYPE %[1]s %[3]s\n", desc.name, helpEscaper.Replace(desc.help), kindNames[desc.kind])
			}
			line = desc.appendSample(line[:0], value, labelValues)
			text.Write(line)
		})
	}
	return families
}

func (d *Desc) appendSample(b []byte, value float64, labelValues []string) []byte {
	b = append(b, d.name...)
	separator := byte('{')
	for _, i := range d.sorted {
		b = append(append(append(b, separator), d.labels[i]...), '=', '"')
		b, separator = append(append(b, labelEscaper.Replace(labelValue(labelValues[i]))...), '"'), ','
	}
	if len(d.sorted) > 0 {
		b = append(b, '}')
	}
	if b = append(b, ' '); value == math.Trunc(value) && math.Abs(value) < 1e6 { // Larger numbers get an exponent.
		return append(strconv.AppendInt(b, int64(value), 10), '\n')
	}
	return append(strconv.AppendFloat(b, value, 'g', -1, 64), '\n')
}
