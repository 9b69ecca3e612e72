package checkpoints

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/deploy"
	"github.com/stela-db/stela/services/state"
)

// An Entry is the value of a record in the checkpoint topic.
type Entry struct {
	Partition  int32               `json:"partition,omitempty"`
	Checkpoint *Checkpoint         `json:"checkpoint,omitempty"`
	Drop       *Drop               `json:"drop,omitempty"`
	Added      *Added              `json:"added,omitempty"`
	Reaction   *DeclaredReaction   `json:"reaction,omitempty"`
	Event      *DeclaredEvent      `json:"event,omitempty"`
	Release    *deploy.Description `json:"release,omitempty"`
	Routes     *Routes             `json:"routes,omitempty"`
	Length     *TopicLength        `json:"length,omitempty"`
	Loss       *Loss               `json:"loss,omitempty"`
	Instance   *Instance           `json:"instance,omitempty"`
	Listing    *Listing            `json:"listing,omitempty"`
	Backfill   *Backfill           `json:"backfill,omitempty"`
	// Settled has all truncations that an operator has confirmed so far.
	Settled []Truncation `json:"settled,omitempty"`
	// Events is the length of the service's topic at a Checkpoint. Earlier releases leave it out.
	Events *int64 `json:"events,omitempty"`
	// Basis belongs to Checkpoint or Added. Releases before 0.7 leave it out.
	Basis *Basis `json:"basis,omitempty"`
	// Reached belongs to Checkpoint or Added, and serves only to show the lag. It has the offsets below which no input
	// waits unless it is parked, and is nil if those are the checkpoint's. Releases before 0.8 leave it out.
	Reached client.Offsets `json:"reached,omitempty"`
	// Forget is the key of an Instance or a Listing to delete. Such an entry is a tombstone, which all releases skip.
	Forget string `json:"-"`
}

// Added is the checkpoint of an added reaction.
type Added struct {
	Reaction
	Checkpoint
}

// A Drop says that all instances skip a record.
type Drop struct {
	state.RecordPosition
	TopicID string `json:"topicId"`
	// InputTime is set if the record is skipped only as an input. It is the record's time, since a
	// parked input outlives its topic, and a new topic has another record at its position.
	InputTime int64 `json:"inputTime,omitempty"`
}

// OfInput returns the drop that skips the record only as an input, given the record's time.
func (d Drop) OfInput(at time.Time) Drop {
	d.InputTime = max(1, at.UnixMilli())
	return d
}

// A DeclaredReaction is written by the first instance that has the reaction.
type DeclaredReaction struct {
	Reaction
	// Added says that instances without the reaction may exist. Their checkpoints pass over its inputs,
	// so it has checkpoints of its own.
	Added bool       `json:"added,omitempty"`
	Start *time.Time `json:"start,omitempty"` // from StartAt
	// First is where an added reaction without Start began. Releases before 0.7 leave it out.
	First *Checkpoint `json:"first,omitempty"`
	// Time is that of the record.
	Time time.Time `json:"-"`
}

// A DeclaredEvent has the members of an event type. Only version 0.4 writes it, in place of a release.
type DeclaredEvent struct {
	Type   string         `json:"type"`
	Fields deploy.Members `json:"fields"`
}

// Routes say that some instance relies on the topic of the routes, so all of them must use it.
type Routes struct {
	ID      string `json:"id"`
	TopicID string `json:"topicId"` // of the service
}

// A TopicLength counts the events of the service's topic. It outlives the topic, and so shows that a
// restored one is too short. It is only a lower bound, because it is published after the events.
type TopicLength struct {
	Topic  string `json:"topic"`
	ID     string `json:"id"`
	Events int64  `json:"events"`
}

// Record encodes an entry for a topic.
func (e Entry) Record(topic string) (*client.Record, error) {
	if e.Forget != "" {
		return &client.Record{Topic: topic, Key: []byte(e.Forget)}, nil
	}
	value, err := json.Marshal(e)
	record := &client.Record{Topic: topic, Key: e.key(), Value: value}
	if e.Instance != nil {
		record.Headers = []client.Header{{Name: instanceHeader, Value: []byte(e.Instance.ID)}}
	}
	return record, err
}

func (e Entry) key() []byte {
	switch d := e.Drop; {
	case d != nil:
		return fmt.Appendf(nil, "drop/%s/%d/%d/%d", d.TopicID, d.Partition, d.Offset, d.InputTime)
	case e.Added != nil:
		return fmt.Appendf(nil, "checkpoint/%d/%s", e.Partition, e.Added.Reaction)
	case e.Reaction != nil:
		return fmt.Appendf(nil, "reaction/%s", e.Reaction.Reaction)
	case e.Release != nil:
		return []byte("release/" + e.Release.ID())
	case e.Instance != nil:
		return []byte(instancePrefix + e.Instance.ID)
	case e.Listing != nil:
		return []byte(listingPrefix + e.Listing.Instance)
	case e.Backfill != nil && e.Backfill.Ended:
		return []byte("backfill/end/" + e.Backfill.Name)
	case e.Backfill != nil:
		return fmt.Appendf(nil, "backfill/%d/%s", e.Partition, e.Backfill.Name)
	case e.Routes != nil:
		return []byte("routes")
	case e.Length != nil:
		return []byte("length")
	case e.Loss != nil:
		return []byte("loss")
	case e.Settled != nil:
		return []byte("settled")
	}
	return fmt.Appendf(nil, "checkpoint/%d", e.Partition)
}
