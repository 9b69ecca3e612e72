package admin

import (
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// A leader sends the next heartbeat when the last one is answered, after a pause of up to 35 % of the timeout. Its
// followers take it for silent after half of the timeout, which leaves a seventh for the round trip.
const (
	leastHeartbeatRoundTrips   = 7
	advisedHeartbeatRoundTrips = 10
)

// distances are what a node knows about the others. They are zero if it does not tell them.
type distances struct {
	heartbeat  time.Duration
	roundTrips map[int32]time.Duration // to the connected nodes
	delays     map[int32]time.Duration // of its followers
	led        int                     // the number of shards that the delays cover
}

func (a *Admin) ownDistances() distances {
	status := a.broker.Status()
	d := distances{heartbeat: a.config.Heartbeat, roundTrips: map[int32]time.Duration{}}
	d.delays, d.led = status.Delays()
	for _, peer := range status.Peers {
		if peer.Connected {
			d.roundTrips[peer.Node] = peer.RoundTrip
		}
	}
	return d
}

// write appends the heartbeat timeout and the number of led shards, and then the round trips and the delays as
// lists of a node and a duration. Durations are in nanoseconds.
func (d distances) write(w *rpc.Writer) {
	w.Int(int64(d.heartbeat))
	w.Int(int64(d.led))
	for _, durations := range []map[int32]time.Duration{d.roundTrips, d.delays} {
		w.Int(int64(len(durations)))
		for node, duration := range durations {
			w.Int(int64(node))
			w.Int(int64(duration))
		}
	}
}

func readDistances(r *rpc.Reader) distances {
	d := distances{heartbeat: time.Duration(r.Int()), led: int(r.Int()), roundTrips: map[int32]time.Duration{}, delays: map[int32]time.Duration{}}
	for _, durations := range []map[int32]time.Duration{d.roundTrips, d.delays} {
		for range r.Count() {
			node := int32(r.Int())
			durations[node] = time.Duration(r.Int())
		}
	}
	return d
}

// addDistances sets the round trip and the lag of each node from the reports of the leaders.
func (o *observations) addDistances() {
	for i := range o.nodes {
		n, covered := &o.nodes[i], 0
		var roundTrip, lag time.Duration
		isConnected := true
		for _, leader := range o.nodes {
			d := leader.distances
			if leader.Node == n.Node || d.led == 0 {
				covered += d.led
				continue
			}
			measured, found := d.roundTrips[n.Node]
			roundTrip, isConnected = max(roundTrip, measured), isConnected && found
			if delay, follows := d.delays[n.Node]; follows {
				lag, covered = max(lag, delay), covered+d.led
			}
		}
		if covered < len(o.shards) { // A shard has no leader, or one that does not tell.
			continue
		}
		if isConnected {
			n.RoundTrip = &roundTrip
		}
		// In an idle cluster, even a dead node lacks no entry, but a lag of 0 would read as if it kept up.
		if lag != broker.UnknownDelay && (lag > 0 || n.State != NodeUnreachable) {
			n.Lag = &lag
		}
	}
}

func describeLag(n *Report, o *observations) string {
	switch {
	case n.State == NodeUnreachable:
		return ""
	case n.Lag != nil && *n.Lag > maxLag:
		return "is far behind its leaders, by " + n.Lag.Round(time.Second).String()
	}
	return when(slices.ContainsFunc(o.shards, func(s ShardHealth) bool { return !slices.Contains(s.InSync, n.Node) }), "is far behind its leaders")
}

// describeShortHeartbeat considers all other nodes, since any of them may lead.
func describeShortHeartbeat(n *Report, _ *observations) string {
	longest, heartbeat := time.Duration(0), n.distances.heartbeat
	for _, roundTrip := range n.distances.roundTrips {
		longest = max(longest, roundTrip)
	}
	const step = 500 * time.Millisecond
	advised := (advisedHeartbeatRoundTrips*longest + step - 1).Truncate(step)
	return when(heartbeat < leastHeartbeatRoundTrips*longest,
		fmt.Sprintf("has --heartbeat %v, but its round trips of %v need --heartbeat %v", heartbeat, longest.Round(time.Millisecond), advised))
}
