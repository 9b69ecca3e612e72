// Package group is the state machine of Kafka's consumer groups: who is a member, which generation it is, who was assigned what, and
// the offsets that were committed.
//
// There are two kinds of groups. In those of the older, classic protocol a member assigns the partitions, and all members stop while
// it does; in the newer one (KIP-848) the leader does it, and each member moves to its new partitions by itself. The files of the
// latter begin with consumer_; consumer_upgrade.go says how a group changes from one protocol to the other.
//
// A StateMachine holds the groups of one shard. It knows nothing of connections or replication, and of topics only what Config.Topics says.
// In classic groups a topic is only a name, and members' metadata is opaque except for the topics in a consumer's subscription. It behaves
// as Kafka's coordinator does for JoinGroup 0–9, SyncGroup 0–5, Heartbeat 0–4, LeaveGroup 0–5, OffsetCommit 2–9,
// OffsetFetch 1–9, OffsetDelete, DescribeGroups, ListGroups, DeleteGroups, ConsumerGroupHeartbeat 0–1 and ConsumerGroupDescribe 0–1.
// Every parked request is answered, also where Kafka does not define it: when a request is sent twice, or a member leaves while its
// request is parked.
//
// A request results in Effects: records to replicate, and responses. The state has two parts:
//
//   - replicated: for each group the members, assignments and generation as of the leader's last Sync, and the
//     offsets. Only Replay changes it, with committed records, in the same way on every node.
//   - volatile, on the shard's leader: sessions, parked requests, and a rebalance in progress. It is ahead of the replicated
//     part by the records that are not committed yet, and is lost with the leadership.
//
// A new leader (Lead) continues with every group as it was stored. Members keep their generation and notice nothing;
// each has a full session timeout to send its next request, less the silence that consumer_session.go has replicated. In classic groups a rebalance that was in progress is lost: its members
// join again, after ErrRebalanceInProgress for a Sync of a stored group, and otherwise ErrIllegalGeneration or ErrUnknownMember.
//
// Guarantees: a response that is sent after its records were committed (see Effects) holds on every later leader. A
// committed offset changes only by a later commit, by deletion, or when it expires. The generation of a
// group never decreases while the group exists. Whatever clients send, memory stays within the limits of
// Config. Malformed records are an error, never a panic.
//
// Concurrency: none. The caller uses a StateMachine from one goroutine at a time, passes it the time, and calls Tick at
// Effects.NextTick.
//
// The formats of records and rows are in record.go, stored_group.go and consumer_group.go.
package group
