package survey

import (
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/state"
)

// A Component is one component of the release that is to be checked.
type Component struct {
	// Name is the current name. Release has the one under which the component stores its data.
	Name string
	// Release lacks the siblings and the starts of the reactions, which the survey adds.
	Release         deploy.Description
	CheckpointTopic string
	FoldedTopics    []string
	// Writer is the service that the events of the component's own topic name as their source.
	Writer string
	// IsExternal says that the rows are in PostgreSQL, which the survey does not read.
	IsExternal bool
	// AcceptedRetention has the topics of ReadModel.AcceptRetention.
	AcceptedRetention []string
	Reactions         []checkpoints.Reaction
	// Starts has the declared starts of the reactions. Survey.Compare stores those that count in StoredStarts.
	Starts, StoredStarts map[checkpoints.Reaction]time.Time

	// Decoder returns the function with which the release reads the records of a topic. That returns false for a record
	// which is no event to the release, such as a foreign one or a marker.
	Decoder func(topic string) func(client.Record) (Event, bool)
	// Fits reports whether the release can read a request or a payload of an effect in its outbox.
	Fits func(effect string, data []byte) bool
	// Replay folds one partition of a folded topic, and passes the first parked event of each stream to a function.
	Replay func(Partition, func(*client.Record)) error
}

// An Event is a record as a release reads it.
type Event struct {
	Type, Stream string
	Data         []byte
	IsReadable   bool // the data fits the release's Go type
}

// A Partition is the input of a replay.
type Partition struct {
	Topic string
	// Database is empty, and is removed after the replay.
	Database *state.Database
	Dropped  []state.RecordPosition
	// Read passes the records to a function, in their order.
	Read func(visit func(*client.Record) error) error
}
