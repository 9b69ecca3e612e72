package meta

import (
	"encoding/binary"
	"fmt"

	"github.com/stela-db/stela/log/record"
)

// A Feature is a record, a command or a rule of a replicated state machine that older releases may not know. Its value is
// the first feature level at which all nodes of a cluster know it. CONTRIBUTING.md says how to add one.
type Feature uint32

// All features. Those that are released together share a level. The meaning of a released level never changes.
// Those up to FloorLevel only decide how stored entries are replayed.
const (
	// OffsetsInLogOrder lets the order of the log, not their timestamps, decide between offsets
	// that transactions commit for the same partition.
	OffsetsInLogOrder Feature = 5
	// PackedVersions lets a node's index store several versions of a stream in one row. That is not
	// replicated, but the node cannot return to an earlier release afterwards.
	PackedVersions Feature = 5
	// TimeBounds lets leaders lower the times that runs have inherited from a removed record.
	TimeBounds Feature = 9
	// KeptPositions lets a deleted queue keep its positions, so that it continues when it is declared again.
	KeptPositions Feature = 10
	// KeptErasures lets a deleted topic keep the list of its erased streams, for a later restore of the topic.
	KeptErasures Feature = 10
	// DeletedPendingOffsets lets the deletion of an offset remove it from the open transactions too.
	DeletedPendingOffsets Feature = 10
	// RememberedStores lets the deletion of an event store leave a row, by which erasures find its dead letters.
	RememberedStores Feature = 11
)

// FloorLevel is the lowest feature level at which this release works. Below it, a node only replays what is stored and
// raises the level, so code that writes may assume every feature up to it. New clusters start at level 0 too.
const FloorLevel uint32 = 10

// NewestLevel is the highest feature level that this release knows. Releases that had no levels count as level 0.
const NewestLevel uint32 = 11

// CheckLevel returns an error if this release does not know the feature level.
func CheckLevel(level uint64) error {
	if level > uint64(NewestLevel) {
		return fmt.Errorf("the cluster is at feature level %d and this release knows %d at most: %w", level, NewestLevel, ErrNewerRelease)
	}
	return nil
}

// Level returns the feature level of the metadata. Each data shard has a level of its own, which follows this one.
func (v *View) Level() uint32 { return v.level }

// IsAtFloor reports whether the metadata has reached FloorLevel.
func (v *View) IsAtFloor() bool { return v.level >= FloorLevel }

// Supports reports whether every node knows a feature, so that records and rows of the metadata may use it.
func (v *View) Supports(f Feature) bool { return v.level >= uint32(f) }

// RaiseLevel raises the feature level, which never decreases. The caller must know that every node supports it. The response is nil.
type RaiseLevel struct {
	Level uint32
}

func (m *StateMachine) raiseLevel(r *RaiseLevel) ([][]byte, Response, error) {
	if err := CheckLevel(uint64(r.Level)); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", err, ErrInvalidRequest)
	}
	if r.Level <= m.view.level {
		return nil, nil, nil
	}
	return [][]byte{binary.AppendUvarint([]byte{recordLevel}, uint64(r.Level))}, nil, nil
}

// setLevel reads the level from a record or a row.
func (v *View) setLevel(d *decoder) error {
	level := d.Uint()
	if err := d.Finish(); err != nil {
		return err
	}
	if err := CheckLevel(level); err != nil {
		return err
	}
	if uint32(level) < v.level {
		return fmt.Errorf("feature level %d after %d: %w", level, v.level, record.ErrCorrupt)
	}
	v.level = uint32(level)
	return nil
}

func (v *View) appendLevel(dst []byte) []byte { return binary.AppendUvarint(dst, uint64(v.level)) }
