package kafka

func addPartitionsToTxnSchema() []schemaField {
	return []schemaField{
		stringField(), // transactional id
		fixedField(8), // producer id
		fixedField(2), // producer epoch
		arrayField( // topics
			stringField(),
			primitiveArray(fixedField(4)), // partitions
		),
	}
}

func addOffsetsToTxnSchema() []schemaField {
	return []schemaField{
		stringField(), // transactional id
		fixedField(8), // producer id
		fixedField(2), // producer epoch
		stringField(), // group
	}
}

func endTxnSchema() []schemaField {
	return []schemaField{
		stringField(), // transactional id
		fixedField(8), // producer id
		fixedField(2), // producer epoch
		fixedField(1), // commit
	}
}

func writeTxnMarkersSchema() []schemaField {
	return []schemaField{
		arrayField( // markers
			fixedField(8), // producer id
			fixedField(2), // producer epoch
			fixedField(1), // committed
			arrayField( // topics
				stringField(),
				primitiveArray(fixedField(4)), // partitions
			),
			fixedField(4),                 // coordinator epoch
			fixedField(1).sinceVersion(2), // transaction version
		),
	}
}

func txnOffsetCommitSchema() []schemaField {
	return []schemaField{
		stringField(),                         // transactional id
		stringField(),                         // group
		fixedField(8),                         // producer id
		fixedField(2),                         // producer epoch
		fixedField(4).sinceVersion(3),         // generation
		stringField().sinceVersion(3),         // member id
		nullableStringField().sinceVersion(3), // instance id
		arrayField( // topics
			stringField(),
			arrayField( // partitions
				fixedField(4),                 // partition
				fixedField(8),                 // offset
				fixedField(4).sinceVersion(2), // leader epoch
				nullableStringField(),         // metadata
			),
		),
	}
}

func describeProducersSchema() []schemaField {
	return []schemaField{
		arrayField( // topics
			stringField(),
			primitiveArray(fixedField(4)), // partitions
		),
	}
}

func describeTransactionsSchema() []schemaField {
	return []schemaField{primitiveArray(stringField())} // transactional ids
}

func listTransactionsSchema() []schemaField {
	return []schemaField{
		primitiveArray(stringField()),         // states
		primitiveArray(fixedField(8)),         // producer ids
		fixedField(8).sinceVersion(1),         // duration
		nullableStringField().sinceVersion(2), // pattern of transactional ids
	}
}
