package meta

import "strconv"

// The broker configs that this server uses, as the keys of Config.BrokerConfigs.
const (
	KeyAdvertisedListeners     = "advertised.listeners"
	KeyAllowEveryone           = "allow.everyone.if.no.acl.found"
	KeyAutoCreateTopics        = "auto.create.topics.enable"
	KeyBrokerID                = "broker.id"
	KeyBrokerRack              = "broker.rack"
	KeyCleanerRate             = "log.cleaner.io.max.bytes.per.second"
	KeyConnectionsMaxIdleMs    = "connections.max.idle.ms"
	KeyConnectionsMaxReauthMs  = "connections.max.reauth.ms"
	KeyDataShards              = "data.shards"
	KeyDefaultReplication      = "default.replication.factor"
	KeyDelegationTokenCheckMs  = "delegation.token.expiry.check.interval.ms"
	KeyDelegationTokenExpiryMs = "delegation.token.expiry.time.ms"
	KeyDelegationTokenMaxMs    = "delegation.token.max.lifetime.ms"
	KeyDeleteTopicEnable       = "delete.topic.enable"
	KeyEventStoreTopics        = "eventstore.topics"
	KeyFetchCatchUpRate        = "fetch.catch.up.bytes.per.second"
	KeyConsumerHeartbeatMs     = "group.consumer.heartbeat.interval.ms"
	KeyConsumerMaxSize         = "group.consumer.max.size"
	KeyConsumerSessionMs       = "group.consumer.session.timeout.ms"
	KeyGroupInitialDelayMs     = "group.initial.rebalance.delay.ms"
	KeyGroupMaxSessionMs       = "group.max.session.timeout.ms"
	KeyGroupMaxSize            = "group.max.size"
	KeyGroupMinSessionMs       = "group.min.session.timeout.ms"
	KeyLeaderRacks             = "leader.racks"
	KeyListeners               = "listeners"
	KeyMaxConnections          = "max.connections"
	KeyMaxConnectionsPerIP     = "max.connections.per.ip"
	KeyMaxFetchSessions        = "max.incremental.fetch.session.cache.slots"
	KeyLogDirs                 = "log.dirs"
	KeyNodeID                  = "node.id"
	KeyNumPartitions           = "num.partitions"
	KeyOffsetMetadataMaxBytes  = "offset.metadata.max.bytes"
	KeyOffsetsRetentionCheckMs = "offsets.retention.check.interval.ms"
	KeyOffsetsRetentionMinutes = "offsets.retention.minutes"
	KeyOAuthAudience           = "sasl.oauthbearer.expected.audience"
	KeyOAuthClockSkew          = "sasl.oauthbearer.clock.skew.seconds"
	KeyOAuthIssuer             = "sasl.oauthbearer.expected.issuer"
	KeyOAuthKeysURL            = "sasl.oauthbearer.jwks.endpoint.url"
	KeyOAuthSubjectClaim       = "sasl.oauthbearer.sub.claim.name"
	KeyPrincipalMappingRules   = "ssl.principal.mapping.rules"
	KeyProducerExpirationMs    = "producer.id.expiration.ms"
	KeyReplicaSelector         = "replica.selector.class"
	KeyRetentionPaused         = "log.retention.paused"
	KeySchemaRegistry          = "schema.registry.enable"
	KeySuperUsers              = "super.users"
	KeyTransactionMaxTimeoutMs = "transaction.max.timeout.ms"
	KeyTransactionalIDExpiryMs = "transactional.id.expiration.ms"

	keyFlushSchedulerInterval = "log.flush.scheduler.interval.ms"

	brokerMaxMessageBytes  = "message.max.bytes"
	brokerRetentionMs      = "log.retention.ms"
	brokerRetentionMinutes = "log.retention.minutes"
	brokerRetentionHours   = "log.retention.hours"
	brokerRetentionBytes   = "log.retention.bytes"
)

// The largest values of KeyMaxConnections and KeyConnectionsMaxIdleMs.
const (
	MaxConnections = 1_000_000
	MaxIdleMs      = 365 * 24 * hour
)

