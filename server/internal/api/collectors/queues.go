package collectors

import (
	"context"
	"slices"

	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/queue"
)

// maxQueueMetrics is how many queues of one node get metrics.
const maxQueueMetrics = 2000

// newQueueCollector returns the function that emits the metrics of the queues that this node
// coordinates. It asks the leaders of their partitions, so that each series covers a whole queue.
func newQueueCollector(b *broker.Broker, service *queue.Service) func(metrics.Emit) {
	descs := []*metrics.Desc{
		metrics.NewDesc(metrics.KindGauge, "stela_queue_backlog_records", "Records that the queue has not settled, including those in flight and delayed.", "queue"),
		metrics.NewDesc(metrics.KindGauge, "stela_queue_in_flight_records", "Records that workers have locked.", "queue"),
		metrics.NewDesc(metrics.KindGauge, "stela_queue_delayed_records", "Records that wait for their due time or their next retry.", "queue"),
		metrics.NewDesc(metrics.KindGauge, "stela_queue_dying_records", "Records that were given up, and whose dead letters are not stored yet.", "queue"),
		metrics.NewDesc(metrics.KindGauge, "stela_queue_dead_letters", "Records of the dead-letter topic that no redrive has looked at.", "queue"),
		metrics.NewDesc(metrics.KindGauge, "stela_queue_oldest_age_seconds", "The age of the oldest record that is due and not settled, from its timestamp or its due time.", "queue"),
		metrics.NewDesc(metrics.KindGauge, "stela_queue_members", "Kafka clients that consume the queue. HTTP workers are not members.", "queue"),
		metrics.NewDesc(metrics.KindCounter, "stela_queue_accepted_records_total", "Records that workers have accepted.", "queue"),
		metrics.NewDesc(metrics.KindCounter, "stela_queue_retried_records_total", "Deliveries that were released or timed out, and will be repeated.", "queue"),
		metrics.NewDesc(metrics.KindCounter, "stela_queue_failed_records_total", "Records that were rejected or reached the delivery limit.", "queue"),
		metrics.NewDesc(metrics.KindCounter, "stela_queue_expired_records_total", "Records that retention removed before they were settled.", "queue"),
		metrics.NewDesc(metrics.KindCounter, "stela_queue_removed_records_total", "Records that compaction or erasure removed before they were settled.", "queue"),
		metrics.NewDesc(metrics.KindCounter, "stela_queue_cancelled_records_total", "Records that were cancelled while they waited.", "queue"),
	}
	return func(emit metrics.Emit) {
		ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
		defer cancel()
		groups := b.View().Groups()
		members := service.Coordinated(groups)
		queues := slices.DeleteFunc(slices.Collect(groups), func(g *meta.Group) bool {
			_, here := members[g.Name]
			return !here
		})
		descriptions, err := service.Describe(ctx, queues[:min(len(queues), maxQueueMetrics)]...)
		if err != nil {
			return // A sum that lacks partitions would look like a counter that was reset.
		}
		for _, d := range descriptions {
			var total queue.Status
			for _, p := range d.Partitions {
				total.Add(&p.Status)
			}
			age := total.OldestAge(b.Now().UnixMilli())
			for i, value := range []float64{
				float64(total.Backlog), float64(total.Locked), float64(total.Delayed), float64(total.Dead), float64(d.DeadLetters), float64(age) / 1000,
				float64(members[d.Name]), float64(total.Accepted), float64(total.Retried), float64(total.Failed), float64(total.Expired), float64(total.Removed), float64(total.Cancelled),
			} {
				emit(descs[i], value, d.Name)
			}
		}
	}
}
