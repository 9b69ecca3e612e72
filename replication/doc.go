// Package replication replicates the shards of a cluster: it runs one Raft group per shard (hashicorp/raft), and
// all groups of a node share one log and one transport.
//
// It also forms clusters, replaces nodes that have lost their data, and takes and installs snapshots. It knows
// nothing of the content of entries beyond the checks of log/record: a StateMachine applies them. Topics, clients
// and retention belong to other packages.
//
// A Node runs the groups. Its Roster lists the cluster's nodes, its Discovery forms or joins the cluster, and its
// Membership gives and takes votes.
//
// Guarantees:
//
//   - Durability: when Proposal.Wait returns nil, the entry is synced on a majority of the voters and applied on
//     this node. Terms and votes are synced before other nodes learn of them. Entries are queued and sent before
//     they are synced; commit_gates.go explains the gates that make this safe.
//   - Order: the entries of a shard are applied in the order of their indexes, and once, according to
//     StateMachine.Applied. StateMachine.BecomeLeader is called when all entries of previous terms are applied.
//   - Outcomes: ErrNotLeader means that an entry was not and will not be applied. After all other errors of Raft,
//     it may be (ErrUnknownOutcome).
//   - Failures: Config.Fatal is called when data that Raft relies on cannot be written or synced, and nothing that
//     depends on it is sent afterwards. A disk that does not respond is treated in the same way; its node loses
//     its leaderships earlier. A node that has lost data, or has the data directory of another node or cluster,
//     refuses to start with an error that says what to do. Unreadable data is never deleted.
//
// All exported functions are safe for concurrent use. Locks that are held during I/O are channels used as mutexes,
// so that synctest's clock can advance while a goroutine waits. Close ends all goroutines.
//
// The package owns these files in the data directory:
//
//	identity                           see identityFile
//	rejoin, recovering, earlier        see rejoin.go, recover.go and earlier.go
//	raft/identity                      copy of identity
//	raft/log-end                       lower bound of the end of the log, see log_end.go
//	raft/shard-NNN/vote.a, vote.b      log.StableStore with the keys in stable_store.go
//	raft/shard-NNN/snapshots/*         see snapshotStore
//
// DESIGN.md explains the design.
//
// This package is part of Stela's implementation, and its API may change in any release.
package replication
