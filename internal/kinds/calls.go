package kinds

// Calls between nodes. A node responds to an unknown kind with an error, so a new call needs no
// feature level, but its caller must cope with that error. The package named in each comment
// defines the request and the response.
const (
	// CallPing has no handler: the error response shows replication/transport that a node is alive.
	CallPing uint8 = 0

	// CallAppendStream forwards an append to the leader of a stream (server/internal/events/eventstore).
	CallAppendStream uint8 = 1
	// CallReadStream forwards a read to the leader of a stream (server/internal/events/eventstore).
	CallReadStream uint8 = 2
	// CallReadBatch asks for another replica's copy of a damaged batch (server/internal/partitions/broker).
	CallReadBatch uint8 = 3
	// CallAppendInternal forwards a batch to the leader of an internal topic (server/internal/partitions/broker).
	CallAppendInternal uint8 = 4
	// CallJoinTransaction adds partitions and groups to a transaction, or verifies that they belong
	// to it (server/internal/partitions/broker).
	CallJoinTransaction uint8 = 5
	// CallEndTransaction ends a transaction in the partitions and groups that a node leads
	// (server/internal/partitions/broker).
	CallEndTransaction uint8 = 6
	// CallAppendAtomic forwards an append to several streams to their leader (server/internal/events/eventstore).
	CallAppendAtomic uint8 = 7
	// CallTruncateStream forwards a truncation to the leader of a stream (server/internal/events/eventstore).
	CallTruncateStream uint8 = 8
	// CallMoveStreamStart is CallTruncateStream for a copied stream, which has the marker already.
	CallMoveStreamStart uint8 = 54
	// CallAppendRepartitioned forwards records that a Kafka producer sent to the wrong partition
	// (server/internal/events/eventstore).
	CallAppendRepartitioned uint8 = 97
	// CallPartitionEnd asks the leader of a partition for its high watermark (server/internal/events/eventstore).
	CallPartitionEnd uint8 = 9
	// CallConvert asks the leader of a partition to check or index its records for a conversion to
	// an event store (server/internal/events/conversion).
	CallConvert uint8 = 10
	// CallListStreams asks the leader of a partition for the keys of its streams (server/internal/events/eventstore).
	CallListStreams uint8 = 12
	// CallErasureStatus asks the leader of a stream how far its erasure is (server/internal/partitions/broker).
	CallErasureStatus uint8 = 13
	// CallPurgeReport asks a node how far it has purged a shard's erased events (server/internal/events/erasure).
	CallPurgeReport uint8 = 14
	// CallEraseRecords asks a partition's leader to erase records by position, or how far that is (server/internal/partitions/broker).
	CallEraseRecords uint8 = 63
	// CallTransferLeadership asks the leader of a data shard to hand it over (server/internal/partitions/broker).
	CallTransferLeadership uint8 = 15
	// CallReadLease lets a follower that has caught up serve consumers for a few seconds (server/internal/partitions/broker).
	CallReadLease uint8 = 80

	// CallMetadataRequest forwards a change of the metadata to its leader (server/internal/cluster/controller).
	CallMetadataRequest uint8 = 16
	// CallAwaitVersion waits until a node's metadata has reached a version (server/internal/cluster/controller).
	CallAwaitVersion uint8 = 17
	// CallInSyncReplicas asks which replicas are in sync with the shards that a node leads
	// (server/internal/partitions/replicas).
	CallInSyncReplicas uint8 = 18
	// CallFeatureLevel asks for the newest feature level that a node knows (server/internal/cluster/controller).
	CallFeatureLevel uint8 = 19
	// CallClock asks for a node's time of day (server/internal/cluster/clock).
	CallClock uint8 = 20
	// CallDiskSpace asks how many bytes of new records a node's disk can take (server/internal/disk/diskspace).
	CallDiskSpace uint8 = 24
	// CallDiskPressure asks how urgently a node needs the space of dead records (server/internal/disk/diskspace).
	CallDiskPressure uint8 = 58
	// CallDiskLoan asks how many bytes of its reserve a node can lend to dead letters (server/internal/disk/diskspace).
	CallDiskLoan uint8 = 59
	// CallTierProbe asks whether a node can read a byte of an object in its tier.
	CallTierProbe uint8 = 70
	// CallTierSnapshot makes a node's newest snapshot of a shard cover an entry.
	CallTierSnapshot uint8 = 71
	// CallTierEndGrace says that an erasure waits for the objects of a deleted partition.
	CallTierEndGrace uint8 = 72
	// CallTierState exchanges how well two nodes can use their tier (server/tier).
	CallTierState uint8 = 73
	// CallQuorum asks the leader of the metadata about its followers (server/internal/partitions/replicas).
	CallQuorum uint8 = 25

	// CallAppendRecords forwards a batch of an HTTP client to its partition's leader (server/internal/partitions/broker).
	CallAppendRecords uint8 = 26
	// CallAppendSchemas forwards a conditional batch of the schema registry to its topic's leader (server/internal/partitions/broker).
	CallAppendSchemas uint8 = 98
	// CallInspectGroups asks a shard's leader for its groups and their offsets (server/internal/api/admin).
	CallInspectGroups uint8 = 27
	// CallSetOffsets asks a group's coordinator to store offsets for an operator (server/internal/api/admin).
	CallSetOffsets uint8 = 28
	// CallDeleteGroup asks a group's coordinator to delete the group (server/internal/api/admin).
	CallDeleteGroup uint8 = 29
	// CallOpenTransactions asks a shard's leader for its open transactions (server/internal/api/admin).
	CallOpenTransactions uint8 = 30
	// CallNodeReport asks a node for its readiness, disk space and traffic (server/internal/api/admin).
	CallNodeReport uint8 = 31

	// CallQueueReceive was sent below feature level 6, and has no handler.
	CallQueueReceive uint8 = 32
	// CallQueueReceiveBusy asks a shard's leader to lock records for an HTTP worker (server/internal/queues/queue).
	CallQueueReceiveBusy uint8 = 48
	// CallQueueNotes is CallQueueAcknowledge with errors and retry times (server/internal/queues/queue).
	CallQueueNotes uint8 = 49
	// CallQueueSurvey asks a node what a Kafka worker has locked there (server/internal/queues/queue).
	CallQueueSurvey uint8 = 50
	// CallQueueAcknowledge forwards acknowledgements to a shard's leader (server/internal/queues/queue).
	CallQueueAcknowledge uint8 = 33
	// CallQueueStatus was sent below feature level 6, and has no handler.
	CallQueueStatus uint8 = 34
	// CallQueueLocate asks a shard's leader for the offsets at a time (server/internal/queues/queue).
	CallQueueLocate uint8 = 35
	// CallQueueRevive asks a shard's leader to deliver settled records again (server/internal/queues/queue).
	CallQueueRevive uint8 = 36
	// CallQueueMembers asks a group's coordinator who uses the name (server/internal/queues/queue).
	CallQueueMembers uint8 = 37
	// CallQueueCancel asks a shard's leader to settle a record that waits (server/internal/queues/queue).
	CallQueueCancel uint8 = 44
	// CallQueueCensus asks a shard's leader for the backlog and the totals of queues (server/internal/queues/queue).
	CallQueueCensus uint8 = 64
	// CallQueueList asks a shard's leader which offsets a queue has not settled (server/internal/queues/queue).
	CallQueueList uint8 = 46
	// CallQueueCopy asks a shard's leader to append a copy of a record from its own replica (server/internal/queues/queue).
	CallQueueCopy uint8 = 47
	// CallQueueProgress asks a shard's leader which records a queue has settled (server/internal/queues/queue).
	CallQueueProgress uint8 = 110
	// CallQueueAdopt gives a queue the progress that it has made in the original of a partition (server/internal/queues/queue).
	CallQueueAdopt uint8 = 111

	// CallBackupStatus asks a node how far its continuous backup is (server/backup).
	CallBackupStatus uint8 = 38
)

