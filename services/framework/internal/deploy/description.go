package deploy

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/stela-db/stela/services/framework/internal/jsonmembers"
)

// A Description is what one release of a component declares. Its JSON is stored in the log and in
// the state's directory. All names are the stored ones, which a declared rename does not change.
type Description struct {
	Name string `json:"name"`
	// Renamed is the name in URLs and logs, if that is not Name.
	Renamed string `json:"renamed,omitempty"`
	// Topic is "" for a read model.
	Topic   string `json:"topic,omitempty"`
	Version int    `json:"version,omitempty"`
	// Rows is a text that changes with the layout of the state. It is "" if the framework does not
	// know the layout, as for a plain Definition.
	Rows   string           `json:"rows,omitempty"`
	Events map[string]Event `json:"events,omitempty"`
	// Calls and Timers have the conditions of a release up to version 0.7. Only their names still matter, but the
	// values are a part of the ID.
	Calls  map[string]bool `json:"calls,omitempty"`
	Timers map[string]bool `json:"timers,omitempty"`
	// Reads are an entity's reactions or a read model's projections.
	Reads []Read `json:"reads,omitempty"`
	// Siblings are the program's other entities.
	Siblings []string `json:"siblings,omitempty"`
	// Retired are the things of earlier releases that this one gives up on purpose.
	Retired []Item `json:"retired,omitempty"`
	// FromNow and Repeats are options of those conditions, and likewise a part of the ID.
	FromNow []string `json:"fromNow,omitempty"`
	Repeats []string `json:"repeats,omitempty"`
	// Outbox has the effects of NewCall and NewTimer, each with a text that changes with the type of its request or payload.
	Outbox map[string]string `json:"outbox,omitempty"`
	// Written has, for each call in Outbox, the members that its JSON has even if they are zero. Only the release that
	// is being checked has them.
	Written map[string][]string `json:"-"`
	// Backfills are the names of the decisions that each existing stream takes once.
	Backfills []string `json:"backfills,omitempty"`
	// AcceptsParked is the number of streams that the release may park when it folds the stored events.
	AcceptsParked int64 `json:"acceptsParked,omitempty"`

	// partial says that the release has recorded no description, so this one is pieced together.
	partial bool
}

// An Event is a type in the component's own topic.
type Event struct {
	Members Members `json:"members,omitempty"`
	// Custom says that the members do not tell which JSON the type can read.
	Custom bool `json:"custom,omitempty"`
	// Becomes is the type that has replaced this one, after a rename or an upcast.
	Becomes string `json:"becomes,omitempty"`
}

func (e Event) equal(other Event) bool {
	return e.Custom == other.Custom && e.Becomes == other.Becomes && slices.Equal(e.Members, other.Members)
}

// An Input is an event type in another component's topic.
type Input struct {
	Topic string `json:"topic"`
	Type  string `json:"type"`
}

// A Read is a reaction or a projection.
type Read struct {
	Input
	Event
	Writer string     `json:"writer,omitempty"` // from Trust
	Start  *time.Time `json:"start,omitempty"`  // the stored start, if it has a StartAt
	// Pointers are the members of a reaction's type that are optional without a tag, which Members does not show.
	Pointers []string `json:"pointers,omitempty"`
	// Layout is that of a reaction's type. Only the release that is being checked has one.
	Layout *jsonmembers.Layout `json:"-"`
}

// A Kind is a kind of declaration. It is spelled as in the methods that rename and retire it.
type Kind string

// These are the kinds that can be renamed or retired.
const (
	Entity Kind = "Entity"
	Call   Kind = "Call"
	Timer  Kind = "Timer"
	Member Kind = "Member"
)

// An Item names one declaration.
type Item struct {
	Kind  Kind   `json:"kind"`
	Name  string `json:"name"`
	Event string `json:"event,omitempty"` // the type that has the member
}

// ID returns a text that is equal for equal descriptions.
func (d Description) ID() string { return hash(d.encode()) }

func hash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:12])
}

func (d Description) encode() string {
	data, _ := json.Marshal(d) // Only a time after the year 9999 has no JSON.
	return string(data)
}

// Label returns the component's name in messages.
func (d Description) Label() string { return cmp.Or(d.Renamed, d.Name) }

func (d Description) read(in Input) (Read, bool) {
	if i := slices.IndexFunc(d.Reads, func(r Read) bool { return r.Input == in }); i >= 0 {
		return d.Reads[i], true
	}
	return Read{}, false
}

func (d Description) readsTopic(topic string) bool {
	return slices.ContainsFunc(d.Reads, func(r Read) bool { return r.Topic == topic })
}

// PassesOver reports whether the release moves its checkpoints past an input without reading it.
func (d Description) PassesOver(in Input) bool {
	_, isRead := d.read(in)
	return !isRead && d.readsTopic(in.Topic)
}

func names[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func has[V any](m map[string]V, name string) bool {
	_, found := m[name]
	return found
}
