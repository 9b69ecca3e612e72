package streams

import (
	"fmt"

	"github.com/stela-db/stela/log/record"
)

// StoredEventID returns the event id of a record with a key that was stored in a partition before
// its topic became an event store. If the record cannot be an event, problem completes a sentence
// about it.
func StoredEventID(r *record.Record, partition int32, partitions int) (id EventID, problem string) {
	if len(r.Key) > MaxKeyBytes {
		return id, fmt.Sprintf("has a key of %d bytes, and the limit is %d", len(r.Key), MaxKeyBytes)
	}
	if right := PartitionFor(r.Key, partitions); right != partition {
		return id, fmt.Sprintf("has the key %q, whose stream is in partition %d (its producer did not use the murmur2 partitioner, or partitions were added)", r.Key, right)
	}
	text, _ := EventIdentity(r)
	return hashEventID(text), ""
}

// VersionBytes returns an upper bound on what the version of an event takes in an entry.
func VersionBytes(key []byte) int { return len(key) + maxVersionBytes }
