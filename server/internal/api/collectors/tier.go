package collectors

import (
	"context"

	"github.com/stela-db/stela/internal/metrics"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

func newTierCollector(b *broker.Broker) func(metrics.Emit) {
	var (
		uploaded   = metrics.NewDesc(metrics.KindCounter, "stela_tier_uploaded_bytes_total", "Bytes that this node has uploaded to the tier.")
		downloaded = metrics.NewDesc(metrics.KindCounter, "stela_tier_downloaded_bytes_total", "Bytes that this node has downloaded from the tier.")
		failures   = metrics.NewDesc(metrics.KindCounter, "stela_tier_failures_total", "Uploads, downloads, checks and deletions in the tier that failed.")
		cache      = metrics.NewDesc(metrics.KindGauge, "stela_tier_cache_bytes", "Memory of the cache for cold records.")
		delay      = metrics.NewDesc(metrics.KindGauge, "stela_tier_upload_delay_seconds", "For how long this leader has been behind with its uploads to the tier.")
		problem    = metrics.NewDesc(metrics.KindGauge, "stela_tier_problem", "1 while the tier fails or its bucket has a harmful setting, otherwise 0.")
		local      = metrics.NewDesc(metrics.KindGauge, "stela_tier_local_bytes", "Bytes of a tiered topic's batches on each node, from the leader of the metadata.", "topic")
		cold       = metrics.NewDesc(metrics.KindGauge, "stela_tier_cold_bytes", "Bytes of a tiered topic's batches in the tier, from the leader of the metadata.", "topic")
	)
	return func(emit metrics.Emit) {
		stats := b.Tier().Stats()
		emit(uploaded, float64(stats.UploadedBytes))
		emit(downloaded, float64(stats.DownloadedBytes))
		emit(failures, float64(stats.Failures))
		emit(cache, float64(stats.CacheBytes))
		emit(delay, stats.UploadDelay.Seconds())
		emit(problem, boolean(stats.Problem != "" || stats.Hazard != ""))
		if b.Controller() != b.Node() {
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout/4)
		defer cancel()
		for topic := range b.View().Topics() {
			if !topic.Options.Tiered {
				continue
			}
			if sizes, err := b.TopicSizes(ctx, topic); err == nil {
				emit(local, float64(sizes.Local), topic.Name)
				emit(cold, float64(sizes.Cold), topic.Name)
			}
		}
	}
}
