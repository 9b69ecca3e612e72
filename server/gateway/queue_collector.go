package gateway

import (
	"context"
	"slices"

	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/server/meta"
	"github.com/stela-db/stela/server/queue"
)

// maxQueueMetrics is how many queues of one node get metrics.
const maxQueueMetrics = 2000

// newQueueCollector returns the function that emits the metrics of the queues that this node
// coordinates. It asks the leaders of their partitions, so that each series covers a whole queue.
func newQueueCollector(config *Config) func(metrics.Emit) {
	desc := func(kind metrics.Kind, name, help string) *metrics.Desc {
		return metrics.NewDesc(kind, "stela_queue_"+name, help, "queue")
	}
	descs := []*metrics.Desc{
		desc(metrics.KindGauge, "backlog_records", "Records that the queue has not settled, including those in flight and delayed."),
		desc(metrics.KindGauge, "in_flight_records", "Records that workers have locked."),
		desc(metrics.KindGauge, "delayed_records", "Records that wait for their due time or their next retry."),
		desc(metrics.KindGauge, "dying_records", "Records that were given up, and whose dead letters are not stored yet."),
		desc(metrics.KindGauge, "dead_letters", "Records of the dead-letter topic that no redrive has looked at."),
		desc(metrics.KindGauge, "oldest_age_seconds", "The age of the oldest record that is not settled, by its timestamp."),
		desc(metrics.KindGauge, "members", "Kafka clients that consume the queue. HTTP workers are not members."),
		desc(metrics.KindCounter, "accepted_records_total", "Records that workers have accepted."),
		desc(metrics.KindCounter, "retried_records_total", "Deliveries that were released or timed out, and will be repeated."),
		desc(metrics.KindCounter, "failed_records_total", "Records that were rejected or reached the delivery limit."),
		desc(metrics.KindCounter, "expired_records_total", "Records that retention removed before they were settled."),
	}
	return func(emit metrics.Emit) {
		ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
		defer cancel()
		members := config.Queues.Coordinated()
		queues := slices.DeleteFunc(slices.Collect(config.Broker.View().Groups()), func(g *meta.Group) bool {
			_, here := members[g.Name]
			return !here
		})
		descriptions, err := config.Queues.Describe(ctx, queues[:min(len(queues), maxQueueMetrics)]...)
		if err != nil {
			return // A sum that lacks partitions would look like a counter that was reset.
		}
		for _, d := range descriptions {
			var total queue.Status
			for _, p := range d.Partitions {
				total.Add(&p.Status)
			}
			c := countsOf(&total, config.Broker.Now().UnixMilli())
			for i, value := range []float64{
				float64(c.Backlog), float64(c.InFlight), float64(c.Delayed), float64(c.Dying), float64(d.DeadLetters), float64(c.OldestAgeMs) / 1000,
				float64(members[d.Name]), float64(c.Accepted), float64(c.Retried), float64(c.Failed), float64(c.Expired),
			} {
				emit(descs[i], value, d.Name)
			}
		}
	}
}
