package main

import (
	"os"
	"strings"
	"testing"
)

// Commits are not in __consumer_offsets, so the docs must name the affected tools and what to use instead.
func TestDocsNameAlternativeToOffsetsTopic(t *testing.T) {
	const metric = "kafka_consumergroup_lag"
	if _, found := allSeries(t)[metric]; !found {
		t.Errorf("the code registers no series %s", metric)
	}
	const page = "../../docs/kafka-clients.md"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	for section := range strings.SplitSeq(string(text), "\n## ") {
		if strings.Contains(section, "__consumer_offsets") && strings.Contains(section, "Burrow") && strings.Contains(section, metric) {
			return
		}
	}
	t.Errorf("no section of %s names __consumer_offsets, Burrow and %s", page, metric)
}
