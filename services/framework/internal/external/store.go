package external

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/state"
)

var (
	// ErrReplaced says that the database lacks what the instance has seen in it. The instance has to
	// open it again, and to continue at the checkpoint that it has now.
	ErrReplaced = errors.New("the database was dropped or restored")
	// ErrUnavailable says that a query may succeed later.
	ErrUnavailable = errors.New("the database is unavailable")
)

// A Mistake is an error in the program or its settings, which waiting does not cure. It ends a program
// whose read model has not caught up yet. Later it stops only the read model, like any other error.
type Mistake struct{ Err error }

// Error implements error.
func (m Mistake) Error() string { return m.Err.Error() }

// A Blocker is an error that keeps a starting program from becoming ready, such as a wrong login or
// wrong SQL. Any other error is trouble in the database, which holds up only the read model.
type Blocker struct{ Err error }

// Error implements error.
func (b Blocker) Error() string { return b.Err.Error() }

// Unwrap returns the cause.
func (b Blocker) Unwrap() error { return b.Err }

// A TakeoverError says why a version that should have the views has not got them.
type TakeoverError struct{ Err error }

// Error implements error.
func (t TakeoverError) Error() string { return t.Err.Error() }

// GoneAfter is how long a version must have had no instance before it counts as stopped.
const GoneAfter = time.Minute

// Views describes the version that other programs read.
type Views struct {
	// HeldByOlder says that it is older than the caller's, and still has an instance.
	HeldByOlder bool
	// FoldedAt is when it last had an instance, to a few seconds. It is the present if there are no views.
	FoldedAt time.Time
}

// An Origin identifies the log that offsets belong to.
type Origin struct {
	Cluster string            `json:"cluster"` // the id, marked with the cluster's history
	Topics  map[string]string `json:"topics"`  // the ids by name
}

// A Checkpoint describes the rows, and is committed with them.
type Checkpoint struct {
	Origin  Origin                 `json:"origin"`
	Folded  client.Offsets         `json:"folded"`
	Parked  int64                  `json:"parked"`
	Dropped []state.RecordPosition `json:"dropped"` // the dropped events that the rows leave out
}

// An Event is a decoded record. If it has only a Record, it just moves the checkpoint.
type Event struct {
	Record *client.Record
	// Stream is the queue in which the event would be parked.
	Stream state.Stream
	// Counts says that the event has a version in its stream.
	Counts bool
	// Dropped says that an operator has dropped the event.
	Dropped bool
	// Erases says that events of the stream were erased, which ends the stream.
	Erases bool
	// Reason says why the event has to be parked, and is empty otherwise.
	Reason string
	// Project adds the event's changes to the store's batch. It may be called again after a rollback.
	Project func(batch any, version int64)
}

// Options are what a store needs from the service.
type Options struct {
	// Park returns the form in which a parked record may be stored.
	Park func(r *client.Record, version int64, reason string) state.Parked
	// Scratch asks for empty tables of the caller's own, which Close removes.
	Scratch bool
	// Local rejects a database on another machine.
	Local  bool
	Logger *slog.Logger
}

// An Opener connects to a database, and creates the tables unless they exist.
type Opener func(ctx context.Context, options Options) (Store, error)

// A Store has the rows of one version of a read model. Any number of goroutines and instances may
// use the same rows at once.
type Store interface {
	// Place names what an operator has to delete in order to start over.
	Place() string
	// Checkpoint returns the current checkpoint, and records that the version is in use.
	Checkpoint(ctx context.Context) (Checkpoint, error)
	// Bind replaces the origin that the caller has checked. It must precede the calls below, which
	// fail with ErrReplaced once the rows have another origin.
	Bind(ctx context.Context, checked, origin Origin) error
	// Fold applies or parks those of the events that the checkpoint has not passed. The events follow
	// the offsets from without a gap.
	Fold(ctx context.Context, from client.Offsets, events []Event) (Checkpoint, error)
	// Replay applies the parked events of each stream, up to the first one that still fails.
	Replay(ctx context.Context, decode func(*state.Parked) Event) error
	// Retry is Replay for the events that lack a row which another stream's event may have added since
	// the last call. Only one goroutine may call it.
	Retry(ctx context.Context, decode func(*state.Parked) Event) error
	// Parked visits the parked events until visit returns false.
	Parked(ctx context.Context, visit func(*state.Parked) bool) error
	// Read calls visit with a transaction that sees at least the given offsets.
	Read(ctx context.Context, least client.Offsets, visit func(tx any) error) error
	// Digest returns a hash of all rows.
	Digest(ctx context.Context) (state.Digest, error)
	// Publish makes this version the one that other programs read, if it is its turn, and removes
	// versions that are no longer used. The version must have caught up.
	Publish(ctx context.Context) error
	// Views describes the published version. last is the previous result, which may be from before an outage.
	Views(ctx context.Context, last Views) (Views, error)
	// RemoveVersions removes all other versions, whether or not they are in use. It removes none if
	// another program's object depends on one.
	RemoveVersions(ctx context.Context) error
	// Close waits for the running calls and disconnects.
	Close()
}
