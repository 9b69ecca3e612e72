package imports

import (
	"encoding/hex"
	"fmt"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// An Original is a topic in a backup. The cluster may have deleted it since, and given its name to another.
type Original struct {
	Name string
	ID   record.TopicID
}

// String returns what the origin of a restored topic says about it, or "" for the zero value.
func (o Original) String() string {
	if o.Name == "" {
		return ""
	}
	return fmt.Sprintf("%s/%x", o.Name, o.ID[:])
}

// WholeStream stands for a version after all events.
const WholeStream = 1 << 53

// Erasures are what a cluster has erased of an Original.
type Erasures struct {
	Streams map[string]int64 `json:"streams"` // by HashKey: the first version that stays
	Records []ErasedRecord   `json:"records"`
}

// An ErasedRecord was erased by its position. Its time tells it from another record in that place.
type ErasedRecord struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
	Timestamp int64 `json:"timestamp"`
}

// HashKey lets a client recognize the key of a stream, without showing it to a client that may not read the topic.
func HashKey(key []byte) string {
	hash := streams.HashKey(key)
	return hex.EncodeToString(hash[:])
}

// AddStream notes that a stream is erased before a version.
func (e *Erasures) AddStream(hash string, before int64) {
	if e.Streams == nil {
		e.Streams = map[string]int64{}
	}
	e.Streams[hash] = max(e.Streams[hash], before)
}
