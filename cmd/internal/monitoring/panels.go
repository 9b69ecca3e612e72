package monitoring

import "fmt"

// A row is a group of panels.
type row struct {
	title  string
	panels []panel
}

// A panel is a chart, or a single number if it has no unit.
type panel struct {
	title, unit string
	queries     []query
}

// In an expression, {} stands for the selector of the chosen cluster, <> for that of the chosen jobs of services,
// and [] for Grafana's interval.
type query struct{ legend, expression string }

func figure(title, expression string) panel { return panel{title, "", []query{{title, expression}}} }

func perNode(title, unit, expression string) panel {
	return panel{title, unit, []query{{"{{instance}}", expression}}}
}

// perQueue takes the maximum because two nodes may report a queue while it changes its coordinator.
func perQueue(title, unit, expression string) panel {
	return panel{title + ", top 10", unit, []query{{"{{queue}}", "topk(10, max by (queue) (" + expression + "))"}}}
}

// perService combines the instances of each service. Its metric must be of the services' jobs.
func perService(title, unit, combine, metric string) panel {
	return panel{title, unit, []query{{"{{service}}", combine + " by (service) (" + metric + "<>)"}}}
}

func quantiles(title, histogram, labels string) panel {
	p := panel{title: title, unit: "s"}
	for _, percent := range []int{50, 99} {
		expression := fmt.Sprintf("histogram_quantile(0.%d, sum by (le) (rate(%s_bucket{%s}[])))", percent, histogram, labels)
		p.queries = append(p.queries, query{fmt.Sprint("p", percent), expression})
	}
	return p
}

