package broker

import (
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/streams"
)

// BatchRoom is what to pass to frame.Pool.GetWithPrefix, so that a batch's frame can become its entry's frame without a copy.
const BatchRoom = log.HeaderBytes

// A ProduceBatch is a record batch to store in a partition.
type ProduceBatch struct {
	Partition *Partition
	// Batch lies in Frame, has passed record.CheckBatch and will be changed (stamped) here.
	Batch record.Batch
	// Frame is the memory of Batch. The reference passes to the broker, which may write after the batch if it is the only one.
	Frame *frame.Frame
	// AnyMajority answers when a majority of the replicas has the batch, whatever min.insync.replicas says: Kafka's acks=1.
	AnyMajority bool
	// Receiver gets the result, once.
	Receiver ProduceReceiver
	// Conditional says that all records belong to one stream, which must be at version Expected. The records'
	// headers must not name versions as well.
	Conditional bool
	Expected    Expected
	// TransactionalID is that of the batch's producer, empty for none. With JoinsTransaction, the partition becomes a part of its
	// transaction; otherwise it has to be one.
	TransactionalID  string
	JoinsTransaction bool
	// NoAcks says that the producer will not learn the result, and so cannot retry.
	NoAcks bool
	// Placement, unless nil, makes it a placed batch for a closed topic.
	Placement *record.Placement

	atomic   *streams.Atomic // set for an append to several streams
	commands []byte          // are replicated with the batch, if it is accepted

	ofRegistry bool // the built-in schema registry has written it
	hasSpace   bool // the caller has reserved or borrowed its disk space
}

// A ProduceReceiver takes the result of a ProduceBatch. A front that has a struct for each result implements it there,
// without an allocation; ReceiverFunc is for all others.
type ProduceReceiver interface {
	// Done is called once, from any goroutine, when the batch is committed or refused. It must not block.
	Done(result ProduceResult)
}

// A ReceiverFunc makes a ProduceReceiver of a function.
type ReceiverFunc func(ProduceResult)

// Done implements ProduceReceiver.
func (f ReceiverFunc) Done(result ProduceResult) { f(result) }

// A ProduceResult answers a ProduceBatch.
type ProduceResult struct {
	Err            error
	BaseOffset     record.Offset // -1 with an error
	LogStartOffset record.Offset // -1 with an error
	LogAppendTime  int64         // milliseconds since 1970; -1 when the producer's times were kept
	RecordErrors   []apierr.RecordError

	// Of a Conditional batch:
	FirstVersion int64 // of its first record
	Duplicate    bool  // its records were there already, from FirstVersion on
	Shortened    bool  // some were there already, and only the others start at BaseOffset
}

// A FetchRequest asks for batches of several partitions.
type FetchRequest struct {
	MaxWait    time.Duration // 0: answer at once
	MinBytes   int           // wait for that many bytes, but not longer than MaxWait
	MaxBytes   int           // of all partitions; at least one batch is given all the same
	Partitions []FetchPartition
	Memory     FetchMemory // nil: as much as MaxBytes needs
	Pacer      *FetchPacer // of the consumer; nil: it reads as fast as it can
	Ahead      *ReadAhead  // of the consumer; nil: only what this response needs is loaded
	Committed  bool        // nothing from the last stable offset on, and say which transactions were aborted
	AwaitCold  bool        // wait for the first cold batch, whatever MaxWait says
	Rack       string      // of the consumer; "": it reads only from leaders
	Listener   string      // through which the consumer reaches the nodes

	NoColdReadAhead bool // download only the blocks that the answer needs
}

// FetchMemory bounds the memory of fetches. Its methods are called from Fetch only.
type FetchMemory interface {
	// Reserve is called before that many bytes are read. When it returns false they are not: the answer is what was read so
	// far, perhaps nothing.
	Reserve(bytes int) bool
	// GiveBack is called when everything that was read is released, before Fetch waits.
	GiveBack()
}

// A FetchPartition is one partition of a FetchRequest.
type FetchPartition struct {
	Partition   *Partition
	Offset      record.Offset
	MaxBytes    int
	LeaderEpoch int32 // as the client knows it, -1 when it does not
}

