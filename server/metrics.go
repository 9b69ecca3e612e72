package server

import (
	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/internal/metrics"
)

// observe registers the metrics of disk, log, index and memory that are read at each scrape. A scrape also removes the
// Kafka front's counters of deleted topics.
func (s *Server) observe(kafka *metrics.Kafka) {
	s.observeLog()
	s.observeCompaction()
	s.observeErasure()
	s.observeBackup()
	s.observeNodes()
	s.observeClosedTopics()
	var (
		diskFree    = metrics.NewDesc(metrics.KindGauge, "stela_storage_disk_free_bytes", "Free bytes of the data directory's file system.")
		diskTotal   = metrics.NewDesc(metrics.KindGauge, "stela_storage_disk_total_bytes", "Size of the data directory's file system, without reserved blocks.")
		indexBytes  = metrics.NewDesc(metrics.KindGauge, "stela_index_disk_bytes", "Bytes of the index on disk.")
		indexWrites = metrics.NewDesc(metrics.KindCounter, "stela_index_written_bytes_total", "Bytes written to tables of the index.")
		frameBytes  = metrics.NewDesc(metrics.KindGauge, "stela_frame_pool_bytes", "Memory for batches between network and disk, free buffers included.")
	)
	s.registry.Observe(func(tell metrics.Emit) {
		// A file system in memory does not know its size.
		if total, free := s.log.DiskSize(); total >= 0 {
			tell(diskFree, float64(free))
			tell(diskTotal, float64(total))
		}
		tell(indexBytes, float64(s.index.DiskBytes()))
		tell(indexWrites, float64(s.index.WrittenBytes()))
		tell(frameBytes, float64(s.pool.Bytes()))
		view := s.broker.View()
		kafka.DeleteMissingTopics(func(topic string) bool { return view.TopicByName(topic) != nil })
	})
}

func (s *Server) observeClosedTopics() {
	var (
		closed = metrics.NewDesc(metrics.KindGauge, "stela_closed_topics", "Topics that a link, an import or a topic restore has not opened yet.")
		placed = metrics.NewDesc(metrics.KindCounter, "stela_placed_records_total", "Records that this node has accepted for closed topics, at their original offsets.")
		early  = metrics.NewDesc(metrics.KindCounter, "stela_closed_topic_rejections_total", "Batches of producers that this node has rejected because their topic was closed.")
	)
	s.registry.Observe(func(tell metrics.Emit) {
		count := 0
		for topic := range s.broker.View().Topics() {
			if topic.Options.Closed {
				count++
			}
		}
		placedRecords, earlyBatches := s.broker.ClosedTopicCounts()
		tell(closed, float64(count))
		tell(placed, float64(placedRecords))
		tell(early, float64(earlyBatches))
	})
}

func (s *Server) observeNodes() {
	var (
		cluster  = metrics.NewDesc(metrics.KindGauge, "stela_cluster_info", "1 for the cluster that this node belongs to.", "cluster_id")
		shards   = metrics.NewDesc(metrics.KindGauge, "stela_cluster_data_shards", "Data shards that this node runs.")
		changing = metrics.NewDesc(metrics.KindGauge, "stela_cluster_nodes_changing", "Nodes that are joining, draining or leaving.")
		messages = metrics.NewDesc(metrics.KindCounter, "stela_cluster_messages_total", "Requests and responses sent to other nodes.")
		paused   = metrics.NewDesc(metrics.KindGauge, "stela_retention_paused", "1 while log.retention.paused keeps records from expiring, otherwise 0.")
	)
	s.registry.Observe(func(tell metrics.Emit) {
		count := 0
		for _, node := range s.replication.Roster().Nodes() {
			if s.replication.Roster().Registry().State(node) != members.Active {
				count++
			}
		}
		tell(messages, float64(s.replication.Sent().Messages.Load()))
		tell(changing, float64(count))
		if id := s.broker.ClusterID(); id != "" {
			tell(cluster, 1, id)
		}
		tell(shards, float64(s.replication.Shards()))
		if s.broker.View().IsRetentionPaused() {
			tell(paused, 1)
		} else {
			tell(paused, 0)
		}
	})
}

func (s *Server) observeCompaction() {
	var (
		partitions = metrics.NewDesc(metrics.KindCounter, "stela_compaction_partitions_total", "Passes over a compacted partition, on its leader.")
		removed    = metrics.NewDesc(metrics.KindCounter, "stela_compaction_removed_records_total", "Records that compaction removed.")
		read       = metrics.NewDesc(metrics.KindCounter, "stela_compaction_read_bytes_total", "Bytes read to compact topics, to free segments and to gather small batches.")
		written    = metrics.NewDesc(metrics.KindCounter, "stela_compaction_written_bytes_total", "Bytes rewritten to compact topics, to free segments and to gather small batches.")
		runs       = metrics.NewDesc(metrics.KindCounter, "stela_gathered_runs_total", "Small, scattered writes to a partition that its leader has copied next to each other.")
		gathered   = metrics.NewDesc(metrics.KindCounter, "stela_gathered_bytes_total", "Bytes rewritten to gather small batches.")
	)
	s.registry.Observe(func(tell metrics.Emit) {
		stats := s.broker.CompactionStats()
		tell(runs, float64(stats.GatheredRuns))
		tell(gathered, float64(stats.GatheredBytes))
		tell(partitions, float64(stats.Partitions))
		tell(removed, float64(stats.RemovedRecords))
		tell(read, float64(stats.ReadBytes))
		tell(written, float64(stats.WrittenBytes))
	})
}

