// Package eventstore appends to event streams and reads them, on any node. It finds a stream's
// partition, forwards the request to the partition's leader, and carries it out there.
//
// The rules for versions and repeated events are in server/internal/events/streams, because the sequencer applies
// them to Kafka producers too. This package reaches replication and the log only through the
// Partition interface, which server/internal/partitions/broker implements.
//
// A read reflects every append that was acknowledged before it began. All methods may be called
// concurrently, and their errors wrap those of internal/apierr.
package eventstore

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/events/streams"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

// Config is what a Store needs from its node.
type Config struct {
	Node      int32
	Cluster   Cluster
	Transport rpc.Transport
	Index     *index.Index
	Pool      *frame.Pool
	Now       func() time.Time // the cluster's time of day
	// Records yields the records of a batch, within the node's limits on decompression.
	Records func(record.Batch) iter.Seq2[record.Record, error]
	// BorrowRecords is Records for a loop that keeps no bytes and reads no other batch.
	BorrowRecords func(record.Batch) iter.Seq2[record.Record, error]
}

// A Cluster finds topics and partitions in this node's metadata. Its errors go to the client.
type Cluster interface {
	Topic(name string) (*meta.Topic, error)
	Partition(topic *meta.Topic, number int32) (Partition, error)
	PartitionByID(id record.Partition) (Partition, error)
}

// A Partition is this node's replica of a partition.
type Partition interface {
	rpc.Shard
	ID() record.Partition
	Number() int32
	MaxBatchBytes() int

	// Append stores the events of one stream if this node leads and the stream has the expected
	// version. The frame holds one batch, and the caller keeps its reference.
	Append(ctx context.Context, batch *frame.Frame, expected streams.Expected) (AppendResult, error)
	// Produce is like Append for records of a Kafka producer, and leaves out the events that are stored
	// already. With noRetry, an event that cannot be compared with a cold one counts as new.
	Produce(ctx context.Context, batch *frame.Frame, noRetry bool) error
	// AppendAtomic is like Append for any number of streams. After an error, a must not be used.
	AppendAtomic(ctx context.Context, batch *frame.Frame, a *streams.Atomic) (AtomicResult, error)
	// Truncate appends a marker event together with a truncation, and returns the marker's version. The
	// marker is nil if the stream has it already.
	Truncate(ctx context.Context, marker *frame.Frame, expected streams.Expected, t *layout.Truncation) (int64, error)
	// StreamStart returns where a stream begins.
	StreamStart(key []byte) (layout.StreamStart, error)

	// VerifyLeadership returns nil once a majority has confirmed that this node still leads.
	VerifyLeadership(ctx context.Context) error
	// HighWatermark returns the offset after the last record that is applied on this node.
	HighWatermark() (record.Offset, error)
	// AwaitChange waits until the high watermark differs from the given one, and may return earlier.
	// It fails with apierr.ErrNotLeader if this node does not lead, and with apierr.ErrTimedOut when
	// ctx ends.
	AwaitChange(ctx context.Context, highWatermark record.Offset) error
	// OpenBatches returns a reader, which the caller closes.
	OpenBatches() BatchReader
	// AppendTimes returns when the events around an offset were appended, by ascending offset. The
	// list is never empty, and its last element applies through the offset last.
	AppendTimes(ctx context.Context, offset record.Offset) (times []layout.AppendTime, last record.Offset, err error)
}

// A BatchReader reads scattered batches of a partition for one request.
type BatchReader interface {
	// Prefetch loads the batches with these offsets in parallel. They should be read in the same order.
	Prefetch(ctx context.Context, offsets iter.Seq[record.Offset])
	// ReadBatch calls visit with the batch that holds an offset. The batch is valid during the call.
	ReadBatch(ctx context.Context, offset record.Offset, visit func(record.Batch) error) error
	Close()
}

// A Store serves the streams of all event-store topics.
type Store struct{ config Config }

// New returns a store that handles the requests which other nodes forward to this one. It must be
// called before the transport starts.
func New(config Config) *Store {
	s := &Store{config: config}
	rpc.Handle(config.Transport, kinds.CallAppendStream, s.handleAppend)
	rpc.Handle(config.Transport, kinds.CallAppendRepartitioned, s.handleRepartitioned)
	rpc.Handle(config.Transport, kinds.CallReadStream, s.handleRead)
	rpc.Handle(config.Transport, kinds.CallListStreams, s.handleList)
	rpc.Handle(config.Transport, kinds.CallAppendAtomic, s.handleAtomic)
	rpc.Handle(config.Transport, kinds.CallTruncateStream, s.truncateHandler(false))
	rpc.Handle(config.Transport, kinds.CallMoveStreamStart, s.truncateHandler(true))
	rpc.Handle(config.Transport, kinds.CallPartitionEnd, s.handleEnd)
	return s
}

// topic returns a topic that is an event store.
func (s *Store) topic(name string) (*meta.Topic, error) {
	topic, err := s.config.Cluster.Topic(name)
	if err != nil {
		return nil, fmt.Errorf("topic %q: %w", name, err)
	}
	if !topic.Options.EventStore {
		return nil, fmt.Errorf("topic %q: %w; check its name, or convert it with 'stela topic alter %s -c eventstore.enable=true', "+
			"which ends its retention and transactions for good", name, apierr.ErrNotEventStore, name)
	}
	return topic, nil
}

// locate returns the partition that holds a stream.
func (s *Store) locate(name string, key []byte) (Partition, error) {
	topic, err := s.topic(name)
	if err != nil {
		return nil, err
	}
	return s.config.Cluster.Partition(topic, streams.PartitionFor(key, len(topic.Partitions)))
}

// encode returns a frame with the builder's batch. The caller releases it.
func (s *Store) encode(builder *record.Builder) (*frame.Frame, error) {
	f := s.config.Pool.Get(builder.Bytes())
	if _, err := builder.AppendBatch(f.Bytes()[:0], nil); err != nil {
		f.Release()
		return nil, err
	}
	return f, nil
}
