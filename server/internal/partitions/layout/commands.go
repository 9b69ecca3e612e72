package layout

import (
	"encoding/binary"
	"fmt"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// The sizes of command bodies.
const (
	StampBytes      = 24
	AppendTimeBytes = 16
	logStartBytes   = 12
	dropBytes       = 4
	inTierBytes     = 5
	levelBytes      = 4
)

func sizeError(name string, bytes int) error {
	return fmt.Errorf("%s of %d bytes: %w", name, bytes, record.ErrCorrupt)
}

// A Stamp is the first command of an entry. The sequencer numbers the entries of a generation from
// 1 without gaps. If Raft rejects an entry, the later ones were decided on a state that never came
// to be: all replicas skip them, and the sequencer starts a new generation.
type Stamp struct {
	Generation uint64
	Number     uint64
	// Time is when the leader built the entry, in milliseconds since 1970. An entry that rewrites
	// runs keeps the time of the last of them, so that moving records does not make them young.
	Time int64
}

// Append appends the body of a kinds.CommandStamp.
func (s Stamp) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, s.Generation)
	dst = binary.LittleEndian.AppendUint64(dst, s.Number)
	return binary.LittleEndian.AppendUint64(dst, uint64(s.Time))
}

func parseStamp(b []byte) (Stamp, error) {
	if len(b) != StampBytes {
		return Stamp{}, sizeError("stamp command", len(b))
	}
	return Stamp{
		Generation: binary.LittleEndian.Uint64(b),
		Number:     binary.LittleEndian.Uint64(b[8:]),
		Time:       int64(binary.LittleEndian.Uint64(b[16:])),
	}, nil
}

// StampOf returns the stamp of an entry.
func StampOf(footer record.Footer) (Stamp, error) {
	for command := range footer.Commands() {
		if command.Kind == kinds.CommandStamp {
			return parseStamp(command.Body)
		}
		break
	}
	return Stamp{}, fmt.Errorf("entry without a stamp: %w", record.ErrCorrupt)
}

// AppendLogStart appends a kinds.CommandLogStart.
func AppendLogStart(dst []byte, partition record.Partition, start record.Offset) []byte {
	var body [logStartBytes]byte
	binary.LittleEndian.PutUint32(body[:], uint32(partition))
	binary.LittleEndian.PutUint64(body[4:], uint64(start))
	return record.AppendCommand(dst, kinds.CommandLogStart, body[:])
}

// ParseLogStart decodes the body of a kinds.CommandLogStart.
func ParseLogStart(b []byte) (record.Partition, record.Offset, error) {
	if len(b) != logStartBytes {
		return 0, 0, sizeError("log start command", len(b))
	}
	return record.Partition(binary.LittleEndian.Uint32(b)), record.Offset(binary.LittleEndian.Uint64(b[4:])), nil
}

// AppendDrop appends a kinds.CommandDropPartition.
func AppendDrop(dst []byte, partition record.Partition) []byte {
	var body [dropBytes]byte
	binary.LittleEndian.PutUint32(body[:], uint32(partition))
	return record.AppendCommand(dst, kinds.CommandDropPartition, body[:])
}

// ParseDrop decodes the body of a kinds.CommandDropPartition.
func ParseDrop(b []byte) (record.Partition, error) {
	if len(b) != dropBytes {
		return 0, sizeError("drop command", len(b))
	}
	return record.Partition(binary.LittleEndian.Uint32(b)), nil
}

// AppendInTier appends a kinds.CommandInTier.
func AppendInTier(dst []byte, partition record.Partition, inTier bool) []byte {
	var body [inTierBytes]byte
	if binary.LittleEndian.PutUint32(body[:], uint32(partition)); inTier {
		body[4] = 1
	}
	return record.AppendCommand(dst, kinds.CommandInTier, body[:])
}

// ParseInTier decodes the body of a kinds.CommandInTier.
func ParseInTier(b []byte) (partition record.Partition, inTier bool, err error) {
	if len(b) != inTierBytes {
		return 0, false, sizeError("in-tier command", len(b))
	}
	return record.Partition(binary.LittleEndian.Uint32(b)), b[4] != 0, nil
}

// AppendLevel appends a kinds.CommandFeatureLevel.
func AppendLevel(dst []byte, level uint32) []byte {
	return record.AppendCommand(dst, kinds.CommandFeatureLevel, binary.LittleEndian.AppendUint32(nil, level))
}

// ParseLevel decodes the body of a kinds.CommandFeatureLevel, which is also the value of
// kinds.RowFeatureLevel.
func ParseLevel(b []byte) (uint32, error) {
	if len(b) != levelBytes {
		return 0, sizeError("feature level", len(b))
	}
	return binary.LittleEndian.Uint32(b), nil
}

// An AppendTime says when the events from an offset on were appended.
type AppendTime struct {
	First record.Offset
	Time  int64 // milliseconds since 1970
}

// Append appends a kinds.CommandAppendTime.
func (t AppendTime) Append(dst []byte) []byte {
	var body [AppendTimeBytes]byte
	binary.LittleEndian.PutUint64(body[:], uint64(t.First))
	binary.LittleEndian.PutUint64(body[8:], uint64(t.Time))
	return record.AppendCommand(dst, kinds.CommandAppendTime, body[:])
}

// AppendTimes returns when the events of a run were appended, by ascending offset, given the footer
// of the run's entry. Events that were never moved have the time of the entry's stamp.
func AppendTimes(run *index.Run, footer record.Footer) ([]AppendTime, error) {
	var times []AppendTime
	for command := range footer.Commands() {
		if command.Kind != kinds.CommandAppendTime {
			continue
		}
		b := command.Body
		if len(b) != AppendTimeBytes {
			return nil, sizeError("append time command", len(b))
		}
		times = append(times, AppendTime{record.Offset(binary.LittleEndian.Uint64(b)), int64(binary.LittleEndian.Uint64(b[8:]))})
	}
	if len(times) > 0 {
		return times, nil
	}
	s, err := StampOf(footer)
	return []AppendTime{{run.First, s.Time}}, err
}
