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
const (
	// FeatureLevels is the first level: the cluster has feature levels.
	FeatureLevels Feature = 1
	// LargeBatches allows batches of more than SmallBatchBytes.
	LargeBatches Feature = 1
	// AccessControl allows users and ACLs in the metadata.
	AccessControl Feature = 2
	// RewrittenRuns allows entries that replace stored batches, as compaction does.
	RewrittenRuns Feature = 2
	// Transactions allows transactional ids and records of transactions.
	Transactions Feature = 3
	// MinInsyncReplicas marks values of min.insync.replicas that were set since they are enforced.
	MinInsyncReplicas Feature = 3
	// ConsumerProtocol allows members that the coordinator assigns partitions to (KIP-848).
	ConsumerProtocol Feature = 3
	// MovedEvents allows rewritten runs in topics with streams.
	MovedEvents Feature = 4
	// MemberSilence allows the record of a group's member to say for how long the member has sent nothing.
	MemberSilence Feature = 4
	// OffsetsInLogOrder lets the order of the log, not their timestamps, decide between offsets
	// that transactions commit for the same partition.
	OffsetsInLogOrder Feature = 5
	// ConvertedTopics allows a topic to become an event store after it was created.
	ConvertedTopics Feature = 5
	// RelaxedConfigs allows an empty cleanup.policy, and spaces around values that are words.
	RelaxedConfigs Feature = 5
	// AtomicAppends allows appends to several streams, and topics that index the tags of events.
	AtomicAppends Feature = 5
	// TruncatedStreams allows a stream's first events to be hidden and erased.
	TruncatedStreams Feature = 5
	// PackedVersions lets a node's index store several versions of a stream in one row. That is not
	// replicated, but the node cannot return to an earlier release afterwards.
	PackedVersions Feature = 5
	// Queues allows share groups, their delivery state, and the configs of groups.
	Queues Feature = 5
	// NodeRegistry allows nodes to join and leave at run time, and shards to be added.
	NodeRegistry Feature = 5
	// Forks allows the metadata to say where a restore or a recovery began a new history.
	Forks Feature = 6
	// CursorForms allows packed cursors, and cursors that say where a backward read began.
	CursorForms Feature = 6
	// QueueOutcomes allows further fields in the rows of queues, such as a lock and a handler's error.
	QueueOutcomes Feature = 6
	// Tiering allows slices, and topics that have them.
	Tiering Feature = 6
	// IndexedSources allows the index to keep an event's source together with its id.
	IndexedSources Feature = 6
	// SelectiveCopies allows a queue to keep the records that can be erased out of its dead letters.
	SelectiveCopies Feature = 7
	// StreamReplays says that every node replays streams, so a service may give up the partitions of other instances.
	StreamReplays Feature = 7
	// GatheredRuns lets leaders gather small runs. Earlier releases understand the entries, but their
	// cleaning and their erasures would become slow.
	GatheredRuns Feature = 7
	// PlacedBatches allows closed topics, whose batches keep the offsets that they had in a source.
	PlacedBatches Feature = 7
	// TopicCreators allows the record of a closed topic to name the user who created it.
	TopicCreators Feature = 8
	// LeaderRacks allows the config that keeps the leaders in some racks. Earlier releases would move them out again.
	LeaderRacks Feature = 8
	// TimeBounds lets leaders lower the times that runs have inherited from a removed record.
	TimeBounds Feature = 9
	// GuestQueues allows a queue to consume a topic without restricting its writes and its partitions.
	GuestQueues Feature = 9
	// InheritedConfigs allows a topic to have defaults of its own. Earlier releases would apply those of the brokers.
	InheritedConfigs Feature = 9
	// Kafka42Versions lets nodes advertise the versions of ListOffsets and WriteTxnMarkers that Kafka 4.0 to 4.2 added.
	Kafka42Versions Feature = 9
	// SchemaRegistry allows the built-in schema registry. Earlier releases would let others write to its topic.
	SchemaRegistry Feature = 9
	// KeptPositions lets a deleted queue keep its positions, so that it continues when it is declared again.
	KeptPositions Feature = 10
	// QueueCensus says that every node tells whether it has counted all delayed records of a queue.
	QueueCensus Feature = 10
	// KeptErasures lets a deleted topic keep the list of its erased streams, for a later restore of the topic.
	KeptErasures Feature = 10
	// DatedSlices allows a slice to say when its last record was written.
	DatedSlices Feature = 10
	// DeletedPendingOffsets lets the deletion of an offset remove it from the open transactions too.
	DeletedPendingOffsets Feature = 10
	// TrackedObjects lets leaders record a partition's first upload, and the deletion of its last object.
	TrackedObjects Feature = 10
	// ErasedRecords allows erasures by position, for records without a key and for dead letters.
	ErasedRecords Feature = 10
	// ComparedRetries says that every leader compares the type and data of a repeated append, so a forwarding node need not.
	ComparedRetries Feature = 10
	// SchemaSpacers lets the registry add spacers to Protobuf schemas. Earlier releases would take those for other schemas.
	SchemaSpacers Feature = 10
)

// NewestLevel is the highest feature level that this release knows. Releases that had no levels count as level 0. Comments
// mention it where code exists only for the data or the nodes of those releases.
const NewestLevel uint32 = 10

// CheckLevel returns an error if this release does not know the feature level.
func CheckLevel(level uint64) error {
	if level > uint64(NewestLevel) {
		return fmt.Errorf("the cluster is at feature level %d and this release knows %d at most: %w", level, NewestLevel, ErrNewerRelease)
	}
	return nil
}

// Level returns the feature level of the metadata. Each data shard has a level of its own, which follows this one.
func (v *View) Level() uint32 { return v.level }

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