// A FetchResult answers a FetchRequest. Release it when the bytes are sent.
type FetchResult struct {
	Partitions []FetchedPartition // of the request in its order

	frames    []*frame.Frame
	diskBytes int // of the batches that had left the log's tail in memory
}

// A FetchedPartition is the answer for one partition.
type FetchedPartition struct {
	Err            error
	HighWatermark  record.Offset // -1 with an error other than ErrOffsetOutOfRange and ErrOffsetNotAvailable
	LogStartOffset record.Offset // likewise
	StableOffset   record.Offset // likewise: all transactions before it have ended
	// Aborted are the aborted transactions with records in Batches, by their first offsets; only of a Committed request.
	Aborted []AbortedTransaction
	// Batches are whole stored batches, in order, the first of which contains the requested offset. Each slice holds one or
	// more; they are valid until Release.
	Batches [][]byte
	Records int64 // in Batches
	// Next is the offset up to which Batches has all records from the requested one on; 0 if nothing was read.
	Next record.Offset
	// Loading means that the next batches are on their way from the tier. They wake the partition's waiters.
	Loading bool
	// ReadReplica is the node from which the consumer should fetch instead, or 0. There are no Batches then.
	ReadReplica int32
	// FromFollower means that this node served the partition without leading it.
	FromFollower bool

	wakes uint32 // of the partition, before the read
}

// reset discards what was read.
func (p *FetchedPartition) reset(err error) {
	*p = FetchedPartition{Err: err, HighWatermark: -1, LogStartOffset: -1, StableOffset: -1}
}

// Bytes returns how many bytes of batches the answer holds.
func (p *FetchedPartition) Bytes() int {
	n := 0
	for _, b := range p.Batches {
		n += len(b)
	}
	return n
}

// Release gives back the memory of all batches. Call it once.
func (r *FetchResult) Release() {
	for _, f := range r.frames {
		f.Release()
	}
	r.frames = nil
}

// releaseBatches releases all batches before the request waits. They are read again afterwards.
func (r *FetchResult) releaseBatches(request *FetchRequest) {
	r.Release()
	for i := range r.Partitions {
		r.Partitions[i].Batches, r.Partitions[i].Aborted, r.Partitions[i].Records = nil, nil, 0
	}
	if request.Memory != nil {
		request.Memory.GiveBack()
	}
}

// Times that ListOffsets takes instead of a timestamp.
const (
	TimestampLatest        int64 = -1 // the high watermark
	TimestampEarliest      int64 = -2 // the log start
	TimestampMax           int64 = -3 // the record with the latest time
	TimestampEarliestLocal int64 = -4 // the first record that is not in the tier
	TimestampLatestCold    int64 = -5 // the last record that is
	TimestampNextUpload    int64 = -6 // the first record of a tiered topic that is still to be uploaded
)

// A ListedOffset answers ListOffsets. Offset is -1 when no record is that late.
type ListedOffset struct {
	Offset      record.Offset
	Timestamp   int64 // of the record, -1 for TimestampLatest and TimestampEarliest
	LeaderEpoch int32 // of the record, -1 when not known
}

// An EpochEnd answers OffsetForLeaderEpoch: the newest epoch at most the requested one, and the offset after its last record.
type EpochEnd struct {
	LeaderEpoch int32         // -1 when there is none
	EndOffset   record.Offset // -1 when there is none
}

// Expected is the version at which an append expects its stream: a version from 0, or one of the constants.
type Expected = streams.Expected

// What an append may expect other than a version. ExpectNone is the version of an empty stream.
const (
	ExpectNone   = streams.ExpectNone   // the stream has no event yet
	ExpectAny    = streams.ExpectAny    // whatever is there
	ExpectExists = streams.ExpectExists // the stream has at least one event
)

const (
	// MaxEventIDBytes bounds Event.ID.
	MaxEventIDBytes = streams.MaxEventIDBytes
	// MaxKeyBytes bounds the key of a stream.
	MaxKeyBytes = streams.MaxKeyBytes
)

// A StreamEvent is one event of a stream as it was stored. Its slices are the caller's.
type StreamEvent = streams.StoredEvent
