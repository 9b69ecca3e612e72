package layout

import (
	"encoding/binary"
	"fmt"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
)

// A ConversionStep is a step by which a partition of a converted topic gets its streams.
type ConversionStep uint8

// The steps, in their order. The numbers are on disk.
const (
	// BeginConversion ends the deletion of the partition's records, and its writes until the end.
	BeginConversion ConversionStep = 1
	// IndexRuns marks a rewrite whose versions are new, so that replicas apply them.
	IndexRuns ConversionStep = 2
	// FinishConversion says that all records have their versions.
	FinishConversion ConversionStep = 3
)

// A Conversion is the body of kinds.CommandConvert.
type Conversion struct {
	Partition record.Partition
	Step      ConversionStep
	// From is, for IndexRuns, the PartitionRow.NextToIndex at which the versions were assigned.
	From record.Offset
}

const conversionBytes = 13

// Append appends the command.
func (c Conversion) Append(dst []byte) []byte {
	var body [conversionBytes]byte
	binary.LittleEndian.PutUint32(body[:], uint32(c.Partition))
	body[4] = byte(c.Step)
	binary.LittleEndian.PutUint64(body[5:], uint64(c.From))
	return record.AppendCommand(dst, kinds.CommandConvert, body[:])
}

// ParseConversion parses the body of the command.
func ParseConversion(b []byte) (Conversion, error) {
	if len(b) != conversionBytes {
		return Conversion{}, sizeError("conversion", len(b))
	}
	c := Conversion{record.Partition(binary.LittleEndian.Uint32(b)), ConversionStep(b[4]), record.Offset(binary.LittleEndian.Uint64(b[5:]))}
	if c.Step < BeginConversion || c.Step > FinishConversion {
		return c, fmt.Errorf("conversion step %d: %w", c.Step, record.ErrCorrupt)
	}
	return c, nil
}
