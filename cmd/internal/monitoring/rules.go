// Package monitoring has the alerts for Prometheus and the dashboard for Grafana that 'stela generate'
// prints. Both tell clusters apart by the label job.
package monitoring

import (
	"fmt"
	"io"

	"go.yaml.in/yaml/v3"
)

// An Alert is a condition that needs an operator.
type Alert struct {
	Name, Expression string
	For              string // how long the condition must hold
	Critical         bool   // Clients are affected, or data is at risk.
	Summary          string // a template of Prometheus
	NextStep         string
}

// Alerts returns all alerts. The thresholds for disks, clocks, backups and tiers are also those of the console.
func Alerts() []Alert {
	const instance = "{{ $labels.instance }}"
	clusters := jobsWith("stela_application_ready", "StelaNodeDown")
	// An operator causes these problems of the health on purpose. Two alerts divide all problems by
	// this pattern, so that a new one needs no rule of its own.
	const planned = `"joining|leaving|drained|retention-paused|crowded-rack|tier-unchecked"`
	const askHealth = "'stela cluster health' names the most serious problem and the next step."
	const askLink = "'stela link status' and the log of the link have the cause."
	const askService = "The service's command 'status' says which, and its log has any errors."
	const surveyed = "stela_link_status_timestamp_seconds"
	return []Alert{
		{
			"StelaUnavailable", "max by (job) (stela_health_status) == 2", "1m", true,
			"Some writes fail.", askHealth,
		},
		{
			"StelaHealthProblem", "max by (job, problem) (stela_health_problem{problem!~" + planned + "}) > 0", "5m", false,
			"The health report names the problem {{ $labels.problem }}.", askHealth,
		},
		{
			"StelaPlannedStateLasts", "max by (job, problem) (stela_health_problem{problem=~" + planned + "}) > 0", "1d", false,
			"The health report has named {{ $labels.problem }} for a day.", askHealth,
		},
		{
			"StelaNoController", "(" + clusters + " unless on (job) stela_cluster_brokers) or on () absent(stela_cluster_brokers)", "1m", true,
			"No node leads the metadata, or Prometheus reaches none.", "Start the missing nodes, and check the scrape config.",
		},
		{
			"StelaNodeDown", "up == 0 and on (job) " + clusters, "2m", false,
			"Prometheus cannot scrape " + instance + ".", "Start it, or check its --http address and the login of Prometheus.",
		},
		{
			"StelaPartitionsUnavailable", "sum by (job) (stela_cluster_unavailable_partitions) > 0", "1m", true,
			"{{ $value }} partitions have no leader.", "Start the missing nodes.",
		},
		{
			"StelaNodeNotReady", "stela_application_ready == 0", "1m", true,
			instance + " cannot serve requests.", "Its /health/ready has the reason.",
		},
		{
			"StelaNodeUnreachable", "min by (job, node) (stela_raft_peer_connected) == 0", "2m", false,
			"Node {{ $labels.node }} is unreachable for another node.", "Start it, or check the network between the nodes.",
		},
		{
			"StelaUnderReplicated", "sum by (job) (kafka_topic_partition_under_replicated_partition) > 0", "5m", false,
			"{{ $value }} partitions have a replica that is offline or far behind.", "Find the node with 'stela cluster status'.",
		},
		{
			"StelaFollowerLagging", "max by (job, node) (stela_raft_follower_lag_seconds) > 30", "2m", false,
			"Node {{ $labels.node }} is more than 30 seconds behind, so a take-over on it would lose those writes.", "Check its disk and the network between the nodes.",
		},
		{
			"StelaDiskFilling", "stela_storage_disk_free_bytes / stela_storage_disk_total_bytes < 0.15", "5m", false,
			instance + " has {{ $value | humanizePercentage }} of its disk left.", "Delete topics, shorten their retention, or enlarge the disk.",
		},
		{
			"StelaDiskDamaged", "increase(stela_log_damaged_total[1h]) > 0", "0m", false,
			"The disk of " + instance + " has returned damaged data.", "The node repairs it from the others. Check the disk.",
		},
		{
			"StelaDamageUnrepaired", "stela_log_unrepaired > 0", "5m", true,
			instance + " has damaged data that it could not repair yet.", "Check that the other nodes run, and replace the disk.",
		},
		{
			"StelaSlowSyncs", "rate(stela_log_sync_seconds_total[5m]) / rate(stela_log_syncs_total[5m]) > 0.1", "5m", false,
			"Syncs on " + instance + " take {{ $value | humanizeDuration }}.", "Check the disk, since writes wait for it.",
		},
		{
			"StelaClockWrong", "abs(stela_node_clock_ahead_seconds) > 5", "5m", false,
			"The clock of " + instance + " is off by {{ $value | humanizeDuration }}.", "Check its time synchronization.",
		},
		{
			"StelaLeadershipFlapping", "increase(stela_raft_leadership_changes_total[10m]) > 5", "0m", false,
			instance + " keeps gaining and losing shard {{ $labels.shard }}.", "Check the network and the sync times.",
		},
		{
			"StelaCertificateExpiring", "stela_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400", "0m", false,
			"The certificate of " + instance + " expires in {{ $value | humanizeDuration }}.", "Renew it; see 'stela cert --help'.",
		},
		{
			"StelaBackupBehind", "max by (job) (stela_backup_age_seconds) > 60", "1m", true,
			"The continuous backup is {{ $value | humanizeDuration }} behind.", "Check its location and credentials; the console's overview has the reason.",
		},
		{
			"StelaTierProblem", "max by (job) (stela_tier_problem) > 0", "2m", true,
			"The tier fails, or its bucket has a harmful setting.", "'stela cluster health' and the logs of the nodes have the reason.",
		},
		{
			"StelaTierBehind", "max by (job) (stela_tier_upload_delay_seconds) > 60", "5m", false,
			"Uploads to the tier have been behind for {{ $value | humanizeDuration }}.", "Check the store and the network before the disks fill up.",
		},
		{
			"StelaRetentionPaused", "max by (job) (stela_retention_paused) > 0", "1d", false,
			"Retention has been paused for a day, so no records expire.", "Run 'stela cluster config set log.retention.paused=false'.",
		},
		{
			"StelaNodeChangeStuck", "max by (job) (stela_cluster_nodes_changing) > 0", "6h", false,
			"Nodes have been joining, draining or leaving for six hours.", "'stela cluster status' shows their progress. Resume a drained node after its maintenance.",
		},
		{
			"StelaConsumerLagging", "stela_kafka_consumer_group_lag_max > 100000", "10m", false,
			"Group {{ $labels.group }} is {{ $value | humanize }} records behind in {{ $labels.topic }}.", "Check its consumers, or adjust this threshold to the topic.",
		},
		{
			// Without the series of single partitions, the lag of each topic is still reported.
			"StelaConsumerLagOmitted", `max by (job) (stela_kafka_consumer_group_series_left_out{of!="partition"}) > 0`, "30m", false,
			"There are too many consumer groups, so the metrics omit the lag of some.", "Delete abandoned groups with 'stela group delete'.",
		},
		{
			// A busy queue often has a few letters on their way, so only a queue that stores none is stuck.
			"StelaDeadLettersStuck", "max by (job, queue) (stela_queue_dying_records > 0 and changes(stela_queue_dead_letters[5m]) == 0)", "5m", false,
			"Queue {{ $labels.queue }} cannot store {{ $value }} dead letters.", "'stela queue describe' has the reason.",
		},
		{
			// A queue's series moves with its coordinator, so the subquery first joins those of all nodes.
			"StelaQueueRecordsExpired", "increase(max by (job, queue) (stela_queue_expired_records_total)[1h:1m]) > 0", "0m", true,
			"Retention has removed records that queue {{ $labels.queue }} had not settled.", "Add workers, or raise the retention of its topics.",
		},
		{
			// This counts records rather than dead letters, because a queue without a dead-letter topic drops them.
			"StelaQueueRecordsFailed", "increase(max by (job, queue) (stela_queue_failed_records_total)[1h:1m]) > 0", "0m", false,
			"Queue {{ $labels.queue }} has given up records.",
			"If it has a dead-letter topic, 'stela queue peek --dead' shows their errors, and 'stela queue redrive' delivers them again.",
		},
		{
			// A record that waits for a retry or is in flight may be old although the workers keep up.
			"StelaQueueBacklogOld", "max by (job, queue) (stela_queue_oldest_age_seconds > 3600 and stela_queue_backlog_records - stela_queue_in_flight_records > stela_queue_delayed_records)", "10m", false,
			"The oldest record of queue {{ $labels.queue }} is {{ $value | humanizeDuration }} old.", "Check its workers, or adjust this threshold to the queue.",
		},
		{
			// The other alerts of an instance end when it does.
			"StelaServiceDown", "up == 0 and on (job) " + jobsWith("stela_service_ready", "StelaServiceDown"), "5m", false,
			"Prometheus cannot scrape the service on {{ $labels.instance }}.", "Start it, or remove it from the scrape config.",
		},
		{
			// The nodes report this, so it also covers a service that has left the scrape config with its last instance.
			"StelaServiceInputsWaiting", "sum by (job, group) (max by (job, group, topic) (stela_kafka_consumer_group_lag)) > 0 and on (job, group) " +
				"(stela_kafka_consumer_group_display_only == 1 and stela_kafka_consumer_group_consumers == 0)", "5m", false,
			"The service of group {{ $labels.group }} has no instance, and {{ $value | humanize }} records wait for it.",
			"Start it. If it is gone for good, delete its group with 'stela group delete'.",
		},
		{
			// Pending calls count towards the lag, but have alerts of their own.
			"StelaServiceLagging", "max by (job, service, instance) (stela_service_lag_seconds > 60 and stela_service_lag_seconds > stela_service_pending_call_seconds)", "5m", false,
			"Service {{ $labels.service }} on {{ $labels.instance }} is {{ $value | humanizeDuration }} behind the log.",
			"Its command 'status' says what holds it up. If it is only too slow, add instances.",
		},
		{
			// One instance that sees the views folded is enough, since another may have lost its connection.
			"StelaServiceViewsFrozen", "min by (job, service) (stela_service_unfolded_view_seconds) > 60", "5m", false,
			"No instance has folded the views of {{ $labels.service }} for {{ $value | humanizeDuration }}.",
			"Its command 'status' says what holds it up. New events and erasures do not reach the views meanwhile.",
		},
		{
			"StelaServiceEventsParked", "max by (job, service) (stela_service_parked_events) > 0", "5m", false,
			"Service {{ $labels.service }} has parked {{ $value }} events.", "Its command 'parked' lists them with their errors.",
		},
		{
			// A skipped event stays in the log, so the alert lasts for a day after its offset first appears.
			"StelaServiceEventSkipped", "max by (job, service, topic, partition) (stela_service_foreign_event_offset) unless " +
				"max by (job, service, topic, partition) (stela_service_foreign_event_offset) <= " +
				"max by (job, service, topic, partition) (max_over_time(stela_service_foreign_event_offset[1d] offset 1d))", "1m", false,
			`Service {{ $labels.service }} has skipped the foreign event at offset {{ $value | printf "%.0f" }} of topic {{ $labels.topic }}, partition {{ $labels.partition }}.`,
			"Have its writer send a command to the service instead.",
		},
		{
			"StelaServiceInputsLost", "max by (job, service) (stela_service_lost_input_streams) > 0", "1m", false,
			"{{ $value }} streams of service {{ $labels.service }} have decided on inputs that the log has lost.", askService,
		},
		{
			"StelaServiceCallsFailing", "sum by (job, service) (stela_service_failing_calls) > 0", "5m", false,
			"{{ $value }} calls of service {{ $labels.service }} fail.", "Its command 'calls' lists them with their errors.",
		},
		{
			"StelaServiceCallsStuck", "max by (job, service, instance) (stela_service_pending_call_seconds) > 600", "1m", false,
			"A call of service {{ $labels.service }} on {{ $labels.instance }} has had no outcome for {{ $value | humanizeDuration }}.", askService,
		},
		{
			"StelaServiceCallsDiscarded", "max by (job, service) (increase(stela_service_discarded_calls_total[1h])) > 0", "1m", false,
			"A refusal or an erasure has ended calls of service {{ $labels.service }} that may have had an effect.",
			"GET /ops/aside on its instances names the streams. Compare them with the other system.",
		},
		{
			"StelaServiceTimersFailing", "max by (job, service, instance) (stela_service_failing_timers) > 0", "5m", false,
			"{{ $value }} timers of service {{ $labels.service }} fail on {{ $labels.instance }}.", askService,
		},
		{
			"StelaServiceTimersOverdue", "max by (job, service, instance) (stela_service_overdue_timer_seconds) > 60", "5m", false,
			"A timer of service {{ $labels.service }} on {{ $labels.instance }} has been due for {{ $value | humanizeDuration }}.", askService,
		},
		{
			"StelaServiceTimersRefused", "sum by (job, service) (increase(stela_service_refused_timers_total[1h])) > 0", "1m", false,
			"A handler of service {{ $labels.service }} has refused a timer, which has ended without starting a next one.", askService,
		},
		{
			"StelaServiceBackfillFailing", "max by (job, service, instance) (stela_service_failing_backfills) > 0", "5m", false,
			"A backfill of service {{ $labels.service }} fails in {{ $value }} streams on {{ $labels.instance }}.", askService,
		},
		{
			// A topic that is retried changes between these states.
			"StelaLinkStalled", `max by (job, topic) (stela_link_topic_state{state!~"copying|promoted"})`, "5m", true,
			"The link does not copy topic {{ $labels.topic }}.", askLink,
		},
		{
			// A link may have a job of its own, and is stopped on purpose once no topic of its cluster is closed.
			"StelaLinkDown", "(up == 0 or time() - " + surveyed + " > 300) and on (job, instance) " +
				"(max_over_time(stela_link_target_info[1d]) and on (cluster_id) (stela_cluster_info and on (job) stela_closed_topics > 0))", "2m", true,
			"The link " + instance + " has ended, or cannot compare its clusters.", "Start 'stela link run' again, or read its log.",
		},
		{
			// The nodes' metrics also show the end of a link that Prometheus has never scraped, or has forgotten.
			"StelaClosedTopicsIdle", "max by (job) (stela_closed_topics) > 0 and sum by (job) (rate(stela_placed_records_total[5m])) == 0 " +
				"unless on (job) (stela_cluster_info and on (cluster_id) stela_link_target_info)", "5m", false,
			"{{ $value }} closed topics get no records, and Prometheus sees no link.", "Run 'stela link run' with --metrics and scrape it, or repeat an import or a restore that has stopped.",
		},
	}
}

// jobsWith selects the jobs whose targets serve a metric. A job that is down reports nothing, so it is known only
// from the past day. Its alert keeps it known after that, until its targets are removed from the scrape config.
func jobsWith(metric, downAlert string) string {
	return fmt.Sprintf("group by (job) (max_over_time(%s[1d]) or max_over_time(ALERTS{alertname=%q}[1d]))", metric, downAlert)
}

// WriteRules writes the alerts as a rule file of Prometheus.
func WriteRules(w io.Writer) error {
	type rule struct {
		Alert, Expr, For    string
		Labels, Annotations map[string]string
	}
	type group struct {
		Name  string
		Rules []rule
	}
	all := group{Name: "stela"}
	for _, a := range Alerts() {
		severity := "warning"
		if a.Critical {
			severity = "critical"
		}
		all.Rules = append(all.Rules, rule{
			a.Name, a.Expression, a.For, map[string]string{"severity": severity}, map[string]string{"summary": a.Summary, "description": a.NextStep},
		})
	}
	encoder := yaml.NewEncoder(w)
	encoder.SetIndent(2)
	if err := encoder.Encode(map[string][]group{"groups": {all}}); err != nil {
		return fmt.Errorf("write the rules: %w", err)
	}
	return encoder.Close()
}