func (s *Server) observeErasure() {
	var (
		pending    = metrics.NewDesc(metrics.KindGauge, "stela_erasure_pending_streams", "Streams whose erasure is not done, on their leader.")
		completed  = metrics.NewDesc(metrics.KindCounter, "stela_erasure_completed_total", "Erasures that all nodes have finished, on their leader.")
		redactions = metrics.NewDesc(metrics.KindCounter, "stela_erasure_events_total", "Events rewritten without their data, on their leader.")
		purged     = metrics.NewDesc(metrics.KindCounter, "stela_erasure_purged_segments_total", "Segments replaced by a copy without erased events.")
	)
	s.registry.Observe(func(tell metrics.Emit) {
		stats := s.broker.ErasureStats()
		tell(pending, float64(stats.Pending))
		tell(completed, float64(stats.Completed))
		tell(redactions, float64(stats.Redactions))
		tell(purged, float64(s.log.Stats().SegmentsPurged))
	})
}

func (s *Server) observeLog() {
	var (
		written  = metrics.NewDesc(metrics.KindCounter, "stela_log_written_bytes_total", "Bytes written to segments.")
		writes   = metrics.NewDesc(metrics.KindCounter, "stela_log_writes_total", "Write calls to segments.")
		zeroed   = metrics.NewDesc(metrics.KindCounter, "stela_log_zeroed_bytes_total", "Zeros written to segments before their records.")
		direct   = metrics.NewDesc(metrics.KindGauge, "stela_log_direct", "1 if segment writes bypass the page cache, otherwise 0.")
		syncs    = metrics.NewDesc(metrics.KindCounter, "stela_log_syncs_total", "Syncs of segments; each makes all queued entries durable.")
		syncTime = metrics.NewDesc(metrics.KindCounter, "stela_log_sync_seconds_total", "Time spent in syncs.")
		records  = metrics.NewDesc(metrics.KindCounter, "stela_log_records_total", "Raft entries and markers written.")
		reads    = metrics.NewDesc(metrics.KindCounter, "stela_log_disk_reads_total", "Reads of single entries that were no longer in memory.")
		removed  = metrics.NewDesc(metrics.KindCounter, "stela_log_segments_removed_total", "Segments removed because nothing in them was live.")
		segments = metrics.NewDesc(metrics.KindGauge, "stela_log_segments", "Segments on disk.")
		queued   = metrics.NewDesc(metrics.KindGauge, "stela_log_queued_records", "Entries waiting to be written.")
		tail     = metrics.NewDesc(metrics.KindGauge, "stela_log_tail_bytes", "Memory of the tail cache, which holds the newest entries.")
		recent   = metrics.NewDesc(metrics.KindGauge, "stela_log_recent_bytes", "Memory of the recent cache, which shrinks when free memory is low.")

		checked    = metrics.NewDesc(metrics.KindCounter, "stela_log_checked_bytes_total", "Bytes read from segments to find damage.")
		damaged    = metrics.NewDesc(metrics.KindCounter, "stela_log_damaged_total", "Damaged locations found in segments.")
		repaired   = metrics.NewDesc(metrics.KindCounter, "stela_log_repaired_total", "Damaged locations repaired on disk.")
		unrepaired = metrics.NewDesc(metrics.KindGauge, "stela_log_unrepaired", "Damaged locations in segments that are not repaired yet.")

		planned      = metrics.NewDesc(metrics.KindCounter, "stela_log_planned_reads_total", "Ranges loaded for readers of a small part of the log, also from the page cache.")
		plannedBytes = metrics.NewDesc(metrics.KindCounter, "stela_log_planned_read_bytes_total", "Bytes loaded for readers of a small part of the log, also from the page cache.")

		extents       = metrics.NewDesc(metrics.KindCounter, "stela_log_extents_loaded_total", "Reads into the read cache: about 1 MiB of the log, or one large entry.")
		extentBytes   = metrics.NewDesc(metrics.KindCounter, "stela_log_extent_read_bytes_total", "Bytes read for consumers that are behind.")
		extentHits    = metrics.NewDesc(metrics.KindCounter, "stela_log_extent_hits_total", "Entry reads served from the read cache.")
		extentsMemory = metrics.NewDesc(metrics.KindGauge, "stela_log_extent_bytes", "Memory of the read cache for consumers that are behind.")
	)
	s.registry.Observe(func(tell metrics.Emit) {
		stats := s.log.Stats()
		tell(written, float64(stats.BytesWritten))
		tell(writes, float64(stats.Writes))
		tell(zeroed, float64(stats.BytesZeroed))
		if stats.Direct {
			tell(direct, 1)
		} else {
			tell(direct, 0)
		}
		tell(syncs, float64(stats.Syncs))
		tell(syncTime, stats.SyncTime.Seconds())
		tell(records, float64(stats.Records))
		tell(reads, float64(stats.DiskReads))
		tell(removed, float64(stats.SegmentsRemoved))
		tell(segments, float64(stats.Segments))
		tell(queued, float64(stats.QueuedRecords))
		tell(tail, float64(stats.TailBytes))
		tell(recent, float64(stats.RecentBytes))
		tell(checked, float64(stats.Checked))
		tell(damaged, float64(stats.Damaged))
		tell(repaired, float64(stats.Repaired))
		tell(unrepaired, float64(stats.Unrepaired))
		tell(planned, float64(stats.PlannedReads))
		tell(plannedBytes, float64(stats.PlannedBytes))
		tell(extents, float64(stats.Extents.Loaded))
		tell(extentBytes, float64(stats.Extents.Bytes))
		tell(extentHits, float64(stats.Extents.Hits))
		tell(extentsMemory, float64(stats.Extents.Memory))
	})
}
