package kafka

// The layouts of the requests that kmsg reads, in the versions that dispatch.go serves. A test holds them
// against what kmsg writes.

func listOffsetsSchema() []schemaField {
	return []schemaField{
		fixedField(4),                 // replica id
		fixedField(1).sinceVersion(2), // isolation level
		arrayField( // topics
			stringField(),
			arrayField( // partitions
				fixedField(4),                 // partition
				fixedField(4).sinceVersion(4), // current leader epoch
				fixedField(8),                 // timestamp
			),
		),
		fixedField(4).sinceVersion(10), // timeout
	}
}

func metadataSchema() []schemaField {
	return []schemaField{
		arrayField( // topics
			fixedField(16).sinceVersion(10), // topic id
			stringField().nullableSince(10),
		).nullableSince(1),
		fixedField(1).sinceVersion(4),                  // allow auto topic creation
		fixedField(1).sinceVersion(8).untilVersion(10), // include cluster authorized operations
		fixedField(1).sinceVersion(8),                  // include topic authorized operations
	}
}

func offsetCommitSchema() []schemaField {
	return []schemaField{
		stringField(),                         // group
		fixedField(4),                         // generation
		stringField(),                         // member id
		nullableStringField().sinceVersion(7), // instance id
		fixedField(8).untilVersion(4),         // retention time
		arrayField( // topics
			stringField().untilVersion(9),
			fixedField(16).sinceVersion(10), // topic id
			arrayField( // partitions
				fixedField(4),                 // partition
				fixedField(8),                 // offset
				fixedField(4).sinceVersion(6), // leader epoch
				nullableStringField(),         // metadata
			),
		),
	}
}

func offsetFetchSchema() []schemaField {
	return []schemaField{
		stringField().untilVersion(7), // group
		arrayField( // topics
			stringField(),
			primitiveArray(fixedField(4)), // partitions
		).untilVersion(7).nullableSince(2),
		arrayField( // groups
			stringField(),
			nullableStringField().sinceVersion(9), // member id
			fixedField(4).sinceVersion(9),         // member epoch
			arrayField( // topics
				stringField().untilVersion(9),
				fixedField(16).sinceVersion(10), // topic id
				primitiveArray(fixedField(4)),   // partitions
			).nullableSince(0),
		).sinceVersion(8),
		fixedField(1).sinceVersion(7), // require stable
	}
}

func consumerGroupHeartbeatSchema() []schemaField {
	return []schemaField{
		stringField(),         // group
		stringField(),         // member id
		fixedField(4),         // member epoch
		nullableStringField(), // instance id
		nullableStringField(), // rack
		fixedField(4),         // rebalance timeout
		primitiveArray(stringField()).nullableSince(0), // subscribed topics
		nullableStringField().sinceVersion(1),          // regular expression for topics
		nullableStringField(),                          // assignor
		arrayField( // topics
			fixedField(16),                // topic id
			primitiveArray(fixedField(4)), // partitions
		).nullableSince(0),
	}
}

func consumerGroupDescribeSchema() []schemaField {
	return []schemaField{
		primitiveArray(stringField()), // groups
		fixedField(1),                 // include authorized operations
	}
}

func findCoordinatorSchema() []schemaField {
	return []schemaField{
		stringField().untilVersion(3),                 // key
		fixedField(1).sinceVersion(1),                 // type
		primitiveArray(stringField()).sinceVersion(4), // keys
	}
}

func joinGroupSchema() []schemaField {
	return []schemaField{
		stringField(),                         // group
		fixedField(4),                         // session timeout
		fixedField(4).sinceVersion(1),         // rebalance timeout
		stringField(),                         // member id
		nullableStringField().sinceVersion(5), // instance id
		stringField(),                         // protocol type
		arrayField( // protocols
			stringField(),
			bytesField(), // metadata
		),
		nullableStringField().sinceVersion(8), // reason
	}
}

func heartbeatSchema() []schemaField {
	return []schemaField{
		stringField(),                         // group
		fixedField(4),                         // generation
		stringField(),                         // member id
		nullableStringField().sinceVersion(3), // instance id
	}
}

func leaveGroupSchema() []schemaField {
	return []schemaField{
		stringField(),                 // group
		stringField().untilVersion(2), // member id
		arrayField( // members
			stringField(),                         // member id
			nullableStringField(),                 // instance id
			nullableStringField().sinceVersion(5), // reason
		).sinceVersion(3).allowMany(),
	}
}

