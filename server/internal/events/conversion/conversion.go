// Package conversion gives the existing records of a topic their stream versions when the topic
// becomes an event store. A conversion has three steps:
//
//  1. Each partition's leader checks that its records can form streams. Nothing has changed yet.
//  2. The metadata marks the topic as converted. From then on the conversion cannot fail.
//  3. Each leader indexes its partition: it replicates a command that stops writes and deletions,
//     rewrites the runs with their versions, and replicates a command that admits writes again.
//
// The versions travel in the same entries as their batches, as those of any other event do. So all
// replicas agree, and snapshots, index rebuilds and the cleaner need no rules of their own. The
// progress is replicated too: after a leader change, the next request for the partition resumes it.
package conversion

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"sync"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/disk/cleaner"
)

// parallelism is how many partitions a node checks, and how many it indexes, at a time.
const parallelism = 4

// An operation is what a node asks a partition's leader to do. The numbers travel between nodes.
type operation int64

const (
	checkRecords  operation = 0
	startIndexing operation = 1
	checkUnused   operation = 2
)

// A Shard is this node's replica of a data shard. Its first methods are those of cleaner.Shard.
type Shard interface {
	ID() record.Shard
	Generation() (generation uint64, leading bool)
	Offsets(partition record.Partition) (start, end record.Offset, err error)
	Transactions(partition record.Partition, from, to record.Offset) (stable record.Offset, aborted []cleaner.Aborted, err error)
	ReadRun(run *index.Run) (batches []byte, release func(), err error)

	rpc.Shard
	// ReadAppendTimes returns the commands that tell when the records of a run were appended.
	ReadAppendTimes(run *index.Run) ([]byte, error)
	// BeginConversion, IndexRuns and FinishConversion return when their entry is applied on this
	// node, or is known to have failed, or ctx ends.
	BeginConversion(ctx context.Context, partition record.Partition) error
	IndexRuns(ctx context.Context, r *cleaner.Rewrite) error
	FinishConversion(ctx context.Context, partition record.Partition) error
}

// Config is what a Converter needs from its node.
type Config struct {
	Node      int32
	Transport rpc.Transport
	Index     *index.Index
	View      func() *meta.View
	// Shard returns nil for a shard that this node has not loaded yet.
	Shard func(record.Shard) Shard
	// Records yields the records of a batch, within the node's limits on decompression.
	Records func(record.Batch) iter.Seq2[record.Record, error]
	// EntryBytes is the size up to which runs are joined in one entry.
	EntryBytes int
	// MaxRunBytes bounds a single run with its versions, since an entry must fit into a segment.
	MaxRunBytes int
	Logger      *slog.Logger
}

// A Converter checks and indexes the partitions that its node leads, and asks other leaders to.
type Converter struct {
	config  Config
	ctx     context.Context // ends at Close
	cancel  context.CancelFunc
	running sync.WaitGroup
	slots   chan struct{} // one is held while an entry is built and replicated

	mu       sync.Mutex // guards the fields below, and running against a start during Close
	indexing map[record.Partition]bool
	checked  map[record.Partition]checkedRecords
}

