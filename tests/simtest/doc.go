// Package simtest simulates whole clusters: three real servers on simulated disks, networks and clocks, in
// virtual time. A seed selects the faults, while real Kafka and HTTP clients run a workload. In the end, it
// checks that no acknowledged data was lost.
//
// The package uses the server, the format of the log and a Kafka client. The product does not import it.
//
// A seed simulates half an hour or more. Most of the time nothing happens, which takes little computing time.
// Then there is an episode of one to three simultaneous faults (faults.go) under load, often while segments
// are filled and removed and a topic is deleted. In three seeds of four, the live records and events of such
// segments are moved. After each episode, all faults end. Without manual repair,
//
//   - no process may have ended itself, unless its disk failed or hung, and none may refuse to start;
//   - all nodes must be ready within readyTimeout, and every partition must accept writes within recoverWithin.
//
// In the end (History.Check and Cluster.CompareReplicas):
//
//   - every acknowledged record exists at its acknowledged offset;
//   - all readers have read the same value at an offset;
//   - the records of a producer are in order and without duplicates;
//   - a record that is written over HTTP is stored at most once, and not after status 503 (http_records.go);
//   - readers and committed offsets have never moved backwards;
//   - each version of a stream has one event, acknowledged conditional appends have kept their versions, and
//     there are no gaps;
//   - a subscriber of the topic and one of a stream have seen each event once and in order (subscriber.go);
//   - no two appends with conflicting conditions are both stored, none was rejected because of an
//     unrelated event, and appends to several streams are stored whole and once (conditions.go);
//   - erased data is on no disk once its erasure is done, and no later fault brings it back (erasure.go);
//   - topics that were converted to event stores during the faults have every acknowledged record
//     in its stream, once and in order (converted.go);
//   - each job of a queue was accepted or has a dead letter, and was not delivered after that, before
//     it was due or before its key's previous job; it had one holder at a time, its delivery count never
//     fell, and all nodes store the same state (queues_check.go);
//   - workers that fetch ahead, close, crash and release whole batches lose only the jobs on which
//     their handlers fail (queues_conservation.go);
//   - beside compaction, retention, trims and cancellations, each job was accepted, has a dead letter or
//     was counted with its cause, and a queue that holds back retention lost none (cleaned_queues.go);
//   - the replicas are identical up to the commit index, apart from purged entries, and no damage is left,
//     except for a flipped bit in a dead entry that all other nodes have removed.
//
// After a power failure, a disk (disk.go, volume.go) contains the synced data and random sectors of the rest.
// A disk can also be slow, full or broken, lose directories or get old copies of them, have flipped bits, and
// end the process before any operation, including during a start or the installation of a snapshot. Only one
// copy of the data is destroyed at a time.
//
// Two faults bring their own clients and checks. clock_skew.go moves all clocks by less than a second while
// transactions commit offsets. restored_backup.go recovers the copy of a lagging node in a second cluster.
//
// The nodes back up continuously to a store that is down, hangs, is slow, loses responses or damages downloads
// (backups.go, object_store.go). The cluster must recover from each episode while the store still fails. Then
//
//   - the newest point is at most backedUpWithin old, also if one node cannot reach the store;
//   - every time within the retention has a point, and erased data has left the store after twice that time;
//   - the restore of a point from within an episode passes the checks above for all that clients were told
//     before it, and has no later record, no group beyond its topic and no data that was erased later (restores.go).
//   - No client that outlives a restore or a recovery continues into the second history without an error (careless_restore.go).
//
// Between the episodes, an operator drains nodes, or replaces a live or dead one by way of one or two spare machines,
// during further faults (node_changes.go). Each change must complete, and leave a shard for each node.
//
// In a cluster of its own, a careless operator abandons joins and drains, restarts a wiped node with its old flags,
// starts a copy of a directory, and restores a backup on every machine (careless_nodes.go). A healthy majority must
// keep taking writes, and no node may continue a second history without an error.
//
// From firstTieredSeed on, all of this runs on tiered topics, and the tier has the faults of the backup's store (tier.go).
//
//   - Cold events keep their bytes, epochs, versions and append times, and their retries are recognized (tier_archive.go).
//   - Each row of a slice has its object, orphans are deleted, and erased data is in no slice.
//   - Every restore gets an empty tier.
//
// Such a seed also runs two drills in a small cluster: an outage, a rebuild, a leader that is deposed during a sweep,
// an erasure during an upload (tier_drills.go), a wrong, missing or copied --tier, a copy of the cluster, a restore
// beside the original (careless_tier.go), a backup's store that fails in part (backup_drills.go), or a restart while
// a job is delayed (queue_drills.go). tier_capacity.go writes ten times the size of the disks.
//
// With the name "regions", the nodes are in two or three regions that are 60 ms apart, with a limited bandwidth and TCP's
// buffers (regions.go). A region can also lose its power, go silent, or be cut off from the others. Between the episodes, the
// leaders must return to leader.racks and hold no election (region_leaders.go). The scenario "regions-load" checks the
// latency, a new disk, a drain, a silent region, a rolling restart, a join, an erasure and the backup at 3,000 entries a
// second (region_load.go). In "regions-calm", an hour without faults must pass without an election.
//
// In the scenario "take-over", the home region is lost or cut off, and its standby takes over (take_over.go). The standby
// may lose its power before, during the installation of a snapshot, or during the take-over.
//
//   - It has every write that was acknowledged earlier than its reported lag, and no finished erasure is undone.
//   - A quick recovery leaves the same rows as a full one (take_over_rows.go).
//   - The old nodes stop whenever they return, stay down and keep their records. The new cluster keeps running.
//
// The scenario "link" migrates topics from a second cluster with transactions, compaction, trims and power failures
// (link.go). Links are killed and doubled, the target has the faults above, and promotions come at random times.
//
//   - Each committed record has its offset, content and time in the copy, and a reader reaches the end, also after tiering,
//     a rebuild of the indexes and a restore. No placed batch follows an ordinary one (link_topic.go).
//   - A group that moves when it is equal, or after the promotion, skips and repeats nothing (link_group.go).
//   - No upload of an old export returns erased bytes to an imported event store (link_import.go).
//
// In the scenario "schemas", clients register and delete schemas on all nodes during faults and compaction. They go on
// in two restores of one backup, and after a take-over. No id names two schemas, and none is missed (schemas.go).
//
// The seed determines the faults, their times and the surviving data, but not the scheduling of goroutines. A
// failed seed may therefore need several runs to fail again. Each seed runs in its own process on one
// processor, with as many processes in parallel as there are processors. `make sim` prints the simulated
// hours, the number of faults by type, and the violations. When its time limit is reached, the running seeds
// finish their current episode and are checked. Seeds that take much longer are reported as unfinished.
//
// `make mutants` tests the simulation itself. It builds the product with one bug at a time (mutants_test.go),
// by means of go build's overlays, and runs seeds until one fails that passes without the bug. Seeds that
// have found bugs of the product are in regressions_test.go.
//
// A paused machine cannot use its disk or network, but its timers continue. Tests in cmd/stela suspend real
// processes with SIGSTOP.
package simtest