func rows() []row {
	return []row{
		{"Cluster", []panel{
			figure("Nodes ready", "sum(stela_application_ready{}) or vector(0)"),
			figure("Topics", "max(stela_cluster_topics{})"),
			figure("Partitions", "max(stela_cluster_partitions{})"),
			figure("Without a leader", "sum(stela_cluster_unavailable_partitions{})"),
			figure("Under-replicated", "sum(kafka_topic_partition_under_replicated_partition{})"),
			figure("Kafka connections", "sum(stela_kafka_connections{})"),
		}},
		{"Traffic", []panel{
			{"Throughput", "Bps", []query{
				{"Kafka in", "sum(rate(stela_kafka_received_bytes_total{}[]))"},
				{"Kafka out", "sum(rate(stela_kafka_sent_bytes_total{}[]))"},
				{"HTTP in", "sum(rate(stela_http_received_bytes_total{}[]))"},
				{"HTTP out", "sum(rate(stela_http_sent_bytes_total{}[]))"},
			}},
			{"Kafka records produced, top 10 topics", "cps", []query{{"{{topic}}", "topk(10, sum by (topic) (rate(stela_kafka_records_produced_total{}[])))"}}},
			{"Kafka records fetched, top 10 topics", "cps", []query{{"{{topic}}", "topk(10, sum by (topic) (rate(stela_kafka_records_fetched_total{}[])))"}}},
			quantiles("Kafka produce latency", "stela_kafka_request_latency_seconds", `request="produce"`),
			{"Kafka errors", "reqps", []query{{"errors", "sum(rate(stela_kafka_request_errors_total{}[]))"}}},
			perNode("Kafka connections per node", "short", "stela_kafka_connections{}"),
			quantiles("HTTP write latency", "stela_http_request_latency_seconds", `route=~"stream_append|topic_append|records_write"`),
			{"HTTP responses", "reqps", []query{{"{{status}}", "sum by (status) (rate(stela_http_responses_total{}[]))"}}},
			perNode("Examined by HTTP reads and searches", "Bps", "rate(stela_http_scanned_bytes_total{}[])"),
		}},
		{"Consumers", []panel{
			{"Lag, top 10", "short", []query{{"{{group}} on {{topic}}", "topk(10, max by (group, topic) (stela_kafka_consumer_group_lag{}))"}}},
			{"Members, top 10", "short", []query{{"{{group}}", "topk(10, max by (group) (stela_kafka_consumer_group_consumers{}))"}}},
			perNode("HTTP subscriptions", "short", "stela_http_subscriptions{}"),
		}},
		{"Queues", []panel{
			perQueue("Backlog", "short", "stela_queue_backlog_records{}"),
			perQueue("Age of the oldest record", "s", "stela_queue_oldest_age_seconds{}"),
			perQueue("In flight", "short", "stela_queue_in_flight_records{}"),
			perQueue("Delayed", "short", "stela_queue_delayed_records{}"),
			{"Outcomes", "cps", []query{
				{"accepted", "sum(rate(stela_queue_accepted_records_total{}[]))"},
				{"retried", "sum(rate(stela_queue_retried_records_total{}[]))"},
				{"given up", "sum(rate(stela_queue_failed_records_total{}[]))"},
				{"expired", "sum(rate(stela_queue_expired_records_total{}[]))"},
			}},
			perQueue("Dead letters", "short", "stela_queue_dead_letters{}"),
		}},
		{"Services", []panel{
			// The nodes report this lag, so it stays while all instances are down.
			{"Lag of entities", "short", []query{{
				"{{group}}",
				"sum by (group) (max by (group, topic) (stela_kafka_consumer_group_lag{})) and on (group) stela_kafka_consumer_group_display_only{} == 1",
			}}},
			perService("Lag of running instances, with read models", "short", "max", "stela_service_lag_events"),
			perService("Age of the oldest work", "s", "max", "stela_service_lag_seconds"),
			perService("Failing calls", "short", "sum", "stela_service_failing_calls"),
			perService("Most overdue timer", "s", "max", "stela_service_overdue_timer_seconds"),
			perService("Parked events and inputs", "short", "max", "stela_service_parked_events"),
		}},
		{"Storage", []panel{
			perNode("Disk used", "percentunit", "1 - stela_storage_disk_free_bytes{} / stela_storage_disk_total_bytes{}"),
			perNode("Time per sync", "s", "rate(stela_log_sync_seconds_total{}[]) / rate(stela_log_syncs_total{}[])"),
			perNode("Syncs", "ops", "rate(stela_log_syncs_total{}[])"),
			perNode("Written", "Bps", "rate(stela_log_written_bytes_total{}[])"),
			perNode("Read for consumers that are behind", "Bps", "rate(stela_log_extent_read_bytes_total{}[])"),
			perNode("Read by the cleaner", "Bps", "rate(stela_compaction_read_bytes_total{}[])"),
		}},
		{"Replication", []panel{
			perNode("Shards led", "short", "sum by (instance) (stela_raft_leader{})"),
			{"Follower lag in entries", "short", []query{{"node {{node}}", "max by (node) (stela_raft_follower_lag_entries{})"}}},
			perNode("Leadership changes", "short", "sum by (instance) (increase(stela_raft_leadership_changes_total{}[]))"),
		}},
		{"Backup", []panel{
			perNode("Age of the continuous backup", "s", "stela_backup_age_seconds{}"),
			perNode("Uploaded", "Bps", "rate(stela_backup_uploaded_bytes_total{}[])"),
			perNode("Failures", "short", "increase(stela_backup_failures_total{}[])"),
		}},
		{"Tier", []panel{
			{"Tiered topics", "bytes", []query{
				{"local", "sum(max by (topic) (stela_tier_local_bytes{}))"},
				{"cold", "sum(max by (topic) (stela_tier_cold_bytes{}))"},
			}},
			perNode("Upload delay", "s", "stela_tier_upload_delay_seconds{}"),
			perNode("Failures of the tier", "short", "increase(stela_tier_failures_total{}[])"),
			perNode("Uploaded to the tier", "Bps", "rate(stela_tier_uploaded_bytes_total{}[])"),
			perNode("Downloaded from the tier", "Bps", "rate(stela_tier_downloaded_bytes_total{}[])"),
			perNode("Cache for cold records", "bytes", "stela_tier_cache_bytes{}"),
		}},
		{"Maintenance", []panel{
			{"Nodes joining, draining or leaving", "short", []query{{"nodes", "max(stela_cluster_nodes_changing{})"}}},
			perNode("Data shards", "short", "stela_cluster_data_shards{}"),
			{"Retention paused", "bool_yes_no", []query{{"paused", "max(stela_retention_paused{})"}}},
		}},
		{"Processes", []panel{
			perNode("CPU cores", "short", "rate(process_cpu_seconds_total{}[])"),
			perNode("Memory", "bytes", "process_resident_memory_bytes{}"),
			perNode("Clock ahead", "s", "stela_node_clock_ahead_seconds{}"),
		}},
	}
}