// New returns a converter that handles the calls of other nodes. It must be called before the
// transport starts.
func New(config Config) *Converter {
	c := &Converter{
		config: config, slots: make(chan struct{}, parallelism),
		indexing: map[record.Partition]bool{}, checked: map[record.Partition]checkedRecords{},
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	rpc.Handle(config.Transport, kinds.CallConvert, c.handle)
	return c
}

// Close stops indexing. The next leader continues from the last entry that was committed.
func (c *Converter) Close() {
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	c.running.Wait()
}

// Check asks the leaders whether the records of a topic can form streams. An error means that this
// could not be determined.
func (c *Converter) Check(ctx context.Context, topic *meta.Topic) (meta.ConversionCheck, error) {
	obstacle, err := c.callLeaders(ctx, topic, checkRecords)
	return meta.ConversionCheck{Topic: topic.ID, Partitions: len(topic.Partitions), Obstacle: obstacle}, err
}

// IsUnused asks the leaders whether a topic has never had a record. One of an earlier release does not tell, which counts as no.
func (c *Converter) IsUnused(ctx context.Context, topic *meta.Topic) (bool, error) {
	obstacle, err := c.callLeaders(ctx, topic, checkUnused)
	if errors.Is(err, apierr.ErrInvalidRequest) {
		return false, nil
	}
	return obstacle == "" && err == nil, err
}

// Start asks the leaders of a converted topic to index their partitions, and does not wait for that.
func (c *Converter) Start(ctx context.Context, topic *meta.Topic) error {
	_, err := c.callLeaders(ctx, topic, startIndexing)
	return err
}

// callLeaders sends the same call for each partition, and returns the obstacle of the first one.
func (c *Converter) callLeaders(ctx context.Context, topic *meta.Topic, op operation) (string, error) {
	obstacles, errs := make([]string, len(topic.Partitions)), make([]error, len(topic.Partitions))
	slots := make(chan struct{}, parallelism)
	var all sync.WaitGroup
	for i, info := range topic.Partitions {
		slots <- struct{}{}
		all.Go(func() {
			obstacles[i], errs[i] = c.callLeader(ctx, info, op)
			<-slots
		})
	}
	all.Wait()
	if obstacle := cmp.Or(obstacles...); obstacle != "" {
		return obstacle, nil
	}
	return "", cmp.Or(errs...)
}

// callLeader runs an operation on a partition's leader.
//
//	request:  partition, operation, timeout
//	response: obstacle
func (c *Converter) callLeader(ctx context.Context, info meta.PartitionInfo, op operation) (obstacle string, err error) {
	shard := c.config.Shard(info.Shard)
	if shard == nil {
		return "", apierr.ErrLeaderNotAvailable
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.DefaultTimeout)
	defer cancel()
	err = rpc.CallLeader(ctx, shard, true, func(node int32) (err error) {
		if node == c.config.Node {
			obstacle, err = c.serve(ctx, info.Partition, op)
			return err
		}
		var w rpc.Writer
		w.Int(int64(info.Partition))
		w.Int(int64(op))
		w.Timeout(ctx)
		r, err := rpc.Call(ctx, c.config.Transport, node, kinds.CallConvert, w)
		if err != nil {
			return err
		}
		if obstacle = string(r.Bytes()); r.Invalid {
			return fmt.Errorf("malformed response from node %d: %w", node, apierr.ErrTimedOut)
		}
		return nil
	})
	return obstacle, err
}

func (c *Converter) handle(ctx context.Context, r *rpc.Reader, w *rpc.Writer) error {
	id, op, timeout := record.Partition(r.Int()), operation(r.Int()), r.Timeout()
	if r.Invalid || op < checkRecords || op > checkUnused {
		return fmt.Errorf("malformed conversion request: %w", apierr.ErrInvalidRequest)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	obstacle, err := c.serve(ctx, id, op)
	w.Bytes([]byte(obstacle))
	return err
}

func (c *Converter) serve(ctx context.Context, id record.Partition, op operation) (obstacle string, err error) {
	p, err := c.find(id)
	switch {
	case err != nil:
		return "", err
	case op == checkRecords:
		return c.check(ctx, p)
	case op == checkUnused:
		_, end, err := p.shard.Offsets(id)
		if end > 0 {
			obstacle = "it has had records"
		}
		return obstacle, err
	case !p.topic.IsConverted(): // This node's metadata is behind the caller's.
		return "", apierr.ErrLeaderNotAvailable
	}
	c.Resume(id)
	return "", nil
}

// A partition is one that this node leads.
type partition struct {
	id     record.Partition
	topic  *meta.Topic
	number int32
	shard  Shard
}

// find returns a partition if this node knows its topic and leads it.
func (c *Converter) find(id record.Partition) (*partition, error) {
	view := c.config.View()
	topic, number := view.Partition(id)
	if topic == nil && view.IsDeleted(id) {
		return nil, apierr.ErrUnknownTopicOrPartition
	}
	if topic == nil {
		return nil, apierr.ErrLeaderNotAvailable
	}
	shard := c.config.Shard(topic.Partitions[number].Shard)
	if shard == nil {
		return nil, apierr.ErrNotLeader
	}
	if _, leading := shard.Generation(); !leading {
		return nil, apierr.ErrNotLeader
	}
	return &partition{id: id, topic: topic, number: number, shard: shard}, nil
}