func syncGroupSchema() []schemaField {
	return []schemaField{
		stringField(),                         // group
		fixedField(4),                         // generation
		stringField(),                         // member id
		nullableStringField().sinceVersion(3), // instance id
		nullableStringField().sinceVersion(5), // protocol type
		nullableStringField().sinceVersion(5), // protocol
		arrayField( // assignments
			stringField(), // member id
			bytesField(),  // assignment
		).allowMany(),
	}
}

func describeGroupsSchema() []schemaField {
	return []schemaField{
		primitiveArray(stringField()), // groups
		fixedField(1).sinceVersion(3), // include authorized operations
	}
}

func listGroupsSchema() []schemaField {
	return []schemaField{
		primitiveArray(stringField()).sinceVersion(4), // states
		primitiveArray(stringField()).sinceVersion(5), // types
	}
}

func saslHandshakeSchema() []schemaField { return []schemaField{stringField()} }

func saslAuthenticateSchema() []schemaField { return []schemaField{bytesField()} }

func apiVersionsSchema() []schemaField {
	return []schemaField{
		stringField().sinceVersion(3), // client's name
		stringField().sinceVersion(3), // client's version
	}
}

func createTopicsSchema() []schemaField {
	return []schemaField{
		arrayField( // topics
			stringField(),
			fixedField(4), // partitions
			fixedField(2), // replication factor
			arrayField( // assignments
				fixedField(4),                 // partition
				primitiveArray(fixedField(4)), // nodes
			),
			arrayField( // configs
				stringField(),
				nullableStringField(),
			),
		),
		fixedField(4),                 // timeout
		fixedField(1).sinceVersion(1), // validate only
	}
}

func deleteTopicsSchema() []schemaField {
	return []schemaField{
		primitiveArray(stringField()).untilVersion(5), // names
		arrayField( // topics
			nullableStringField(),
			fixedField(16), // topic id
		).sinceVersion(6),
		fixedField(4), // timeout
	}
}

func deleteRecordsSchema() []schemaField {
	return []schemaField{
		arrayField( // topics
			stringField(),
			arrayField( // partitions
				fixedField(4), // partition
				fixedField(8), // offset
			),
		),
		fixedField(4), // timeout
	}
}

func initProducerIDSchema() []schemaField {
	return []schemaField{
		nullableStringField(),         // transactional id
		fixedField(4),                 // transaction timeout
		fixedField(8).sinceVersion(3), // producer id
		fixedField(2).sinceVersion(3), // producer epoch
	}
}

func offsetForLeaderEpochSchema() []schemaField {
	return []schemaField{
		fixedField(4).sinceVersion(3), // replica id
		arrayField( // topics
			stringField(),
			arrayField( // partitions
				fixedField(4), // partition
				fixedField(4), // current leader epoch
				fixedField(4), // leader epoch
			),
		),
	}
}

func describeConfigsSchema() []schemaField {
	return []schemaField{
		arrayField( // resources
			fixedField(1), // type
			stringField(), // name
			primitiveArray(stringField()).nullableSince(0), // configs
		),
		fixedField(1).sinceVersion(1), // include synonyms
		fixedField(1).sinceVersion(3), // include documentation
	}
}

func alterConfigsSchema() []schemaField {
	return []schemaField{
		arrayField( // resources
			fixedField(1), // type
			stringField(), // name
			arrayField( // configs
				stringField(),
				nullableStringField(),
			),
		),
		fixedField(1), // validate only
	}
}

func incrementalAlterConfigsSchema() []schemaField {
	return []schemaField{
		arrayField( // resources
			fixedField(1), // type
			stringField(), // name
			arrayField( // configs
				stringField(),
				fixedField(1), // operation
				nullableStringField(),
			),
		),
		fixedField(1), // validate only
	}
}

func createPartitionsSchema() []schemaField {
	return []schemaField{
		arrayField( // topics
			stringField(),
			fixedField(4), // count
			arrayField( // assignments
				primitiveArray(fixedField(4)), // nodes
			).nullableSince(0),
		),
		fixedField(4), // timeout
		fixedField(1), // validate only
	}
}

func deleteGroupsSchema() []schemaField { return []schemaField{primitiveArray(stringField())} }

func offsetDeleteSchema() []schemaField {
	return []schemaField{
		stringField(), // group
		arrayField( // topics
			stringField(),
			arrayField(fixedField(4)), // partitions
		),
	}
}

func describeClusterSchema() []schemaField {
	return []schemaField{
		fixedField(1),                 // include authorized operations
		fixedField(1).sinceVersion(1), // endpoint type
		fixedField(1).sinceVersion(2), // include fenced brokers
	}
}

func alterReplicaLogDirsSchema() []schemaField {
	return []schemaField{
		arrayField( // directories
			stringField(),
			arrayField( // topics
				stringField(),
				primitiveArray(fixedField(4)), // partitions
			),
		),
	}
}

