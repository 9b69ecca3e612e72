package replication

import (
	"errors"
	"fmt"
	"time"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
)

// Commit gates
//
// Raft assumes that entries are durable when LogStore.StoreLogs returns. StoreLogs only queues commands, though. The
// leader's sync, the transfer to the followers and their syncs then overlap, and each sync covers everything that was
// queued during the previous one. Three gates hold back all effects of an entry until the assumption is true:
//
//  1. Append response. A follower confirms an append when the last entry that the response covers is durable on the
//     follower, even if that entry arrived with an earlier request (requestQueue.awaitDurable in package transport).
//     The installation of a snapshot is confirmed in the same way (logStore.isDurable).
//  2. Apply. A node applies an entry when it is durable on that node (fsm.ApplyBatch). Each acknowledgement therefore
//     includes the leader's own sync, and neither a state machine's applied index nor a snapshot is ahead of the log.
//  3. Commit index. A leader sends its followers a commit index that does not exceed its own durable entries
//     (logStore.durableCommit). Heartbeats contain no commit index.
//
// For an entry n, with time going down and syncs shown as |:
//
//	leader's Raft     leader's disk            follower's Raft     follower's disk
//	StoreLogs n ────> queued
//	send n ──────────────|──────────────────> StoreLogs n ───────> queued
//	                     |                    gate 1 waits            |
//	                     | n is durable                               |
//	commit n <───────────────────────────────  success  <───────────  | n is durable
//	gate 2: apply n, acknowledge
//	gate 3: send commit index n ────────────> gate 2: apply n
//
// This is safe. Raft counts the leader as part of the majority before the leader has synced n, so its commit index may
// be one node ahead of what is durable. Gate 2 hides this from state machines and clients, and gate 3 from the
// followers. If the leader fails at this point, n may be lost, like any entry that was not acknowledged. Once gate 2 or
// 3 has opened for n, n is durable on the leader and, by gate 1, on enough followers for a majority.
//
// Special cases:
//
//   - A node wins an election with entries that it has not synced. StoreLogs returns for the no-op of its term only
//     when all previous entries are durable. Until then, nothing is committed in that term.
//   - A node refuses its vote to a candidate because of such entries. It is stricter than it would be after a crash,
//     which is harmless.
//   - A leader loses unsynced entries in a crash. It returns with a shorter log and cannot lead in the same term
//     again, since its vote is synced. Two different entries never have the same index and term.
//   - A suffix is truncated before it is durable. The log syncs its records and the truncation in order. The gates wait
//     for an index and a term, and the log ignores syncs that began before the truncation, so a late sync does not
//     open a gate for the entries that replaced the suffix.
//   - An append contains no new entries. Its response waits for the entry before it.
//   - An append ends before the follower's snapshot, which is durable. It skips gate 1, and its response commits nothing
//     (trimToSnapshot in package transport).
//   - A gate waits for an entry that has been compacted. Only applied entries are, and those are durable.
//   - A sync fails or hangs. All waiters get the error, nothing is confirmed or applied, and Config.Fatal is called.
//     Heartbeats stop when the oldest queued entry has waited too long (logStore.diskFailed), because StoreLogs does
//     not block.
//   - An instance is closed while a gate waits. The syncs continue, or the log's watchdog ends them.
//   - Entries arrive faster than the disk can write them. StoreLogs waits while more than maxUnsyncedBytes are queued,
//     and a leader sends at most maxInFlightMessages (package transport) to each follower before it waits.
//
// TestPowerCut cuts the power of one to three nodes before each disk operation, and TestLeaderChangeInGate replaces the
// leader while an entry waits at a gate. TestDisabledGateIsDetected verifies that both fail if a gate is disabled.

// stallTimeout is how long an entry may wait for its sync before this node gives up leadership: it stops
// sending heartbeats, so that the others elect a new leader. On a slow disk, the limit is several times the
// typical sync latency. The log's watchdog ends the process later (log.Config.HangTimeout).
const stallTimeout = time.Second

// maxUnsyncedBytes limits the data of all shards that is queued for this node's disk. Above it, StoreLogs
// waits. The queue is held in memory, in addition to the tail cache.
const maxUnsyncedBytes = 8 << 20

// corruptReportInterval limits how often an unreadable entry is reported.
const corruptReportInterval = 5 * time.Second

// waitDurable waits until the entry with the given index and term is durable on this node. Entries covered by
// a snapshot are. The error wraps log.ErrNotFound if the entry has been replaced or truncated. Any other
// error is a disk failure, which ends the node.
func (s *logStore) waitDurable(index record.Index, term record.Term) error {
	if meta := s.snapshots.newest(); index == 0 || meta != nil && index <= record.Index(meta.Index) {
		return nil
	}
	err := s.shard.WaitDurableIn(index, term)
	if err != nil {
		err = fmt.Errorf("wait for raft entry %d: %w", index, err)
		if !errors.Is(err, log.ErrNotFound) {
			s.failure.failAndBlock(err)
		}
	}
	return err
}

// durableCommit limits a commit index to what is durable on this node. It is commit gate 3.
func (s *logStore) durableCommit(commit record.Index) record.Index {
	return min(commit, s.shard.Durable())
}
