package metrics

import (
	"fmt"
	"slices"
	"time"
)

// Traffic is what clients have done with a node since its start, through both front ends.
type Traffic struct {
	ReceivedBytes, SentBytes int64
	// Writes counts produce requests and appends by latency: one element for each of LatencyBounds,
	// and a last one for slower requests.
	Writes []int64
}

// LatencyBounds returns the upper bounds of the buckets of all histograms.
func LatencyBounds() []time.Duration { return slices.Clone(bounds[:]) }

// writeLabels select the histograms of requests that write.
var writeLabels = []string{
	label("request", "produce"), label("route", "stream_append"), label("route", "topic_append"), label("route", "records_write"),
}

func label(name, value string) string { return fmt.Sprint(map[string]string{name: value}) }

// Traffic sums up the series of the front ends. Unlike a scrape, it costs the same with any number
// of topics and groups.
func (r *Registry) Traffic() Traffic {
	t := Traffic{Writes: make([]int64, len(bounds)+1)}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.series {
		switch s.name {
		case "stela_kafka_received_bytes_total", "stela_http_received_bytes_total":
			t.ReceivedBytes += s.source.(*Counter).Value()
		case "stela_kafka_sent_bytes_total", "stela_http_sent_bytes_total":
			t.SentBytes += s.source.(*Counter).Value()
		case "stela_kafka_request_latency_seconds", "stela_http_request_latency_seconds":
			if slices.Contains(writeLabels, s.labels) {
				for i := range t.Writes {
					t.Writes[i] += int64(s.source.(*Histogram).buckets[i].Load())
				}
			}
		}
	}
	return t
}
