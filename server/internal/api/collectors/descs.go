package collectors

import "github.com/stela-db/stela/internal/metrics"

// metricDescs describe the metrics that are read at a scrape. The exporter fields have the names of
// kafka_exporter. Its sums are untyped here, because promtool rejects the suffix _sum for a gauge.
// Redpanda's consumer_group_lag_sum is called consumer_group_lag.
type metricDescs struct {
	build, uptime, ready, clockAhead *metrics.Desc

	peerConnected                                                       *metrics.Desc
	raftLeader, raftTerm, raftChanges, raftCommit, raftApplied, raftLag *metrics.Desc
	raftDelay, peerRoundTrip                                            *metrics.Desc

	maxOffset, underReplicated *metrics.Desc

	brokers, topics, partitionCount, unavailable, level *metrics.Desc

	groupMembers, groupCommitted, groupLag, groupLagMax, groupLeftOut *metrics.Desc
	groupDisplayOnly                                                  *metrics.Desc

	exporterBrokers, exporterBrokerInfo, exporterPartitions   *metrics.Desc
	exporterCurrent, exporterOldest, exporterLeader           *metrics.Desc
	exporterReplicas, exporterInSync, exporterUnderReplicated *metrics.Desc
	exporterGroupOffset, exporterGroupLag, exporterMembers    *metrics.Desc
	exporterOffsetSum, exporterLagSum, exporterPreferred      *metrics.Desc
}

func newMetricDescs() metricDescs {
	gauge := func(name, help string, labels ...string) *metrics.Desc {
		return metrics.NewDesc(metrics.KindGauge, name, help, labels...)
	}
	counter := func(name, help string, labels ...string) *metrics.Desc {
		return metrics.NewDesc(metrics.KindCounter, name, help, labels...)
	}
	return metricDescs{
		build:  gauge("stela_application_build", "Always 1; the labels carry version and build.", "version", "go_version"),
		uptime: counter("stela_application_uptime_seconds_total", "Time since the node started."),
		ready:  gauge("stela_application_ready", "1 when the node has joined, has caught up and can serve."),

		clockAhead: gauge("stela_node_clock_ahead_seconds", "How far the node's clock is ahead of the cluster's agreed time; negative when it is behind."),

		peerConnected: gauge("stela_raft_peer_connected", "1 when the other node is connected.", "node"),
		raftLeader:    gauge("stela_raft_leader", "1 when this node leads the shard; shard 0 is the metadata.", "shard"),
		raftTerm:      gauge("stela_raft_term", "The shard's term, which every election raises.", "shard"),
		raftChanges:   counter("stela_raft_leadership_changes_total", "Times this node gained or lost leadership of the shard.", "shard"),
		raftCommit:    gauge("stela_raft_commit_index", "The last entry that is known to be committed.", "shard"),
		raftApplied:   gauge("stela_raft_applied_index", "The last entry applied on this node.", "shard"),
		raftDelay:     gauge("stela_raft_follower_lag_seconds", "The time since a follower had all committed entries of the shards that this node leads: 0 if it has them, +Inf if that was before the last election.", "node"),
		peerRoundTrip: gauge("stela_raft_peer_round_trip_seconds", "The network's round trip to a connected node.", "node"),
		raftLag:       gauge("stela_raft_follower_lag_entries", "How many entries a follower is behind, as seen by this leader.", "shard", "node"),

		maxOffset:       gauge("stela_kafka_max_offset", "The offset after the last committed record.", "topic", "partition"),
		underReplicated: gauge("stela_kafka_under_replicated_replicas", "Replicas that are not reachable or far behind.", "topic", "partition"),

		brokers:        gauge("stela_cluster_brokers", "Registered brokers."),
		topics:         gauge("stela_cluster_topics", "Topics."),
		partitionCount: gauge("stela_cluster_partitions", "Partitions of all topics."),
		unavailable:    gauge("stela_cluster_unavailable_partitions", "Partitions without a leader."),
		level:          gauge("stela_cluster_feature_level", "The feature level, which rises once all nodes run a newer release."),

		groupMembers:     gauge("stela_kafka_consumer_group_consumers", "Members of the group.", "group"),
		groupDisplayOnly: gauge("stela_kafka_consumer_group_display_only", "1 if the group is that of a service, whose offsets only show its lag.", "group"),
		groupCommitted:   gauge("stela_kafka_consumer_group_committed_offset", "Committed offset.", "group", "topic", "partition"),
		groupLag:         gauge("stela_kafka_consumer_group_lag", "Consumer lag in records, summed over the topic's partitions. Without a committed offset, all records count.", "group", "topic"),
		groupLagMax:      gauge("stela_kafka_consumer_group_lag_max", "The largest consumer lag in records among the topic's partitions.", "group", "topic"),
		groupLeftOut:     gauge("stela_kafka_consumer_group_series_left_out", "Groups, topics and partitions of groups that are left out of these metrics because there are too many.", "of"),

		exporterBrokers:         gauge("kafka_brokers", "Number of brokers that are reachable."),
		exporterBrokerInfo:      gauge("kafka_broker_info", "Information about a reachable broker.", "id", "address"),
		exporterPartitions:      gauge("kafka_topic_partitions", "Number of partitions of the topic.", "topic"),
		exporterCurrent:         gauge("kafka_topic_partition_current_offset", "The offset after the partition's last record.", "topic", "partition"),
		exporterOldest:          gauge("kafka_topic_partition_oldest_offset", "The oldest retained offset.", "topic", "partition"),
		exporterLeader:          gauge("kafka_topic_partition_leader", "The partition's leader, or -1.", "topic", "partition"),
		exporterPreferred:       gauge("kafka_topic_partition_leader_is_preferred", "1 when the first replica leads. Without --spread-leaders, 0 is normal.", "topic", "partition"),
		exporterReplicas:        gauge("kafka_topic_partition_replicas", "Number of replicas.", "topic", "partition"),
		exporterInSync:          gauge("kafka_topic_partition_in_sync_replica", "Number of replicas that are in sync.", "topic", "partition"),
		exporterUnderReplicated: gauge("kafka_topic_partition_under_replicated_partition", "1 when a replica is not in sync.", "topic", "partition"),

		exporterGroupOffset: gauge("kafka_consumergroup_current_offset", "Committed offset.", "consumergroup", "topic", "partition"),
		exporterGroupLag:    gauge("kafka_consumergroup_lag", "Records after the committed offset.", "consumergroup", "topic", "partition"),
		exporterOffsetSum:   metrics.NewDesc(metrics.KindUntyped, "kafka_consumergroup_current_offset_sum", "Committed offsets, summed over the topic's partitions.", "consumergroup", "topic"),
		exporterLagSum:      metrics.NewDesc(metrics.KindUntyped, "kafka_consumergroup_lag_sum", "Records after the committed offsets, summed over the topic's partitions.", "consumergroup", "topic"),
		exporterMembers:     gauge("kafka_consumergroup_members", "Members of the group.", "consumergroup"),
	}
}