func describeLogDirsSchema() []schemaField {
	return []schemaField{
		arrayField( // topics
			stringField(),
			primitiveArray(fixedField(4)), // partitions
		).nullableSince(0),
	}
}

func electLeadersSchema() []schemaField {
	return []schemaField{
		fixedField(1).sinceVersion(1), // type of election
		arrayField( // topics
			stringField(),
			primitiveArray(fixedField(4)), // partitions
		).nullableSince(0),
		fixedField(4), // timeout
	}
}

func updateFeaturesSchema() []schemaField {
	return []schemaField{
		fixedField(4), // timeout
		arrayField( // updates
			stringField(), // feature
			fixedField(2), // level
			fixedField(1), // type of upgrade; in version 0, whether to allow a downgrade
		),
		fixedField(1).sinceVersion(1), // validate only
	}
}

func alterPartitionReassignmentsSchema() []schemaField {
	return []schemaField{
		fixedField(4),                 // timeout
		fixedField(1).sinceVersion(1), // allow another replication factor
		arrayField( // topics
			stringField(),
			arrayField( // partitions
				fixedField(4), // partition
				primitiveArray(fixedField(4)).nullableSince(0), // nodes
			),
		),
	}
}

func listPartitionReassignmentsSchema() []schemaField {
	return []schemaField{
		fixedField(4), // timeout
		arrayField( // topics
			stringField(),
			primitiveArray(fixedField(4)), // partitions
		).nullableSince(0),
	}
}

func describeQuorumSchema() []schemaField {
	return []schemaField{
		arrayField( // topics
			stringField(),
			arrayField(fixedField(4)), // partitions
		),
	}
}

func listConfigResourcesSchema() []schemaField {
	return []schemaField{primitiveArray(fixedField(1)).sinceVersion(1)} // types
}

func describeTopicPartitionsSchema() []schemaField {
	return []schemaField{
		arrayField(stringField()), // topics
		fixedField(4),             // limit of partitions in the response
		nullableStruct( // cursor
			stringField(), // topic
			fixedField(4), // partition
		),
	}
}

func describeACLsSchema() []schemaField {
	return []schemaField{
		fixedField(1),                 // type of resource
		nullableStringField(),         // its name
		fixedField(1).sinceVersion(1), // type of pattern
		nullableStringField(),         // principal
		nullableStringField(),         // host
		fixedField(1),                 // operation
		fixedField(1),                 // permission
	}
}

func createACLsSchema() []schemaField {
	return []schemaField{
		arrayField( // ACLs
			fixedField(1),                 // type of resource
			stringField(),                 // its name
			fixedField(1).sinceVersion(1), // type of pattern
			stringField(),                 // principal
			stringField(),                 // host
			fixedField(1),                 // operation
			fixedField(1),                 // permission
		),
	}
}

func deleteACLsSchema() []schemaField { return []schemaField{arrayField(describeACLsSchema()...)} }

func createTokenSchema() []schemaField {
	return []schemaField{
		nullableStringField().sinceVersion(3), // type of the owner's principal
		nullableStringField().sinceVersion(3), // its name
		arrayField( // renewers
			stringField(), // type of the principal
			stringField(), // name
		),
		fixedField(8), // lifetime
	}
}

func changeTokenSchema() []schemaField {
	return []schemaField{
		bytesField(),  // HMAC
		fixedField(8), // period
	}
}

func describeTokensSchema() []schemaField {
	return []schemaField{
		arrayField( // owners
			stringField(), // type of the principal
			stringField(), // name
		).nullableSince(0),
	}
}

func describeSCRAMSchema() []schemaField {
	return []schemaField{arrayField(stringField()).nullableSince(0)} // users
}

func alterSCRAMSchema() []schemaField {
	return []schemaField{
		arrayField( // deletions
			stringField(), // user
			fixedField(1), // mechanism
		),
		arrayField( // settings
			stringField(), // user
			fixedField(1), // mechanism
			fixedField(4), // iterations
			bytesField(),  // salt
			bytesField(),  // salted password
		),
	}
}

func describeClientQuotasSchema() []schemaField {
	return []schemaField{
		arrayField( // components of the filter
			stringField(),         // type of entity
			fixedField(1),         // type of match
			nullableStringField(), // name
		),
		fixedField(1), // strict
	}
}

func alterClientQuotasSchema() []schemaField {
	return []schemaField{
		arrayField( // entries
			arrayField( // entity
				stringField(),         // type
				nullableStringField(), // name
			),
			arrayField( // changes
				stringField(), // quota
				fixedField(8), // value
				fixedField(1), // remove
			),
		),
		fixedField(1), // validate only
	}
}
