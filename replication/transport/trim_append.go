package transport

import "github.com/hashicorp/raft"

// trimAppend removes from a request what the follower's snapshot at the given index covers. Those entries are
// committed, so the leader has the same. Raft would not find them in its log and reject the request, and the leader
// would try earlier ones forever.
//
// It also limits the commit index to the request's last entry. Raft limits it to the end of its log, which may not
// have been compared with the leader's yet.
func trimAppend(r *raft.AppendEntriesRequest, snapshot uint64) {
	last := r.PrevLogEntry + uint64(len(r.Entries))
	r.LeaderCommitIndex = min(r.LeaderCommitIndex, last)
	switch {
	case last < snapshot: // Raft only has to check the leader's term
		r.PrevLogEntry, r.PrevLogTerm, r.Entries, r.LeaderCommitIndex = 0, 0, nil, 0
	case r.PrevLogEntry < snapshot:
		covered := snapshot - r.PrevLogEntry
		r.PrevLogEntry, r.PrevLogTerm, r.Entries = snapshot, r.Entries[covered-1].Term, r.Entries[covered:]
	}
}
