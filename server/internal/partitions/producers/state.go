// Package producers recognizes the batches that idempotent producers send again, as Kafka does: by epoch and sequence.
//
// A State remembers a producer's last five batches in one partition. The leader of a shard checks a batch against what is
// applied or already proposed; all replicas record the batches that they apply. A Table keeps the recently used states in
// memory, all others are rows of the index.
//
// Promise. A batch of the last five is answered with its first offset, and a gap in the sequence is an error, until the producer
// was idle for so long that it is forgotten.
//
// A Table and its states are for one goroutine at a time. Refusals wrap errors of internal/apierr.
package producers

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
)

// maxBatches is how many batches of a producer are remembered: an idempotent producer has at most five requests under way.
const maxBatches = 5

// A Batch is one remembered batch.
type Batch struct {
	First, Last int32 // sequence numbers
	Base        record.Offset
}

// A State decides whether a producer's next batch in a partition is new. The zero value knows nothing of the producer.
type State struct {
	// Time is that of the last entry with a batch of the producer, in milliseconds since 1970.
	Time int64
	// ChangedBy is the last proposal that changed the state (sequencer), or the last Apply (state machine).
	ChangedBy uint64
	// CommandInProposal is the last proposal that has a command about the producer (sequencer).
	CommandInProposal uint64

	// Row is where the index has the state (state machine).
	Row index.RowRef

	// Transaction is the open one in this partition, if any.
	Transaction Transaction

	known   bool // epoch is
	epoch   int16
	count   int8              // of batches
	batches [maxBatches]Batch // newest first
}

// A Transaction is one that is open in a partition.
type Transaction struct {
	Number  uint64        // as the transaction coordinator counts; 0: none is open
	First   record.Offset // of its records
	Started int64         // the time of the entry with the first one, in milliseconds since 1970
}

// Empty reports whether nothing is known of the producer.
func (s *State) Empty() bool { return !s.known }

// Epoch returns the newest epoch, -1 when nothing is known of the producer.
func (s *State) Epoch() int16 {
	if !s.known {
		return -1
	}
	return s.epoch
}

// LastSequence returns the sequence number of the producer's last record, -1 when there is none in its epoch.
func (s *State) LastSequence() int32 {
	if s.count == 0 {
		return -1
	}
	return s.batches[0].Last
}

// LastSequence returns the sequence number of a batch's last record; numbers wrap to 0 after the largest int32.
func LastSequence(first, delta int32) int32 {
	if first > math.MaxInt32-delta {
		return delta - (math.MaxInt32 - first) - 1
	}
	return first + delta
}

// Check decides about a batch with sequence numbers first to last: it is new (0, false), a repetition of a remembered one (its
// base offset, true), or an error.
func (s *State) Check(epoch int16, first, last int32) (record.Offset, bool, error) {
	switch {
	case s.Empty():
		return 0, false, nil
	case epoch < s.epoch:
		return 0, false, fmt.Errorf("epoch %d of the producer, %d has written since: %w", epoch, s.epoch, apierr.ErrInvalidProducerEpoch)
	case epoch > s.epoch:
		if first != 0 {
			return 0, false, fmt.Errorf("sequence %d begins epoch %d: %w", first, epoch, apierr.ErrOutOfOrderSequence)
		}
		return 0, false, nil
	}
	for _, b := range s.batches[:s.count] {
		if b.First == first && b.Last == last {
			return b.Base, true, nil
		}
	}
	newest := s.LastSequence()
	if first == newest+1 || first == 0 && newest == math.MaxInt32 {
		return 0, false, nil
	}
	return 0, false, fmt.Errorf("sequence %d follows %d: %w", first, newest, apierr.ErrOutOfOrderSequence)
}

// Push remembers a new batch.
func (s *State) Push(epoch int16, b Batch) {
	if s.Empty() || s.epoch != epoch {
		s.known, s.epoch, s.count = true, epoch, 0
	}
	copy(s.batches[1:], s.batches[:maxBatches-1])
	s.batches[0] = b
	s.count = min(s.count+1, maxBatches)
}

// Fence raises the epoch: earlier ones write nothing any more.
func (s *State) Fence(epoch int16) {
	if s.Empty() || epoch > s.epoch {
		s.known, s.epoch, s.count = true, epoch, 0
	}
}

// Copy implements index.Deferred.
func (s *State) Copy(previous index.Deferred) index.Deferred {
	c, ok := previous.(*State)
	if !ok {
		c = new(State)
	}
	*c = *s
	return c
}

// hasTransaction is the bit of a row's count that says that an open transaction follows the batches.
const hasTransaction = 0x80

// Append encodes the state as the value of its row: epoch u16, count u8, time u64, batches of first u32, last u32, base u64, and then
// an open transaction's number u64, first offset u64 and start u64.
func (s *State) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint16(dst, uint16(s.epoch))
	count := byte(s.count)
	if s.Transaction.Number != 0 {
		count |= hasTransaction
	}
	dst = append(dst, count)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(s.Time))
	for _, b := range s.batches[:s.count] {
		dst = binary.LittleEndian.AppendUint32(dst, uint32(b.First))
		dst = binary.LittleEndian.AppendUint32(dst, uint32(b.Last))
		dst = binary.LittleEndian.AppendUint64(dst, uint64(b.Base))
	}
	if t := &s.Transaction; t.Number != 0 {
		dst = binary.LittleEndian.AppendUint64(dst, t.Number)
		dst = binary.LittleEndian.AppendUint64(dst, uint64(t.First))
		dst = binary.LittleEndian.AppendUint64(dst, uint64(t.Started))
	}
	return dst
}

// ParseState decodes the value of a row.
func ParseState(b []byte) (State, error) {
	const header, each, transaction = 11, 16, 24
	size, count := 0, 0
	if len(b) >= header {
		count = int(b[2] &^ hasTransaction)
		size = header + count*each
		if b[2]&hasTransaction != 0 {
			size += transaction
		}
	}
	if size == 0 || len(b) != size || count > maxBatches {
		return State{}, fmt.Errorf("producer row of %d bytes: %w", len(b), record.ErrCorrupt)
	}
	s := State{
		Time:  int64(binary.LittleEndian.Uint64(b[3:])),
		known: true,
		epoch: int16(binary.LittleEndian.Uint16(b)),
		count: int8(count),
	}
	if b[2]&hasTransaction != 0 {
		t := b[size-transaction:]
		s.Transaction = Transaction{
			Number: binary.LittleEndian.Uint64(t), First: record.Offset(binary.LittleEndian.Uint64(t[8:])), Started: int64(binary.LittleEndian.Uint64(t[16:])),
		}
	}
	for i := range s.batches[:s.count] {
		at := b[header+i*each:]
		s.batches[i] = Batch{
			First: int32(binary.LittleEndian.Uint32(at)),
			Last:  int32(binary.LittleEndian.Uint32(at[4:])),
			Base:  record.Offset(binary.LittleEndian.Uint64(at[8:])),
		}
	}
	return s, nil
}
