package framework

import (
	"time"

	"github.com/stela-db/stela/services/event"
)

// An Envelope is what the log knows about an event besides its data. All of it is stored with the
// event, so a projection may depend on it and still gives the same rows in a rebuild.
type Envelope struct {
	Topic     string
	Partition int32
	Offset    int64
	// Key is the record's key, which is the id of an entity's stream. It is "" if there is none.
	Key string
	// Version counts the records with this key in the topic, from 0. It is -1 without a key.
	Version int64
	// Time is the event's own time, or else the record's, in UTC.
	Time time.Time
	// Type, Source and Correlation are attributes of the CloudEvent, or "" if it lacks them.
	Type, Source, Correlation string
}

func envelopeOf(e *event.StoredEvent) Envelope {
	return Envelope{
		Topic: e.Topic, Partition: e.Partition, Offset: e.Offset, Key: e.Stream, Version: e.Version,
		Time: e.Time, Type: e.Type, Source: e.Source, Correlation: e.Correlation,
	}
}