// DefaultGroupInitialDelayMs is the default of KeyGroupInitialDelayMs.
const DefaultGroupInitialDelayMs = 300

// brokerKeys returns the configs of a broker that have an effect, and those from which topic configs take their default. The
// latter need no documentation.
func brokerKeys() []ConfigKey {
	const noLimit = "2147483647"
	maxMessage := strconv.Itoa(1<<20 + 12)
	return []ConfigKey{
		{Name: KeyAdvertisedListeners, Type: TypeList, Null: true, Documentation: "Advertised addresses, by listener."},
		{
			Name: KeyAllowEveryone, Type: TypeBoolean, Default: "false",
			Documentation: "Whether every user may do everything with a resource that no ACL matches. That includes the cluster, where it allows changing users and ACLs, but not the audit log.",
		},
		{Name: KeyAutoCreateTopics, Type: TypeBoolean, Default: "true", Documentation: "Whether unknown topics are created on first use."},
		{Name: KeyBrokerID, Type: TypeInt, Default: "-1", Documentation: "The older name of node.id."},
		{Name: KeyBrokerRack, Type: TypeString, Null: true, Documentation: "The rack or zone of this node. Consumers with the same client.rack read from this node."},
		{Name: keyGzipLevel, Type: TypeInt, Default: "-1", Dynamic: true, check: validateGzipLevel, Documentation: "The default for the topic config compression.gzip.level."},
		{Name: keyLZ4Level, Type: TypeInt, Default: "9", Dynamic: true, check: validateRange(1, 17), Documentation: "The default for the topic config compression.lz4.level."},
		{
			Name: KeyCompressionType, Type: TypeString, Default: "producer", Dynamic: true, check: oneOf("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"),
			Documentation: "The default for the topic config compression.type.",
		},
		{
			Name: keyZstdLevel, Type: TypeInt, Default: "3", Dynamic: true, check: validateRange(-131072, 22),
			Documentation: "The default for the topic config compression.zstd.level.",
		},
		{
			Name: KeyConnectionsMaxIdleMs, Type: TypeLong, Default: "600000", check: validateIdleTime,
			Documentation: "How long a Kafka connection may be idle before it is closed; -1 for no limit.",
		},
		{
			Name: KeyConnectionsMaxReauthMs, Type: TypeLong, Default: "0", check: atLeast(0),
			Documentation: "How often SASL clients must reauthenticate; 0 for never.",
		},
		{Name: KeyDataShards, Type: TypeInt, Default: "1", Documentation: "How many shards held the cluster's partitions when this node started."},
		{Name: KeyDefaultReplication, Type: TypeInt, Default: "1", Documentation: "The replication factor of every topic: one replica on each node."},
		{Name: KeyDelegationTokenCheckMs, Type: TypeLong, Default: "3600000", check: atLeast(1), Documentation: "How often expired delegation tokens are removed."},
		{Name: KeyDelegationTokenExpiryMs, Type: TypeLong, Default: "86400000", check: atLeast(1), Documentation: "How long a delegation token is valid without being renewed."},
		{Name: KeyDelegationTokenMaxMs, Type: TypeLong, Default: "604800000", check: atLeast(1), Documentation: "The maximum lifetime of a delegation token, including renewals."},
		{Name: KeyDeleteTopicEnable, Type: TypeBoolean, Default: "true", Documentation: "Whether topics may be deleted."},
		{Name: KeyEventStoreTopics, Type: TypeList, Default: "", check: validatePatterns, Documentation: "Patterns of topic names, in which * matches any text. New topics that match one get eventstore.enable."},
		{
			Name: KeyFetchCatchUpRate, Type: TypeLong, Default: "0", Dynamic: true, check: atLeast(-1),
			Documentation: "An optional limit on the rate at which each connection may fetch records that are older than --tail-bytes while the node's log grows by at least 1 MiB/s. The limit is never less than four times that growth, and no fetch is delayed beyond its maximum wait. 0 and -1 mean no limit.",
		},
		{
			Name: KeyConsumerHeartbeatMs, Type: TypeInt, Default: "5000", check: atLeast(1),
			Documentation: "The heartbeat interval in groups that use the new consumer protocol (KIP-848).",
		},
		{
			Name: KeyConsumerMaxSize, Type: TypeInt, Default: "10000", check: atLeast(1),
			Documentation: "The maximum number of members in a group that uses the new consumer protocol.",
		},
		{
			Name: KeyConsumerSessionMs, Type: TypeInt, Default: "45000", check: atLeast(1),
			Documentation: "The session timeout in groups that use the new consumer protocol.",
		},
		{
			Name: KeyGroupInitialDelayMs, Type: TypeInt, Default: strconv.Itoa(DefaultGroupInitialDelayMs),
			Documentation: "How long an empty classic group waits for more members before its first rebalance. With a shorter delay, kafka-python 3 may assign partitions " +
				"before it has their metadata, and then read nothing. Use 3000 over slow links.",
		},
		{Name: KeyGroupMaxSessionMs, Type: TypeInt, Default: "1800000", Documentation: "The maximum session timeout of a member."},
		{Name: KeyGroupMaxSize, Type: TypeInt, Default: "10000", Documentation: "The maximum number of members in a classic group."},
		{Name: KeyGroupMinSessionMs, Type: TypeInt, Default: "6000", Documentation: "The minimum session timeout of a member."},
		{
			Name: KeyLeaderRacks, Type: TypeList, Default: "", Dynamic: true,
			Documentation: "The racks whose nodes lead all shards while one of those nodes is fit. If the list is empty, any node leads. It can only be set at run time, for the whole cluster.",
		},
		{Name: KeyListeners, Type: TypeList, Null: true, Documentation: "The addresses that this node listens on, by listener."},
		{Name: "log.cleaner.delete.retention.ms", Type: TypeLong, Default: "86400000", Dynamic: true, check: atLeast(0), Documentation: "The default for the topic config delete.retention.ms."},
		{
			Name: KeyCleanerRate, Type: TypeDouble, Default: "1.7976931348623157E308", Dynamic: true,
			Documentation: "An optional limit on the bytes that a node reads and writes each second to compact topics and to move records out of mostly dead segments. By default there is none. Values below 64 KiB count as 64 KiB; 0 or less means no limit.",
		},
		{Name: "log.cleaner.max.compaction.lag.ms", Type: TypeLong, Default: maxLong, Dynamic: true, check: atLeast(1), Documentation: "The default for the topic config max.compaction.lag.ms."},
		{Name: "log.cleaner.min.cleanable.ratio", Type: TypeDouble, Default: "0.5", Dynamic: true, check: validateFraction, Documentation: "The default for the topic config min.cleanable.dirty.ratio."},
		{Name: "log.cleaner.min.compaction.lag.ms", Type: TypeLong, Default: "0", Dynamic: true, check: atLeast(0), Documentation: "The default for the topic config min.compaction.lag.ms."},
		{
			Name: "log.cleanup.policy", Type: TypeList, Default: policyDelete, Dynamic: true, check: someOf(policyCompact, policyDelete),
			Documentation: "The default for the topic config cleanup.policy.",
		},
		{Name: KeyLogDirs, Type: TypeList, Null: true, Documentation: "This node's data directory."},
		{Name: "log.flush.interval.messages", Type: TypeLong, Default: maxLong, Dynamic: true, check: atLeast(1)},
		{Name: "log.flush.interval.ms", Type: TypeLong, Null: true, Dynamic: true, check: atLeast(0)},
		{Name: keyFlushSchedulerInterval, Type: TypeLong, Default: maxLong},
		{Name: "log.index.interval.bytes", Type: TypeInt, Default: "4096", Dynamic: true, check: atLeast(0)},
		{Name: "log.index.size.max.bytes", Type: TypeInt, Default: "10485760", Dynamic: true, check: atLeast(4)},
		{Name: "log.local.retention.bytes", Type: TypeLong, Default: "-2", Dynamic: true, check: atLeast(-2)},
		{Name: "log.local.retention.ms", Type: TypeLong, Default: "-2", Dynamic: true, check: atLeast(-2)},
		{Name: "log.message.downconversion.enable", Type: TypeBoolean, Default: "true", Dynamic: true},
		{Name: "log.message.format.version", Type: TypeString, Default: "3.0-IV1", Dynamic: true},
		{
			Name: "log.message.timestamp.after.max.ms", Type: TypeLong, Default: "3600000", Dynamic: true, check: atLeast(0),
			Documentation: "The default for the topic config message.timestamp.after.max.ms.",
		},
		{
			Name: "log.message.timestamp.before.max.ms", Type: TypeLong, Default: maxLong, Dynamic: true, check: atLeast(0),
			Documentation: "The default for the topic config message.timestamp.before.max.ms.",
		},
		{
			Name: "log.message.timestamp.difference.max.ms", Type: TypeLong, Default: maxLong, Dynamic: true, check: atLeast(0),
			Documentation: "The default for the topic config message.timestamp.difference.max.ms.",
		},
		{
			Name: "log.message.timestamp.type", Type: TypeString, Default: "CreateTime", Dynamic: true, check: oneOf("CreateTime", logTimestampAppend),
			Documentation: "The default for the topic config message.timestamp.type.",
		},
		{Name: "log.preallocate", Type: TypeBoolean, Default: "false", Dynamic: true},
		{Name: brokerRetentionBytes, Type: TypeLong, Default: "-1", Dynamic: true, Documentation: "The default for the topic config retention.bytes."},
		{Name: brokerRetentionHours, Type: TypeInt, Default: "168", Documentation: "The default for the topic config retention.ms, in hours. log.retention.minutes and log.retention.ms take precedence."},
		{Name: brokerRetentionMinutes, Type: TypeInt, Null: true, Documentation: "The default for the topic config retention.ms, in minutes. log.retention.ms takes precedence."},
		{Name: brokerRetentionMs, Type: TypeLong, Null: true, Dynamic: true, check: atLeast(-1), Documentation: "The default for the topic config retention.ms."},
		{
			Name: KeyRetentionPaused, Type: TypeBoolean, Default: "false", Dynamic: true,
			Documentation: "Whether records, tombstones, groups' offsets, producers, transactional ids and backups are kept from expiring. A restore sets it.",
		},
		{Name: "log.roll.hours", Type: TypeInt, Default: "168", check: atLeast(1)},
		{Name: "log.roll.jitter.hours", Type: TypeInt, Default: "0", check: atLeast(0)},
		{Name: "log.roll.jitter.ms", Type: TypeLong, Null: true, Dynamic: true, check: atLeast(0)},
		{Name: "log.roll.ms", Type: TypeLong, Null: true, Dynamic: true, check: atLeast(1)},
		{Name: "log.segment.bytes", Type: TypeInt, Default: "1073741824", Dynamic: true, check: atLeast(14)},
		{Name: "log.segment.delete.delay.ms", Type: TypeLong, Default: "60000", Dynamic: true, check: atLeast(0)},
		{
			Name: KeyMaxConnections, Type: TypeInt, Default: "10000", Dynamic: true, check: validateRange(1, MaxConnections),
			Documentation: "The maximum number of Kafka connections.",
		},
		{
			Name: KeyMaxConnectionsPerIP, Type: TypeInt, Default: noLimit, Dynamic: true, check: atLeast(0),
			Documentation: "The maximum number of Kafka connections from one IP address. Connections from this machine do not count. Both 0 and the default, 2147483647, mean no limit.",
		},
		{Name: keyMaxRecordBytes, Type: TypeInt, Default: maxRecordBytes, Dynamic: true, check: validateRange(1, 2147483639)},
		{
			Name: KeyMaxFetchSessions, Type: TypeInt, Default: "1000", check: atLeast(0),
			Documentation: "How many connections may have a fetch session, which saves a consumer from listing all of its partitions in every request.",
		},
		{
			Name: brokerMaxMessageBytes, Type: TypeInt, Default: maxMessage, Dynamic: true, check: atLeast(0),
			Documentation: "The default for the topic config max.message.bytes.",
		},
		{Name: KeyMinInsyncReplicas, Type: TypeInt, Default: "1", Dynamic: true, check: atLeast(1), Documentation: "The default for the topic config min.insync.replicas."},
		{Name: KeyNodeID, Type: TypeInt, Default: "-1", Documentation: "The number of this node."},
		{Name: KeyNumPartitions, Type: TypeInt, Default: "1", check: atLeast(1), Documentation: "The default number of partitions of a new topic."},
		{Name: KeyOffsetMetadataMaxBytes, Type: TypeInt, Default: "4096", Documentation: "Maximum size of offset commit metadata in bytes."},
		{Name: KeyOffsetsRetentionCheckMs, Type: TypeLong, Default: "600000", check: atLeast(1), Documentation: "How often expired offsets are deleted."},
		{Name: KeyOffsetsRetentionMinutes, Type: TypeInt, Default: "10080", check: atLeast(1), Documentation: "How long a group's offsets are kept after the last member has left."},
		{
			Name: KeyProducerExpirationMs, Type: TypeInt, Default: "86400000", Dynamic: true, check: atLeast(1),
			Documentation: "How long the state of an idempotent producer is kept after its last record.",
		},
		{
			Name: KeyReplicaSelector, Type: TypeString, Null: true,
			Documentation: "By default, and with Kafka's RackAwareReplicaSelector, a consumer with client.rack reads from a node in its rack. With LeaderSelector, all consumers read from leaders.",
		},
		{
			Name: KeyOAuthClockSkew, Type: TypeInt, Default: "30", check: validateRange(0, 3600),
			Documentation: "The tolerated difference from the OpenID provider's clock, in seconds.",
		},
		{
			Name: KeyOAuthAudience, Type: TypeList, Default: "",
			Documentation: "A token must name one of these audiences. A node that accepts tokens requires one.",
		},
		{Name: KeyOAuthIssuer, Type: TypeString, Null: true, Documentation: "The issuer that a token must name. A node that accepts tokens requires it."},
		{
			Name: KeyOAuthKeysURL, Type: TypeString, hidden: true, Null: true,
			Documentation: "The https:// or file:// URL of the OpenID provider's keys (JWKS). Setting it enables OAUTHBEARER logins.",
		},
		{Name: KeyOAuthSubjectClaim, Type: TypeString, Default: "sub", Documentation: "The token claim that contains the user name."},
		{
			Name: KeySchemaRegistry, Type: TypeBoolean, Default: "false", Dynamic: true,
			Documentation: "Whether the nodes serve a schema registry at /schema-registry, which then is the only writer of the topic _schemas. Set it for the whole cluster, or start all nodes with it.",
		},
		{
			Name: KeyPrincipalMappingRules, Type: TypeString, Null: true,
			Documentation: "The rules that map a client certificate's subject to a user name: RULE:pattern/replacement/, or DEFAULT for the whole subject. Without rules, the user is the subject's common name.",
		},
		{
			Name: KeySuperUsers, Type: TypeString, hidden: true, Default: "User:admin",
			Documentation: "The users that have full access regardless of ACLs, separated by semicolons. Unless it is set, no token logs in as admin, and without mapping rules only the certificate for exactly CN=admin does.",
		},
		{
			Name: KeyTransactionMaxTimeoutMs, Type: TypeInt, Default: "900000", check: atLeast(1),
			Documentation: "The longest timeout that a producer may choose for its transactions.",
		},
		{
			Name: KeyTransactionalIDExpiryMs, Type: TypeInt, Default: "604800000", check: atLeast(1),
			Documentation: "How long a transactional id is kept after its last transaction has ended.",
		},
		{Name: "unclean.leader.election.enable", Type: TypeBoolean, Default: "false", Dynamic: true},
	}
}
