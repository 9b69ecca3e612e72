package kafka

func shareGroupHeartbeatSchema() []schemaField {
	return []schemaField{
		stringField(),         // group
		stringField(),         // member id
		fixedField(4),         // member epoch
		nullableStringField(), // rack
		primitiveArray(stringField()).nullableSince(0), // subscribed topics
	}
}

// shareTopicsField is the partitions of ShareFetch and ShareAcknowledge, with their acknowledgements.
func shareTopicsField() schemaField {
	return arrayField(
		fixedField(16), // topic id
		arrayField( // partitions
			fixedField(4), // partition
			arrayField( // acknowledgements
				fixedField(8), // first offset
				fixedField(8), // last offset
				bytesField(),  // types: an array of int8, which may have an element for each record
			),
		),
	)
}

func shareFetchSchema() []schemaField {
	return []schemaField{
		nullableStringField(),         // group
		nullableStringField(),         // member id
		fixedField(4),                 // session epoch
		fixedField(4),                 // max wait
		fixedField(4),                 // min bytes
		fixedField(4),                 // max bytes
		fixedField(4),                 // max records
		fixedField(4),                 // batch size
		fixedField(1).sinceVersion(2), // acquire mode
		fixedField(1).sinceVersion(2), // renews locks
		shareTopicsField(),
		arrayField( // forgotten topics
			fixedField(16),                // topic id
			primitiveArray(fixedField(4)), // partitions
		),
	}
}

func shareAcknowledgeSchema() []schemaField {
	return []schemaField{
		nullableStringField(),         // group
		nullableStringField(),         // member id
		fixedField(4),                 // session epoch
		fixedField(1).sinceVersion(2), // renews locks
		shareTopicsField(),
	}
}

func describeShareOffsetsSchema() []schemaField {
	return []schemaField{
		arrayField( // groups
			stringField(),
			arrayField( // topics
				stringField(),
				primitiveArray(fixedField(4)), // partitions
			).nullableSince(0),
		),
	}
}

func alterShareOffsetsSchema() []schemaField {
	return []schemaField{
		stringField(), // group
		arrayField( // topics
			stringField(),
			arrayField( // partitions
				fixedField(4), // partition
				fixedField(8), // start offset
			),
		),
	}
}

func deleteShareOffsetsSchema() []schemaField {
	return []schemaField{
		stringField(),             // group
		arrayField(stringField()), // topics
	}
}
