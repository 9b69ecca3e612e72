package meta

// groupKeys returns the broker configs without effect that are about groups and transactions.
func groupKeys() []unsupportedKeys {
	return []unsupportedKeys{
		{
			reason: "The group coordinator has fixed values for this.",
			keys: []ConfigKey{
				{
					Name: "group.consumer.assignment.interval.ms", Type: TypeInt, Default: "1000", Dynamic: true, check: atLeast(0),
					Documentation: "The least time between two assignments of a consumer group.",
				},
				{Name: "group.consumer.assignors", Type: TypeList, Default: "uniform,range", Documentation: "The assignors that consumer groups can use."},
				{
					Name: "group.consumer.max.assignment.interval.ms", Type: TypeInt, Default: "15000", check: atLeast(0),
					Documentation: "The highest assignment interval that a group may set.",
				},
				{
					Name: "group.consumer.max.heartbeat.interval.ms", Type: TypeInt, Default: "15000", check: atLeast(1),
					Documentation: "The highest heartbeat interval that a group may set.",
				},
				{
					Name: "group.consumer.max.session.timeout.ms", Type: TypeInt, Default: "60000", check: atLeast(1),
					Documentation: "The highest session timeout that a group may set.",
				},
				{
					Name: "group.consumer.migration.policy", Type: TypeString, Default: "bidirectional", check: oneOfFold("disabled", "downgrade", "upgrade", "bidirectional"),
					Documentation: "Whether groups may change between the classic and the newer protocol.",
				},
				{
					Name: "group.consumer.min.assignment.interval.ms", Type: TypeInt, Default: "0", check: atLeast(0),
					Documentation: "The lowest assignment interval that a group may set.",
				},
				{
					Name: "group.consumer.min.heartbeat.interval.ms", Type: TypeInt, Default: "5000", check: atLeast(1),
					Documentation: "The lowest heartbeat interval that a group may set.",
				},
				{
					Name: "group.consumer.min.session.timeout.ms", Type: TypeInt, Default: "45000", check: atLeast(1),
					Documentation: "The lowest session timeout that a group may set.",
				},
				{
					Name: "group.coordinator.append.linger.ms", Type: TypeInt, Default: "-1", check: atLeast(-1),
					Documentation: "How long the coordinator collects records before it writes them.",
				},
				{
					Name: "group.coordinator.background.threads", Type: TypeInt, Default: "2", check: atLeast(1),
					Documentation: "Threads for background tasks of the coordinator.",
				},
				{
					Name: "group.coordinator.cached.buffer.max.bytes", Type: TypeInt, Default: "1048588", Dynamic: true, check: atLeast(524288),
					Documentation: "The largest buffer that the coordinator keeps.",
				},
				{
					Name: "group.coordinator.rebalance.protocols", Type: TypeList, Default: "classic,consumer,streams", check: someOf("consumer", "classic", "share", "streams"),
					Documentation: "The protocols that groups can use.",
				},
				{Name: "group.coordinator.threads", Type: TypeInt, Default: "4", check: atLeast(1), Documentation: "Threads of the coordinator."},
			},
		},
		{
			reason: "Offsets and transactions are stored in each shard's log, not in topics.",
			keys: []ConfigKey{
				{
					Name: "add.partitions.to.txn.retry.backoff.max.ms", Type: TypeInt, Default: "100", check: atLeast(0),
					Documentation: "How long a broker tries to add a partition to a transaction.",
				},
				{Name: "add.partitions.to.txn.retry.backoff.ms", Type: TypeInt, Default: "20", check: atLeast(1), Documentation: "The pause between these attempts."},
				{
					Name: "offsets.commit.timeout.ms", Type: TypeInt, Default: "5000", check: atLeast(1),
					Documentation: "How long a commit of offsets waits for the replicas.",
				},
				{
					Name: "offsets.load.buffer.size", Type: TypeInt, Default: "5242880", check: atLeast(1),
					Documentation: "How much a new coordinator reads of the offsets topic at once.",
				},
				{Name: "offsets.topic.compression.codec", Type: TypeInt, Default: "0", Documentation: "The codec of the offsets topic."},
				{Name: "offsets.topic.num.partitions", Type: TypeInt, Default: "50", check: atLeast(1), Documentation: "The partitions of the offsets topic."},
				{
					Name: "offsets.topic.replication.factor", Type: TypeShort, Default: "3", check: atLeast(1),
					Documentation: "The replication factor of the offsets topic.",
				},
				{
					Name: "offsets.topic.segment.bytes", Type: TypeInt, Default: "104857600", check: atLeast(1),
					Documentation: "The segment size of the offsets topic.",
				},
				{
					Name: "transaction.abort.timed.out.transaction.cleanup.interval.ms", Type: TypeInt, Default: "10000", check: atLeast(1),
					Documentation: "How often transactions that took too long are looked for.",
				},
				{
					Name: "transaction.partition.verification.enable", Type: TypeBoolean, Default: "true", Dynamic: true,
					Documentation: "Whether brokers check that a partition belongs to the transaction of a batch.",
				},
				{
					Name: "transaction.remove.expired.transaction.cleanup.interval.ms", Type: TypeInt, Default: "3600000", check: atLeast(1),
					Documentation: "How often expired transactional ids are looked for.",
				},
				{
					Name: "transaction.state.log.load.buffer.size", Type: TypeInt, Default: "5242880", check: atLeast(1),
					Documentation: "How much a new coordinator reads of the transactions topic at once.",
				},
				{
					Name: "transaction.state.log.min.isr", Type: TypeInt, Default: "2", check: atLeast(1),
					Documentation: "The min.insync.replicas of the transactions topic.",
				},
				{
					Name: "transaction.state.log.num.partitions", Type: TypeInt, Default: "50", check: atLeast(1),
					Documentation: "The partitions of the transactions topic.",
				},
				{
					Name: "transaction.state.log.replication.factor", Type: TypeShort, Default: "3", check: atLeast(1),
					Documentation: "The replication factor of the transactions topic.",
				},
				{
					Name: "transaction.state.log.segment.bytes", Type: TypeInt, Default: "104857600", check: atLeast(1),
					Documentation: "The segment size of the transactions topic.",
				},
				{
					Name: "transaction.two.phase.commit.enable", Type: TypeBoolean, Default: "false",
					Documentation: "Whether transactions may be part of one that another system coordinates.",
				},
			},
		},
		{
			reason: allPartitions,
			keys: []ConfigKey{
				{
					Name: "group.share.assignment.interval.ms", Type: TypeInt, Default: "1000", Dynamic: true, check: atLeast(0),
					Documentation: "The least time between two assignments of a share group.",
				},
				{Name: "group.share.assignors", Type: TypeList, Default: "simple", Documentation: "The assignors that share groups can use."},
				{
					Name: "group.share.max.assignment.interval.ms", Type: TypeInt, Default: "15000", check: atLeast(0),
					Documentation: "The highest assignment interval that a share group may set.",
				},
				{
					Name: "group.share.min.assignment.interval.ms", Type: TypeInt, Default: "0", check: atLeast(0),
					Documentation: "The lowest assignment interval that a share group may set.",
				},
			},
		},
		{
			reason: "Groups may set any value that their config allows.",
			keys: []ConfigKey{
				{
					Name: "group.share.max.delivery.count.limit", Type: TypeInt, Default: "10", check: validateRange(5, 25),
					Documentation: "The highest number of deliveries that a share group may set.",
				},
				{
					Name: "group.share.max.heartbeat.interval.ms", Type: TypeInt, Default: "15000", check: atLeast(1),
					Documentation: "The highest heartbeat interval that a share group may set.",
				},
				{
					Name: "group.share.max.partition.max.record.locks", Type: TypeInt, Default: "4000", check: validateRange(2000, 10000),
					Documentation: "The highest number of locked records that a share group may set.",
				},
				{
					Name: "group.share.max.record.lock.duration.ms", Type: TypeInt, Default: "60000", check: validateRange(30000, 3600000),
					Documentation: "The longest lock of a record that a share group may set.",
				},
				{
					Name: "group.share.max.session.timeout.ms", Type: TypeInt, Default: "60000", check: atLeast(1),
					Documentation: "The highest session timeout that a share group may set.",
				},
				{
					Name: "group.share.min.delivery.count.limit", Type: TypeInt, Default: "2", check: validateRange(2, 5),
					Documentation: "The lowest number of deliveries that a share group may set.",
				},
				{
					Name: "group.share.min.heartbeat.interval.ms", Type: TypeInt, Default: "5000", check: atLeast(1),
					Documentation: "The lowest heartbeat interval that a share group may set.",
				},
				{
					Name: "group.share.min.partition.max.record.locks", Type: TypeInt, Default: "100", check: validateRange(100, 2000),
					Documentation: "The lowest number of locked records that a share group may set.",
				},
				{
					Name: "group.share.min.record.lock.duration.ms", Type: TypeInt, Default: "15000", check: validateRange(1000, 30000),
					Documentation: "The shortest lock of a record that a share group may set.",
				},
				{
					Name: "group.share.min.session.timeout.ms", Type: TypeInt, Default: "45000", check: atLeast(1),
					Documentation: "The lowest session timeout that a share group may set.",
				},
			},
		},
		{
			reason: "The state of queues is stored in each shard's log, not in a topic.",
			keys: []ConfigKey{
				{
					Name: "share.coordinator.append.linger.ms", Type: TypeInt, Default: "-1", check: atLeast(-1),
					Documentation: "How long the share coordinator collects records before it writes them.",
				},
				{
					Name: "share.coordinator.cached.buffer.max.bytes", Type: TypeInt, Default: "1048588", Dynamic: true, check: atLeast(524288),
					Documentation: "The largest buffer that the share coordinator keeps.",
				},
				{
					Name: "share.coordinator.load.buffer.size", Type: TypeInt, Default: "5242880", check: atLeast(1),
					Documentation: "How much a new share coordinator reads at once.",
				},
				{
					Name: "share.coordinator.snapshot.update.records.per.snapshot", Type: TypeInt, Default: "500", check: validateRange(0, 500),
					Documentation: "How many changes the share coordinator writes between two snapshots.",
				},
				{Name: "share.coordinator.state.topic.compression.codec", Type: TypeInt, Default: "0", Documentation: "The codec of the share coordinator's topic."},
				{
					Name: "share.coordinator.state.topic.min.isr", Type: TypeShort, Default: "2", check: atLeast(1),
					Documentation: "The min.insync.replicas of that topic.",
				},
				{
					Name: "share.coordinator.state.topic.num.partitions", Type: TypeInt, Default: "50", check: atLeast(1),
					Documentation: "The partitions of that topic.",
				},
				{
					Name: "share.coordinator.state.topic.replication.factor", Type: TypeShort, Default: "3", check: atLeast(1),
					Documentation: "The replication factor of that topic.",
				},
				{
					Name: "share.coordinator.state.topic.segment.bytes", Type: TypeInt, Default: "104857600", check: atLeast(1),
					Documentation: "The segment size of that topic.",
				},
				{Name: "share.coordinator.threads", Type: TypeInt, Default: "1", check: atLeast(1), Documentation: "Threads of the share coordinator."},
				{
					Name: "share.coordinator.write.timeout.ms", Type: TypeInt, Default: "5000", check: atLeast(1),
					Documentation: "How long the share coordinator waits for the replicas.",
				},
				{
					Name: "share.fetch.purgatory.purge.interval.requests", Type: TypeInt, Default: "1000",
					Documentation: "After how many requests finished share fetches are forgotten.",
				},
			},
		},
		{
			reason: "Kafka Streams uses the classic group protocol.",
			keys: []ConfigKey{
				{
					Name: "group.streams.assignment.interval.ms", Type: TypeInt, Default: "1000", Dynamic: true, check: atLeast(0),
					Documentation: "The least time between two assignments of a streams group.",
				},
				{Name: "group.streams.assignors", Type: TypeList, Default: "sticky", Documentation: "The assignors that streams groups can use."},
				{
					Name: "group.streams.heartbeat.interval.ms", Type: TypeInt, Default: "5000", check: atLeast(1),
					Documentation: "How often members of streams groups send heartbeats.",
				},
				{
					Name: "group.streams.initial.rebalance.delay.ms", Type: TypeInt, Default: "3000", check: atLeast(0),
					Documentation: "How long a new streams group waits for more members.",
				},
				{
					Name: "group.streams.max.assignment.interval.ms", Type: TypeInt, Default: "15000", check: atLeast(0),
					Documentation: "The highest assignment interval that a streams group may set.",
				},
				{
					Name: "group.streams.max.heartbeat.interval.ms", Type: TypeInt, Default: "15000", check: atLeast(1),
					Documentation: "The highest heartbeat interval that a streams group may set.",
				},
				{
					Name: "group.streams.max.session.timeout.ms", Type: TypeInt, Default: "60000", check: atLeast(1),
					Documentation: "The highest session timeout that a streams group may set.",
				},
				{
					Name: "group.streams.max.size", Type: TypeInt, Default: "2147483647", check: atLeast(1),
					Documentation: "How many members a streams group may have.",
				},
				{
					Name: "group.streams.max.standby.replicas", Type: TypeInt, Default: "2", check: atLeast(0),
					Documentation: "The highest number of standby replicas that a streams group may set.",
				},
				{
					Name: "group.streams.min.assignment.interval.ms", Type: TypeInt, Default: "0", check: atLeast(0),
					Documentation: "The lowest assignment interval that a streams group may set.",
				},
				{
					Name: "group.streams.min.heartbeat.interval.ms", Type: TypeInt, Default: "5000", check: atLeast(1),
					Documentation: "The lowest heartbeat interval that a streams group may set.",
				},
				{
					Name: "group.streams.min.session.timeout.ms", Type: TypeInt, Default: "45000", check: atLeast(1),
					Documentation: "The lowest session timeout that a streams group may set.",
				},
				{Name: "group.streams.num.standby.replicas", Type: TypeInt, Default: "0", check: atLeast(0), Documentation: "How many standby replicas a task has."},
				{
					Name: "group.streams.rack.aware.assignment.tags", Type: TypeList, Default: "",
					Documentation: "The client tags by which standby replicas are spread.",
				},
				{
					Name: "group.streams.session.timeout.ms", Type: TypeInt, Default: "45000", check: atLeast(1),
					Documentation: "After what silence a member leaves its streams group.",
				},
				{
					Name: "group.streams.topology.description.plugin.class", Type: TypeClass, Null: true,
					Documentation: "The Java class that keeps descriptions of topologies.",
				},
			},
		},
	}
}
