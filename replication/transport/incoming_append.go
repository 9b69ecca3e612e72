package transport

import "github.com/hashicorp/raft"

// lastEntry returns the last entry that a successful response to the request confirms.
func lastEntry(r *raft.AppendEntriesRequest) (index, term uint64) {
	if n := len(r.Entries); n > 0 {
		return r.Entries[n-1].Index, r.Entries[n-1].Term
	}
	return r.PrevLogEntry, r.PrevLogTerm
}

// limitCommit limits the commit index to the request's last entry. Raft limits it to the end of its own log, which may
// not have been compared with the leader's yet.
func limitCommit(r *raft.AppendEntriesRequest) {
	last, _ := lastEntry(r)
	r.LeaderCommitIndex = min(r.LeaderCommitIndex, last)
}

// trimToSnapshot removes from a request what the follower's snapshot covers. Those entries are committed, so the
// leader's are identical. Raft would not find them in its log and reject the request, and the leader would try earlier
// ones forever.
func trimToSnapshot(r *raft.AppendEntriesRequest, snapshotIndex, snapshotTerm uint64) {
	last, lastTerm := lastEntry(r)
	switch {
	case r.PrevLogEntry >= snapshotIndex:
	case r.PrevLogEntry+uint64(len(r.Entries)) >= snapshotIndex: // Raft compares the terms at the snapshot
		covered := snapshotIndex - r.PrevLogEntry
		r.PrevLogEntry, r.PrevLogTerm, r.Entries = snapshotIndex, r.Entries[covered-1].Term, r.Entries[covered:]
	case lastTerm > snapshotTerm, lastTerm == r.Term && last > r.LeaderCommitIndex:
		// These entries are newer than the snapshot, or the response would commit them. The leader may have lost
		// entries, as after a restore from a backup, so only Raft's log can confirm them.
	default: // Raft only has to check the leader's term
		r.PrevLogEntry, r.PrevLogTerm, r.Entries, r.LeaderCommitIndex = 0, 0, nil, 0
	}
}
