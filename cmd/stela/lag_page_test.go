package main

import (
	"strings"
	"testing"
)

// Commits are not in __consumer_offsets, so the docs must name the affected tools and what to use instead.
func TestDocsNameAlternativeToOffsetsTopic(t *testing.T) {
	const metric = "kafka_consumergroup_lag"
	if _, found := allSeries(t)[metric]; !found {
		t.Errorf("the code registers no series %s", metric)
	}
	page := newPage(t, "kafka-clients.md")
	for section := range strings.SplitSeq(page.text, "\n## ") {
		if strings.Contains(section, "__consumer_offsets") && strings.Contains(section, "Burrow") && strings.Contains(section, metric) {
			return
		}
	}
	t.Errorf("no section of %s names __consumer_offsets, Burrow and %s", page.path, metric)
}
