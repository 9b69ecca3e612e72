package checkpoints

import (
	"bytes"
	"encoding/json"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

const (
	instancePrefix = "instance/"
	// instanceHeader lets the console find these records among the checkpoints without decoding them.
	instanceHeader = "stela-instance"
)

// AnnouncePeriod is the longest time between two records of an instance, which counts as dead after three.
const AnnouncePeriod = 10 * time.Second

// These are the values of Instance.State.
const (
	Ready      = "ready"
	CatchingUp = "catching-up"
	Stopped    = "stopped"
)

// An Instance is what one instance says about itself, for the console and the check of a release. A reader of
// the checkpoint topic may lack Read on the service's topic, so it must never name a stream, a request or an error.
type Instance struct {
	ID        string    `json:"id"` // for an entity, also a part of its client id in the group
	Service   string    `json:"service"`
	Host      string    `json:"host,omitempty"`
	Address   string    `json:"address,omitempty"`
	Build     string    `json:"build"`
	Release   string    `json:"release"` // the ID of its description
	StartedAt time.Time `json:"startedAt,omitzero"`
	// KeptSince is the first known start with the same directory, which has the inputs rejected since then.
	KeptSince time.Time `json:"keptSince,omitzero"`
	// Topic and Group are "" for a read model.
	Topic   string `json:"topic,omitempty"`
	Group   string `json:"group,omitempty"`
	Source  string `json:"source,omitempty"` // of an entity's own records; version 0.8 leaves it out
	Store   string `json:"store,omitempty"`  // "postgres", or "" for a directory
	Divided bool   `json:"divided,omitempty"`
	// Component says that the program runs MainAll. Only such a program has the flag --component, which a drop needs.
	Component bool `json:"component,omitempty"`
	// KeepsInputTime says that the instance knows the member inputTime of a timer's move, which version 0.8 ignores.
	KeepsInputTime bool `json:"keepsInputTime,omitempty"`
	// Reads has the event types of each input or projected topic. An empty list stands for all types.
	Reads map[string][]string `json:"reads,omitempty"`

	Condition
	Partitions   []int32 `json:"partitions,omitempty"`
	PendingCalls int     `json:"pendingCalls,omitempty"`
	// Parked has the first parked event of some streams, so that their stories can name it. Checkpoints list the parked inputs.
	Parked []state.RecordPosition `json:"parked,omitempty"`
	// TimerDueAt is the due time of the earliest timer in its partitions that has not ended.
	TimerDueAt time.Time `json:"timerDueAt,omitzero"`
	// Lag counts the events that wait, or is -1 if that is unknown. LagMs is how long the oldest has waited.
	// Version 0.8 leaves out LagMs, and for an entity also Lag.
	Lag   int64  `json:"lag,omitempty"`
	LagMs *int64 `json:"lagMs,omitempty"`
	// Offsets are those of a read model. They give its lag while no instance runs, as an entity's group does.
	Offsets client.Offsets `json:"offsets,omitempty"`
	// Listing is the offset of the instance's Listing. That accounts for each input below Reached that the instance
	// has rejected. Version 0.8 leaves out both.
	Listing *int64         `json:"listing,omitempty"`
	Reached client.Offsets `json:"reached,omitempty"`
}

// A Condition is the part of an Instance that does not change while the service is healthy.
type Condition struct {
	State string `json:"state"`
	// Lagging says that an event has waited for more than a few seconds.
	Lagging bool `json:"lagging,omitempty"`
	// ParkedEvents covers only the instance's partitions if the entity is divided, and otherwise the whole service.
	ParkedEvents  int64 `json:"parkedEvents,omitempty"`
	ParkedInputs  int64 `json:"parkedInputs,omitempty"`
	FailingCalls  int   `json:"failingCalls,omitempty"`
	FailingTimers int   `json:"failingTimers,omitempty"`

	// WaitsForDatabase says that a read model cannot use PostgreSQL. Its other figures are then the last known ones.
	WaitsForDatabase bool `json:"waitsForDatabase,omitempty"`
	// ViewsFrozen says that the published version is not known to have had an instance within the last minute.
	ViewsFrozen bool `json:"viewsFrozen,omitempty"`
	// CannotTakeOver says that the views should show this instance's version, and that the last attempt has failed.
	CannotTakeOver bool `json:"cannotTakeOver,omitempty"`
}

// An announcement is the record of an Instance. It stays encoded, because a running service needs only its time.
type announcement struct {
	time  time.Time
	value []byte
}

func (l *Log) applyInstance(id string, r *client.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.Value == nil {
		delete(l.instances, id)
	} else {
		l.instances[id] = announcement{r.Time, bytes.Clone(r.Value)}
	}
}

// Instance returns what an instance has said about itself last, or the zero value.
func (l *Log) Instance(id string) Instance {
	l.mu.Lock()
	defer l.mu.Unlock()
	var entry Entry
	if json.Unmarshal(l.instances[id].value, &entry) != nil || entry.Instance == nil {
		return Instance{}
	}
	return *entry.Instance
}

// RanUntil returns when an instance has stopped running a release, or the zero time if its last record names another.
// For an instance that has not signed off, it returns the time from which its silence shows that it is gone.
func (l *Log) RanUntil(id, release string) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := l.instances[id]
	var entry Entry
	if json.Unmarshal(last.value, &entry) != nil || entry.Instance == nil || entry.Instance.Release != release {
		return time.Time{}
	}
	if entry.Instance.State == Stopped {
		return last.time
	}
	return last.time.Add(3 * AnnouncePeriod)
}

// Running returns the instances that have written their record since a time, and have not stopped.
func (l *Log) Running(since time.Time) (running []Instance) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, last := range l.instances {
		var entry Entry
		if last.time.Before(since) || json.Unmarshal(last.value, &entry) != nil {
			continue
		}
		if entry.Instance != nil && entry.Instance.State != Stopped {
			running = append(running, *entry.Instance)
		}
	}
	return running
}

// ParkedEvents returns Instance.Parked of all instances that have the build which started last.
func (l *Log) ParkedEvents() map[state.RecordPosition]bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	var newest Instance
	byBuild := map[string][]state.RecordPosition{}
	for _, last := range l.instances {
		var entry Entry
		if json.Unmarshal(last.value, &entry) != nil || entry.Instance == nil {
			continue
		}
		i := entry.Instance
		if byBuild[i.Build] = append(byBuild[i.Build], i.Parked...); !i.StartedAt.Before(newest.StartedAt) {
			newest = *i
		}
	}
	parked := map[state.RecordPosition]bool{}
	for _, position := range byBuild[newest.Build] {
		parked[position] = true
	}
	return parked
}

// ForgetInstances returns the entries that delete the instances which have written nothing since a time. Without
// them, the topic would grow with each replaced container.
func (l *Log) ForgetInstances(since time.Time) (entries []Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, last := range l.instances {
		if last.time.Before(since) {
			entries = append(entries, Entry{Forget: instancePrefix + id}, Entry{Forget: listingPrefix + id})
			delete(l.instances, id)
		}
	}
	return entries
}
