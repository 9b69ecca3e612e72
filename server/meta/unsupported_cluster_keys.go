package meta

// clusterKeys returns the broker configs without effect that are about controllers, replication and files.
func clusterKeys() []unsupportedKeys {
	return []unsupportedKeys{
		{
			reason: "Every node takes part in the metadata's Raft group, whose timeouts are fixed.",
			keys: []ConfigKey{
				{Name: "broker.heartbeat.interval.ms", Type: TypeInt, Default: "2000", Documentation: "How often a broker reports to the controller."},
				{Name: "broker.session.timeout.ms", Type: TypeInt, Default: "9000", Documentation: "After what silence the controller takes a broker for dead."},
				{
					Name: "controlled.shutdown.enable", Type: TypeBoolean, Default: "true",
					Documentation: "Whether a broker hands over its partitions before it stops. Stela's nodes always do.",
				},
				{Name: "controller.listener.names", Type: TypeList, Null: true, Documentation: "The listeners that controllers use."},
				{
					Name: "controller.quorum.append.linger.ms", Type: TypeInt, Default: "25", check: atLeast(0),
					Documentation: "How long the controller collects metadata records before it writes them.",
				},
				{
					Name: "controller.quorum.auto.join.enable", Type: TypeBoolean, Default: "false",
					Documentation: "Whether a new controller becomes a voter by itself.",
				},
				{Name: "controller.quorum.bootstrap.servers", Type: TypeList, Default: "", Documentation: "Controllers from which a node learns of the others."},
				{
					Name: "controller.quorum.election.backoff.max.ms", Type: TypeInt, Default: "1000", check: atLeast(0),
					Documentation: "The longest pause between two elections of a controller.",
				},
				{
					Name: "controller.quorum.election.timeout.ms", Type: TypeInt, Default: "1000", check: atLeast(0),
					Documentation: "How long a candidate waits for votes.",
				},
				{
					Name: "controller.quorum.fetch.max.bytes", Type: TypeInt, Default: "1048576", check: atLeast(1),
					Documentation: "How much metadata a node reads at once.",
				},
				{
					Name: "controller.quorum.fetch.snapshot.max.bytes", Type: TypeInt, Default: "1048576", check: atLeast(1),
					Documentation: "How much of a metadata snapshot a node reads at once.",
				},
				{
					Name: "controller.quorum.fetch.timeout.ms", Type: TypeInt, Default: "2000", check: atLeast(0),
					Documentation: "How long a node waits for the controller before it starts an election.",
				},
				{
					Name: "controller.quorum.request.timeout.ms", Type: TypeInt, Default: "2000", check: atLeast(0),
					Documentation: "How long a controller waits for an answer of another.",
				},
				{
					Name: "controller.quorum.retry.backoff.ms", Type: TypeInt, Default: "20", check: atLeast(0),
					Documentation: "The pause before a controller repeats a request.",
				},
				{Name: "controller.quorum.voters", Type: TypeList, Default: "", Documentation: "The controllers that vote, with their addresses."},
				{
					Name: "controller.socket.timeout.ms", Type: TypeInt, Default: "30000",
					Documentation: "The time-out of connections between controllers and brokers.",
				},
				{Name: "initial.broker.registration.timeout.ms", Type: TypeInt, Default: "60000", Documentation: "How long a starting broker tries to register."},
				{Name: "metadata.log.dir", Type: TypeString, Null: true, Documentation: "The directory of the metadata."},
				{
					Name: "metadata.log.max.record.bytes.between.snapshots", Type: TypeLong, Default: "20971520", check: atLeast(1),
					Documentation: "After how much new metadata a snapshot is written.",
				},
				{
					Name: "metadata.log.max.snapshot.interval.ms", Type: TypeLong, Default: "3600000", check: atLeast(0),
					Documentation: "After what time a snapshot of the metadata is written.",
				},
				{
					Name: "metadata.log.segment.bytes", Type: TypeInt, Default: "1073741824", check: atLeast(8388608),
					Documentation: "The size of the metadata's log files.",
				},
				{Name: "metadata.log.segment.ms", Type: TypeLong, Default: "604800000", Documentation: "The age at which a log file of the metadata ends."},
				{
					Name: "metadata.max.idle.interval.ms", Type: TypeInt, Default: "500", check: atLeast(0),
					Documentation: "How often an idle controller writes an empty record.",
				},
				{Name: "metadata.max.retention.bytes", Type: TypeLong, Default: "104857600", Documentation: "How much old metadata is kept."},
				{Name: "metadata.max.retention.ms", Type: TypeLong, Default: "604800000", Documentation: "How long old metadata is kept."},
				{
					Name: "process.roles", Type: TypeList, Null: true, check: someOf("broker", "controller"),
					Documentation: "Whether the process is a broker, a controller or both.",
				},
			},
		},
		{
			reason: "Raft elects the leaders, and the nodes balance them automatically.",
			keys: []ConfigKey{
				{Name: "auto.leader.rebalance.enable", Type: TypeBoolean, Default: "true", Documentation: "Whether partitions return to their preferred leaders."},
				{
					Name: "leader.imbalance.check.interval.seconds", Type: TypeLong, Default: "300", check: atLeast(1),
					Documentation: "How often the distribution of leaders is checked.",
				},
			},
		},
		{
			reason: "Raft replicates all partitions of a shard together, with its own limits.",
			keys: []ConfigKey{
				{
					Name: "follower.replication.throttled.rate", Type: TypeLong, Default: "9223372036854775807", Dynamic: true, check: atLeast(0),
					Documentation: "How many bytes a second followers fetch of throttled partitions.",
				},
				{
					Name: "leader.replication.throttled.rate", Type: TypeLong, Default: "9223372036854775807", Dynamic: true, check: atLeast(0),
					Documentation: "How many bytes a second leaders send of throttled partitions.",
				},
				{
					Name: "num.replica.fetchers", Type: TypeInt, Default: "1", Dynamic: true, check: atLeast(1),
					Documentation: "Threads that copy partitions from one leader.",
				},
				{Name: "replica.fetch.backoff.ms", Type: TypeInt, Default: "1000", check: atLeast(0), Documentation: "The pause after a failed fetch of a follower."},
				{
					Name: "replica.fetch.max.bytes", Type: TypeInt, Default: "1048576", check: atLeast(0),
					Documentation: "How much of one partition a follower fetches at once.",
				},
				{Name: "replica.fetch.min.bytes", Type: TypeInt, Default: "1", Documentation: "For how much data a follower's fetch waits."},
				{
					Name: "replica.fetch.response.max.bytes", Type: TypeInt, Default: "10485760", check: atLeast(0),
					Documentation: "How much a follower fetches at once.",
				},
				{Name: "replica.fetch.wait.max.ms", Type: TypeInt, Default: "500", Documentation: "How long a follower's fetch waits for data."},
				{
					Name: "replica.high.watermark.checkpoint.interval.ms", Type: TypeLong, Default: "5000",
					Documentation: "How often high watermarks are written to disk.",
				},
				{
					Name: "replica.lag.time.max.ms", Type: TypeLong, Default: "30000",
					Documentation: "After how long a follower that lags behind is no longer in sync. Here it is 10 s.",
				},
				{Name: "replica.selector.class", Type: TypeString, Null: true, Documentation: "The Java class that chooses the replica from which consumers read."},
				{Name: "replica.socket.receive.buffer.bytes", Type: TypeInt, Default: "65536", Documentation: "The receive buffer of connections between brokers."},
				{Name: "replica.socket.timeout.ms", Type: TypeInt, Default: "30000", Documentation: "The time-out of requests between brokers."},
				{
					Name: "replication.quota.window.num", Type: TypeInt, Default: "11", check: atLeast(1),
					Documentation: "How many samples a replication quota goes by.",
				},
				{Name: "replication.quota.window.size.seconds", Type: TypeInt, Default: "1", check: atLeast(1), Documentation: "How long each of these samples is."},
			},
		},
		{
			reason: "A node has one data directory.",
			keys: []ConfigKey{
				{
					Name: "alter.log.dirs.replication.quota.window.num", Type: TypeInt, Default: "11", check: atLeast(1),
					Documentation: "How many samples the quota for moves between directories goes by.",
				},
				{
					Name: "alter.log.dirs.replication.quota.window.size.seconds", Type: TypeInt, Default: "1", check: atLeast(1),
					Documentation: "How long each of these samples is.",
				},
				{Name: "cordoned.log.dirs", Type: TypeList, Default: "", Dynamic: true, Documentation: "Directories that get no new partitions."},
				{
					Name: "log.dir.failure.timeout.ms", Type: TypeLong, Default: "30000", check: atLeast(1),
					Documentation: "How long a broker that cannot report a failed directory continues.",
				},
				{
					Name: "log.dir", Type: TypeList, Default: "/tmp/kafka-logs",
					Documentation: "The directory of the broker's data, if log.dirs is not set. Here --data sets it.",
				},
				{Name: "num.replica.alter.log.dirs.threads", Type: TypeInt, Null: true, Documentation: "Threads that move partitions between directories."},
				{
					Name: "replica.alter.log.dirs.io.max.bytes.per.second", Type: TypeLong, Default: "9223372036854775807", Dynamic: true, check: atLeast(0),
					Documentation: "How fast partitions move between directories.",
				},
			},
		},
		{
			reason: "All partitions of a node share one log, which manages this automatically.",
			keys: []ConfigKey{
				{Name: "background.threads", Type: TypeInt, Default: "10", Dynamic: true, check: atLeast(1), Documentation: "Threads for background tasks."},
				{
					Name: "log.cleaner.backoff.ms", Type: TypeLong, Default: "15000", Dynamic: true, check: atLeast(0),
					Documentation: "The pause of the cleaner when there is nothing to compact.",
				},
				{
					Name: "log.cleaner.dedupe.buffer.size", Type: TypeLong, Default: "134217728", Dynamic: true,
					Documentation: "Memory for the keys of compacted partitions.",
				},
				{Name: "log.cleaner.enable", Type: TypeBoolean, Default: "true", Documentation: "Whether topics are compacted. Here they always are."},
				{
					Name: "log.cleaner.io.buffer.load.factor", Type: TypeDouble, Default: "0.9", Dynamic: true,
					Documentation: "How full the cleaner's table of keys may become.",
				},
				{
					Name: "log.cleaner.io.buffer.size", Type: TypeInt, Default: "524288", Dynamic: true, check: atLeast(0),
					Documentation: "The cleaner's memory for reads and writes.",
				},
				{Name: "log.cleaner.threads", Type: TypeInt, Default: "1", Dynamic: true, check: atLeast(0), Documentation: "Threads that compact topics."},
				{
					Name: "log.flush.offset.checkpoint.interval.ms", Type: TypeInt, Default: "60000", check: atLeast(0),
					Documentation: "How often the end of what is synced is noted.",
				},
				{
					Name: "log.flush.start.offset.checkpoint.interval.ms", Type: TypeInt, Default: "60000", check: atLeast(0),
					Documentation: "How often the beginning of partitions is noted.",
				},
				{
					Name: "log.retention.check.interval.ms", Type: TypeLong, Default: "300000", check: atLeast(1),
					Documentation: "How often expired records are looked for.",
				},
				{
					Name: "num.recovery.threads.per.data.dir", Type: TypeInt, Default: "2", Dynamic: true, check: atLeast(1),
					Documentation: "Threads that read a directory when a broker starts.",
				},
			},
		},
		{
			reason: "There is no remote storage.",
			keys: []ConfigKey{
				{
					Name: "follower.fetch.last.tiered.offset.enable", Type: TypeBoolean, Default: "false", Dynamic: true,
					Documentation: "Whether new followers skip what is in remote storage.",
				},
				{
					Name: "log.remote.copy.lag.bytes", Type: TypeLong, Default: "-1", Dynamic: true, check: atLeast(-1),
					Documentation: "The default of the topics' remote.copy.lag.bytes.",
				},
				{
					Name: "log.remote.copy.lag.ms", Type: TypeLong, Default: "0", Dynamic: true, check: atLeast(-1),
					Documentation: "The default of the topics' remote.copy.lag.ms.",
				},
				{
					Name: "remote.fetch.max.wait.ms", Type: TypeInt, Default: "500", Dynamic: true, check: atLeast(1),
					Documentation: "How long a fetch waits for remote data.",
				},
				{
					Name: "remote.list.offsets.request.timeout.ms", Type: TypeLong, Default: "30000", Dynamic: true, check: atLeast(1),
					Documentation: "How long a search for an offset waits for remote data.",
				},
				{
					Name: "remote.log.index.file.cache.total.size.bytes", Type: TypeLong, Default: "1073741824", Dynamic: true, check: atLeast(1),
					Documentation: "The size of the cache for indexes of remote segments.",
				},
				{
					Name: "remote.log.manager.copier.thread.pool.size", Type: TypeInt, Default: "10", Dynamic: true, check: atLeast(1),
					Documentation: "Threads that copy segments to remote storage.",
				},
				{
					Name: "remote.log.manager.copy.max.bytes.per.second", Type: TypeLong, Default: "9223372036854775807", Dynamic: true, check: atLeast(1),
					Documentation: "How fast segments are copied to remote storage.",
				},
				{
					Name: "remote.log.manager.copy.quota.window.num", Type: TypeInt, Default: "11", check: atLeast(1),
					Documentation: "How many samples the limit for copies goes by.",
				},
				{
					Name: "remote.log.manager.copy.quota.window.size.seconds", Type: TypeInt, Default: "1", check: atLeast(1),
					Documentation: "How long each of these samples is.",
				},
				{
					Name: "remote.log.manager.expiration.thread.pool.size", Type: TypeInt, Default: "10", Dynamic: true, check: atLeast(1),
					Documentation: "Threads that delete expired remote segments.",
				},
				{
					Name: "remote.log.manager.fetch.max.bytes.per.second", Type: TypeLong, Default: "9223372036854775807", Dynamic: true, check: atLeast(1),
					Documentation: "How fast remote segments are read.",
				},
				{
					Name: "remote.log.manager.fetch.quota.window.num", Type: TypeInt, Default: "11", check: atLeast(1),
					Documentation: "How many samples the limit for remote reads goes by.",
				},
				{
					Name: "remote.log.manager.fetch.quota.window.size.seconds", Type: TypeInt, Default: "1", check: atLeast(1),
					Documentation: "How long each of these samples is.",
				},
				{
					Name: "remote.log.manager.follower.thread.pool.size", Type: TypeInt, Default: "2", Dynamic: true, check: atLeast(1),
					Documentation: "Threads that followers have for remote segments.",
				},
				{
					Name: "remote.log.manager.task.interval.ms", Type: TypeLong, Default: "30000", check: atLeast(1),
					Documentation: "How often segments to copy or delete are looked for.",
				},
				{
					Name: "remote.log.manager.thread.pool.size", Type: TypeInt, Default: "2", check: atLeast(1),
					Documentation: "The older config for the threads of remote storage.",
				},
				{
					Name: "remote.log.metadata.custom.metadata.max.bytes", Type: TypeInt, Default: "128", check: atLeast(0),
					Documentation: "How much a plug-in may note about a remote segment.",
				},
				{
					Name: "remote.log.metadata.manager.class.name", Type: TypeString, Default: "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager",
					Documentation: "The Java class that keeps the list of remote segments.",
				},
				{Name: "remote.log.metadata.manager.class.path", Type: TypeString, Null: true, Documentation: "Where that class is."},
				{Name: "remote.log.metadata.manager.impl.prefix", Type: TypeString, Default: "rlmm.config.", Documentation: "The prefix of that class's configs."},
				{Name: "remote.log.metadata.manager.listener.name", Type: TypeString, Null: true, Documentation: "The listener that this class connects to."},
				{Name: "remote.log.reader.max.pending.tasks", Type: TypeInt, Default: "100", check: atLeast(1), Documentation: "How many remote reads may wait."},
				{
					Name: "remote.log.reader.threads", Type: TypeInt, Default: "10", Dynamic: true, check: atLeast(1),
					Documentation: "Threads that read from remote storage.",
				},
				{Name: "remote.log.storage.manager.class.name", Type: TypeString, Null: true, Documentation: "The Java class that reads and writes remote storage."},
				{Name: "remote.log.storage.manager.class.path", Type: TypeString, Null: true, Documentation: "Where that class is."},
				{Name: "remote.log.storage.manager.impl.prefix", Type: TypeString, Default: "rsm.config.", Documentation: "The prefix of that class's configs."},
				{Name: "remote.log.storage.system.enable", Type: TypeBoolean, Default: "false", Documentation: "Whether the broker has remote storage."},
			},
		},
	}
}
