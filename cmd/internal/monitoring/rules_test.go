package monitoring_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/stela-db/stela/cmd/internal/monitoring"
)

// testSlowAlerts gives promtool the series of conditions that take too long to wait for.
func testSlowAlerts(t *testing.T) {
	type object = map[string]any
	type series = map[string]string // in promtool's notation, with one value a minute
	const a, b = `{job="j",instance="a"}`, `{job="j",instance="b"}`
	const queueOnA, queueOnB = `{job="j",instance="a",queue="q"}`, `{job="j",instance="b",queue="q"}`
	const linkToX = `stela_link_target_info{job="j",instance="a",cluster_id="x"}`
	tests := map[string][]object{} // by alert
	for _, test := range []struct {
		alert         string
		input         series
		quiet, firing string // the times at which the alert must not and must fire
	}{
		{"StelaUnavailable", series{"stela_health_status" + a: "1x5 2x5"}, "5m", "8m"},
		{"StelaHealthProblem", series{
			`stela_health_problem{job="j",problem="of-a-later-release"}`: "0x10 1x10", `stela_health_problem{job="j",problem="drained"}`: "1x21",
		}, "12m", "17m"},
		{"StelaPlannedStateLasts", series{`stela_health_problem{job="j",problem="retention-paused"}`: "1x1500"}, "23h", "24h1m"},
		{"StelaBackupBehind", series{
			"stela_backup_age_seconds" + a: "10x10 70+60x10", "stela_backup_age_seconds" + b: "0x21",
		}, "10m", "14m"},
		{"StelaRetentionPaused", series{ // The restart of a node does not begin another day.
			"stela_retention_paused" + a: "1x600 _x30 1x900", "stela_retention_paused" + b: "1x900 _x30 1x600",
		}, "23h", "24h1m"},
		{"StelaTierProblem", series{"stela_tier_problem" + a: "0 1 1 0 1 1 0 0", "stela_tier_problem" + b: "0x5 1 1"}, "2m", "7m"},
		{"StelaTierBehind", series{"stela_tier_upload_delay_seconds" + a: "10x10 70+60x10"}, "14m", "17m"},
		{"StelaNodeChangeStuck", series{"stela_cluster_nodes_changing" + a: "1x300 0x10 1x400"}, "7h", "11h15m"},
		{"StelaConsumerLagOmitted", series{
			`stela_kafka_consumer_group_series_left_out{job="j",of="partition"}`: "9x80", `stela_kafka_consumer_group_series_left_out{job="j",of="group"}`: "0x40 1x40",
		}, "60m", "75m"},
		{"StelaDeadLettersStuck", series{
			"stela_queue_dying_records" + queueOnA: "3x40", "stela_queue_dead_letters" + queueOnA: "0+1x20 20x20",
		}, "20m", "32m"},
		{"StelaQueueRecordsExpired", series{ // The queue's move to another coordinator is no increase.
			"stela_queue_expired_records_total" + queueOnA: "5x10 stale", "stela_queue_expired_records_total" + queueOnB: "_x11 5x10 9x10",
		}, "20m", "25m"},
		{"StelaQueueRecordsFailed", series{
			"stela_queue_failed_records_total" + queueOnA: "5x10 stale", "stela_queue_failed_records_total" + queueOnB: "_x11 5x10 6x10",
		}, "20m", "25m"},
		{"StelaQueueBacklogOld", series{ // At first, all of the backlog is in flight or delayed.
			"stela_queue_oldest_age_seconds" + queueOnA: "4000+60x40", "stela_queue_backlog_records" + queueOnA: "5x20 6x20",
			"stela_queue_in_flight_records" + queueOnA: "2x40", "stela_queue_delayed_records" + queueOnA: "3x40",
		}, "20m", "32m"},
		{"StelaServiceDown", series{"up" + a: "1x10 0x10", "stela_service_ready" + a: "1x10 stale"}, "14m", "17m"},
		{"StelaServiceDown", series{"up" + a: "0x21", "stela_service_ready" + b: "_x10 1x10"}, "9m", "17m"}, // At first, the job has no service.
		// These last for as long as Prometheus tries to scrape the job.
		{"StelaServiceDown", series{"up" + a: "1x10 0x1600 stale", "stela_service_ready" + a: "1x10 stale"}, "27h", "26h"},
		{"StelaNodeDown", series{"up" + a: "1x10 0x1600 stale", "stela_application_ready" + a: "1x10 stale"}, "27h", "26h"},
		{"StelaNoController", series{"up" + a: "1x10 0x1600", "stela_application_ready" + a: "1x10 stale", "stela_cluster_brokers" + a: "1x10 stale"}, "9m", "26h"},
		{"StelaServiceInputsWaiting", series{ // At first, the service has an instance. The other group is an ordinary one.
			`stela_kafka_consumer_group_lag{job="j",group="s",topic="t"}`: "3x20", `stela_kafka_consumer_group_lag{job="j",group="g",topic="t"}`: "3x20",
			`stela_kafka_consumer_group_consumers{job="j",group="s"}`: "1x10 0x10", `stela_kafka_consumer_group_consumers{job="j",group="g"}`: "0x20",
			`stela_kafka_consumer_group_display_only{job="j",group="s"}`: "1x20", `stela_kafka_consumer_group_display_only{job="j",group="g"}`: "0x20",
		}, "10m", "17m"},
		{"StelaServiceLagging", series{"stela_service_lag_seconds" + a: "90x20", "stela_service_pending_call_seconds" + a: "90x10 0x10"}, "10m", "17m"},
		{"StelaServiceViewsFrozen", series{ // At first, one instance still sees the views folded.
			"stela_service_unfolded_view_seconds" + a: "0+60x20",
			"stela_service_unfolded_view_seconds" + b: "3x10 63+60x10",
		}, "12m", "17m"},
		{"StelaServiceCallsFailing", series{"stela_service_failing_calls" + a: "0 1 1 0x7 2x10"}, "9m", "17m"},
		{"StelaServiceEventsParked", series{"stela_service_parked_events" + a: "0 1 1 0x7 2x10"}, "9m", "17m"},
		{"StelaServiceEventSkipped", series{"stela_service_foreign_event_offset" + a: "_x10 0x10"}, "9m", "13m"},
		{"StelaServiceEventSkipped", series{"stela_service_foreign_event_offset" + a: "7x1500 _x5 3x3 7x50 9x20"}, "25h30m", "26h10m"}, // A refold is no news.
		{"StelaServiceInputsLost", series{"stela_service_lost_input_streams" + a: "0x10 7x10"}, "9m", "13m"},
		{"StelaServiceCallsStuck", series{"stela_service_pending_call_seconds" + a: "0+60x20"}, "10m", "13m"},
		{"StelaServiceCallsDiscarded", series{"stela_service_discarded_calls_total" + a: "0x10 1x10"}, "9m", "13m"},
		{"StelaServiceTimersFailing", series{"stela_service_failing_timers" + a: "0 1 1 0x7 2x10"}, "9m", "17m"},
		{"StelaServiceTimersOverdue", series{"stela_service_overdue_timer_seconds" + a: "0 90 150 0x7 0+60x10"}, "9m", "19m"},
		{"StelaServiceTimersRefused", series{"stela_service_refused_timers_total" + a: "0x10 1x10"}, "9m", "14m"},
		{"StelaServiceBackfillFailing", series{"stela_service_failing_backfills" + a: "0 1 1 0x7 2x10"}, "9m", "17m"},
		{"StelaLinkStalled", series{
			`stela_link_topic_state{job="j",topic="t",state="copying"}`: "1x10 stale", `stela_link_topic_state{job="j",topic="t",state="stalled"}`: "_x11 1x2 stale",
			`stela_link_topic_state{job="j",topic="t",state="stopped"}`: "_x14 1x9", `stela_link_topic_state{job="j",topic="u",state="promoted"}`: "1x23",
		}, "10m", "17m"},
		{"StelaLinkDown", series{ // A link that has ended does not matter while no topic of its own cluster is closed.
			"up" + a: "1x5 0x30", "stela_link_status_timestamp_seconds" + a: "0+60x5 stale", linkToX: "1x5 stale",
			`stela_closed_topics{job="nodes"}`: "0x15 1x20", `stela_cluster_info{job="nodes",cluster_id="x"}`: "1x36",
			`stela_closed_topics{job="other"}`: "1x36", `stela_cluster_info{job="other",cluster_id="y"}`: "1x36",
		}, "15m", "20m"},
		{"StelaLinkDown", series{
			"up" + a: "1x30", "stela_link_status_timestamp_seconds" + a: "0+60x10 600x20", linkToX: "1x30",
			`stela_closed_topics{job="nodes"}`: "1x30", `stela_cluster_info{job="nodes",cluster_id="x"}`: "1x30",
		}, "14m", "19m"},
		{"StelaClosedTopicsIdle", series{ // At first, a link follows a source without new records. Another cluster's link stays.
			"stela_closed_topics" + a: "1x40", "stela_placed_records_total" + a: "7x40", `stela_cluster_info{job="j",cluster_id="x"}`: "1x40",
			`stela_link_status_timestamp_seconds{job="link"}`: "0+60x20 stale", `stela_link_target_info{job="link",cluster_id="x"}`: "1x20 stale",
			`stela_link_status_timestamp_seconds{job="other"}`: "0+60x40", `stela_link_target_info{job="other",cluster_id="y"}`: "1x40",
		}, "20m", "28m"},
		{"StelaClosedTopicsIdle", series{"stela_closed_topics" + a: "1x40", "stela_placed_records_total" + a: "0+1x20 20x20"}, "20m", "32m"},
	} {
		var input, checks []object
		for name, values := range test.input {
			input = append(input, object{"series": name, "values": values})
		}
		for count, at := range []string{test.quiet, test.firing} {
			checks = append(checks, object{
				"expr":      fmt.Sprintf(`count(ALERTS{alertname=%q, alertstate="firing", job=~"j|"}) or vector(0)`, test.alert),
				"eval_time": at, "exp_samples": []object{{"labels": "{}", "value": count}},
			})
		}
		tests[test.alert] = append(tests[test.alert], object{"interval": "1m", "input_series": input, "promql_expr_test": checks})
	}
	dir, arguments := t.TempDir(), []string{"test", "rules"}
	write := func(name string, value object) string {
		text, err := yaml.Marshal(value)
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
		return filepath.Join(dir, name)
	}
	for alert, cases := range tests {
		rules := write(alert+".yml", object{"groups": []object{{"name": "stela", "rules": rulesFor(t, alert)}}})
		arguments = append(arguments, write(alert+"_test.yml", object{"rule_files": []string{rules}, "tests": cases}))
	}
	if output, err := exec.CommandContext(t.Context(), "promtool", arguments...).CombinedOutput(); err != nil {
		t.Errorf("promtool (Debian's package prometheus has it): %v\n%s", err, output)
	}
}

// rulesFor returns the rule of an alert and those of the alerts that it reads. promtool evaluates every
// rule that it is given, for each minute of up to a day.
func rulesFor(t *testing.T, alert string) []map[string]any {
	t.Helper()
	var text bytes.Buffer
	must(t, monitoring.WriteRules(&text))
	var file struct {
		Groups []struct{ Rules []map[string]any }
	}
	must(t, yaml.Unmarshal(text.Bytes(), &file))
	rules := file.Groups[0].Rules
	own := rules[slices.IndexFunc(rules, func(rule map[string]any) bool { return rule["alert"] == alert })]
	return slices.DeleteFunc(rules, func(rule map[string]any) bool {
		return rule["alert"] != alert && !strings.Contains(fmt.Sprint(own["expr"]), fmt.Sprint(rule["alert"]))
	})
}
