package bench

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
)

// The series of a node's /metrics that are used for results.
const (
	seriesSyncs       = "stela_log_syncs_total"
	seriesMessages    = "stela_cluster_messages_total"
	seriesRequests    = "stela_kafka_request_latency_seconds_count"
	seriesLogBytes    = "stela_log_written_bytes_total"
	seriesRecentBytes = "stela_log_recent_bytes"
	seriesReadCache   = "stela_log_extent_bytes"
	seriesFramePool   = "stela_frame_pool_bytes"
	seriesAllocations = "go_memstats_mallocs_total"
	seriesGarbage     = "go_cpu_classes_gc_total_cpu_seconds_total"

	seriesSubscriptions = "stela_http_subscriptions"
	seriesReady         = "stela_application_ready"
	seriesUploaded      = "stela_backup_uploaded_bytes_total"

	seriesShopCalls     = "stela_service_calls_total"
	seriesShopResponses = "stela_service_http_answers_total"
)

// scrape reads the nodes' /metrics and returns the sum of each series over all nodes and labels.
// Nodes without metrics are skipped.
func scrape(ctx context.Context, nodes []*Node) (map[string]float64, error) {
	sums := map[string]float64{}
	for _, n := range nodes {
		if n.Metrics == "" {
			continue
		}
		if err := scrapeNode(ctx, n, sums); err != nil {
			return nil, fmt.Errorf("read metrics of %s: %w", n.label(), err)
		}
	}
	return sums, nil
}

func scrapeNode(ctx context.Context, n *Node, sums map[string]float64) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, n.Metrics, http.NoBody)
	if err != nil {
		return err
	}
	client := n.Web
	if client == nil {
		client = http.DefaultClient
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: status %s", n.Metrics, response.Status)
	}
	return parseMetrics(response.Body, sums)
}

// parseMetrics adds the samples of Prometheus' text format to sums.
func parseMetrics(text io.Reader, sums map[string]float64) error {
	lines := bufio.NewScanner(text)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		line := lines.Text()
		if line == "" || line[0] == '#' {
			continue
		}
		name := line[:strings.IndexAny(line+" ", "{ ")]
		value := line[strings.LastIndexByte(line, ' ')+1:]
		if number, err := strconv.ParseFloat(value, 64); err == nil {
			sums[name] += number
		}
	}
	return lines.Err()
}
