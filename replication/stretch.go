package replication

import "time"

// electionHeartbeats is a generous bound, in heartbeat timeouts, on the time from a leader's failure
// until its successor serves.
const electionHeartbeats = 10

// Stretch adapts a wait that includes an election, or the first contact with a leader, to this node's
// heartbeat timeout. The argument is the wait that suits the default. The result is never shorter.
func (n *Node) Stretch(wait time.Duration) time.Duration {
	return stretch(wait, n.config.HeartbeatTimeout)
}

// stretch keeps a wait in proportion to the heartbeat timeout. A wait that has room for an election
// anyway grows only once it would lose that room.
func stretch(wait, heartbeat time.Duration) time.Duration {
	heartbeats := min(float64(wait)/float64(defaultHeartbeat), electionHeartbeats)
	return max(wait, fraction(heartbeat, heartbeats))
}

// HeartbeatTimeout returns the timeout that this node runs with.
func (n *Node) HeartbeatTimeout() time.Duration { return n.config.HeartbeatTimeout }
