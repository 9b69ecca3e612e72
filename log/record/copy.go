package record

import "math"

// A client marks a batch as a copy with the two fields that the leader overwrites, so the mark never
// reaches the log, and a node that does not know it stores an ordinary batch. The leader epoch is
// copyEpoch, and the base offset is the copy's condition.
const copyEpoch int32 = -0x434f5059 // "COPY"

// Anywhere is the condition of a copy that may follow any records.
const Anywhere Offset = math.MaxInt64

// Copy reports whether a client has sent the batch as a copy of another topic's records. An event store
// takes those as they are, since their expected versions and ids were checked when they were first stored.
//
// The client has compared the partition with its source up to the offset seen. The leader rejects the
// batch if the partition, or in an event store one of the batch's streams, has a record from there on.
func (b Batch) Copy() (seen Offset, ok bool) { return b.BaseOffset(), b.LeaderEpoch() == copyEpoch }