// Calls that package replication handles itself. It reserves the numbers from
// replication.FirstReservedKind on.
const (
	// CallClusterInfo exchanges what two nodes know about the cluster that they belong to.
	CallClusterInfo uint8 = 200
	// CallInstallSnapshot tells a follower to install the leader's snapshot.
	CallInstallSnapshot uint8 = 201
	// CallFetchSnapshot fetches a piece of a snapshot or of the retained entries before it.
	CallFetchSnapshot uint8 = 202
	// CallLeaderContact asks whether a node has heard from a shard's leader recently.
	CallLeaderContact uint8 = 203
	// CallTerm asks for a node's current term, to verify leadership.
	CallTerm uint8 = 204
	// CallRetainEntries asks a node to keep the entries that a snapshot installation still needs.
	CallRetainEntries uint8 = 205
	// CallAcknowledged tells a follower which entries it has acknowledged, so it can detect a loss.
	CallAcknowledged uint8 = 206
	// CallHasLeader asks whether every shard has a leader other than the caller.
	CallHasLeader uint8 = 207
	// CallWatchCommits asks a leader to announce its commits at once, because readers wait for them.
	CallWatchCommits uint8 = 208
	// CallRegistry exchanges two nodes' registries, so that both have the newer one.
	CallRegistry uint8 = 209
	// CallPause makes a node hold back the proposals of the shards that it leads, for a cut.
	CallPause uint8 = 210
	// CallResume ends that pause, and asks for the last entry of each shard before it.
	CallResume uint8 = 211
	// CallCaughtUp asks a new member whether it has caught up in every shard.
	CallCaughtUp uint8 = 212
	// CallProcess asks a node for the ID of its process, and how it restricts clients.
	CallProcess uint8 = 213
	// CallStopping asks whether a node stops too, and can make it hold back its proposals.
	CallStopping uint8 = 214
	// CallCalm asks whether a node has had so little load that the leaders may gather on one node.
	CallCalm uint8 = 215
	// CallPlanFetches asks a leader where the batches of retained entries begin, so that several can be fetched at once.
	CallPlanFetches uint8 = 216
	// CallFitToLead asks a preferred leader whether it can take over a shard.
	CallFitToLead uint8 = 217
)
