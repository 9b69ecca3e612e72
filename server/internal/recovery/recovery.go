// Package recovery makes the state of a stopped node consistent after its operator has accepted a
// loss.
//
// Each shard's log is a prefix of what the cluster wrote, but the prefixes can end at different
// moments: a backup may come from a node that lagged in one shard. The index may also be ahead of a
// log that lost its end. Repair cuts partitions and queues back to the records that exist, keeps
// the metadata from reusing numbers that the data shards already know, and ends the transactions
// that no coordinator would end. Like a restore, it then begins a new history and fences the clients.
//
// The package only changes rows of the index. Its caller takes a snapshot of every shard
// afterwards. An interrupted Repair can be repeated.
package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/history"
	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/layout"
	"github.com/stela-db/stela/server/internal/partitions/producers"
	"github.com/stela-db/stela/server/internal/partitions/snapshots"
)

// skippedProducerIDs is how many producer ids a recovery leaves unused after a loss. Producers
// that are still running may hold ids of which the directory knows nothing.
const skippedProducerIDs = 1 << 20

// Config describes a node whose log entries have all been applied to its index.
type Config struct {
	Index      *index.Index
	DataShards int
	// Entries returns the retained entries of a shard.
	Entries func(record.Shard) snapshots.Entries
	// CoordinatorShard returns the shard that coordinates a transactional id.
	CoordinatorShard func(id string) record.Shard
	// Cluster is the ID of the cluster that the node has belonged to.
	Cluster string
	// Intact says that the node was alone and that no file is missing.
	Intact bool
	// Registry replaces the registry of nodes, unless it is nil.
	Registry *members.Registry
	// TierID identifies the tier, which the metadata may not know yet.
	TierID string
	// LostSlices have no usable object in the tier.
	LostSlices map[record.Shard][]layout.Slice
	// DiscardedEnds are the ends of partitions in entries that were discarded before they reached the index.
	DiscardedEnds map[record.Partition]record.Offset
	// Leftovers are entries in the log that will never be applied.
	Leftovers map[record.Shard][]record.Index
	// TrustsIndex says that the log has all records of the index. Repair then reads Entries only for transactions.
	TrustsIndex bool
}

// A Report lists what Repair found.
type Report struct {
	// Records are lost, as far as the directory can tell.
	Records []LostRange
	// Transactions were ended by the recovery, or are torn.
	Transactions []Transaction
	// UnknownPartitions counts the partitions with records whose creation the metadata has lost.
	// The node removes them when it starts.
	UnknownPartitions int
	// Ends has the offset at which the new history begins in each partition, by topic.
	Ends map[string][]record.Offset
	// Newest is the latest timestamp of a record, or zero.
	Newest time.Time
	// NewestByShard has that time for each shard with records.
	NewestByShard map[record.Shard]time.Time
	Before        Before
}

// Before is what a reader needs to know about the history that a recovery has ended.
type Before struct {
	Lineage history.Lineage
	// Committing has the open transactions whose commit is decided. The next start writes their markers.
	Committing map[producers.Key]bool
}

// A LostRange holds the records of a partition from offset From up to, but not including, To.
type LostRange struct {
	Topic     string
	Partition int32
	From, To  record.Offset
}

// A repair is one run of Repair.
type repair struct {
	Config
	Report
	metadata *meta.StateMachine
	view     *meta.View // before the repair

	truncated map[record.Partition]bool          // partitions that lost their newest records
	ends      map[record.Partition]record.Offset // after the repair
	used      meta.Usage                         // what the data shards know

	hasTransactional bool // A partition has had a transaction.
}

// Repair changes the index so that its shards agree with the log and with each other.
func Repair(config Config) (*Report, error) {
	r := &repair{Config: config, metadata: meta.New(meta.Config{}), truncated: map[record.Partition]bool{}, ends: map[record.Partition]record.Offset{}}
	if err := r.scan(record.Metadata, nil, r.metadata.Load); err != nil {
		return nil, err
	}
	r.view = r.metadata.View()
	r.Before = Before{Lineage: r.view.Lineage(), Committing: map[producers.Key]bool{}}
	if err := r.SetTier(cmp.Or(r.TierID, r.view.TierID())); err != nil {
		return nil, err
	}
	for shard := range r.shards {
		if err := r.skipLeftovers(shard); err != nil {
			return nil, fmt.Errorf("shard %d: skip fetched entries: %w", shard, err)
		}
		if err := r.dropLostSlices(shard); err != nil {
			return nil, fmt.Errorf("shard %d: drop lost slices: %w", shard, err)
		}
		if err := r.truncateLost(shard); err != nil {
			return nil, fmt.Errorf("shard %d: drop lost entries: %w", shard, err)
		}
	}
	r.reportDiscarded()
	r.reportEnds()
	r.Intact = r.Intact && len(r.Records) == 0
	if err := r.reconcileTransactions(); err != nil {
		return nil, fmt.Errorf("reconcile transactions: %w", err)
	}
	if !r.Intact {
		r.used.SkipProducerIDs = skippedProducerIDs
	}
	r.used.Registry = r.Registry
	err := r.update(func(batch *index.Batch) error {
		return r.metadata.Reconcile(r.used, rowWriter(batch, record.Metadata))
	})
	if err != nil {
		return nil, fmt.Errorf("reconcile metadata: %w", err)
	}
	return &r.Report, r.fence()
}

// SetTier replaces the ID of the cluster's tier.
func (r *repair) SetTier(id string) error {
	if id == r.view.TierID() {
		return nil
	}
	return r.update(func(batch *index.Batch) error {
		return r.metadata.Replay(meta.TierRecord(id), rowWriter(batch, record.Metadata))
	})
}

// rowWriter returns a function that writes a row, or deletes it if the value is nil.
func rowWriter(batch *index.Batch, shard record.Shard) func(key, value []byte) {
	return func(key, value []byte) {
		if value == nil {
			batch.Delete(shard, key)
		} else {
			batch.Put(shard, key, value)
		}
	}
}

// shards yields the data shards.
func (r *repair) shards(yield func(record.Shard) bool) {
	for i := range r.DataShards {
		if !yield(record.Shard(i + 1)) {
			return
		}
	}
}

// scan visits the rows of a shard that have a prefix, and stops at the first error.
func (r *repair) scan(shard record.Shard, prefix []byte, visit func(key, value []byte) error) error {
	rows, scanError := r.Index.Scan(shard, prefix)
	var err error
	for key, value := range rows {
		if err = visit(key, value); err != nil {
			break
		}
	}
	return errors.Join(err, scanError())
}

// update commits the changes to the index unless change fails.
func (r *repair) update(change func(*index.Batch) error) error {
	batch := r.Index.NewBatch()
	defer batch.Close()
	if err := change(batch); err != nil {
		return err
	}
	return batch.Commit()
}

// isUnknown reports whether a partition was created after the end of the metadata's log.
func (r *repair) isUnknown(partition record.Partition) bool {
	topic, _ := r.view.Partition(partition)
	return topic == nil && !r.view.IsDeleted(partition)
}
