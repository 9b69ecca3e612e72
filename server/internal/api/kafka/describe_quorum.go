package kafka

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// DescribeQuorum (key 55), versions 0 to 2.
//
// Behaviour: returns the Raft group of the metadata as Kafka's metadata quorum. Any broker answers, with what the leader says.
// Offsets are numbers of Raft entries. Observers are nodes that are joining. Followers do not fetch: the time of the last fetch is
// that of the last append that they acknowledged. As in Kafka, a follower that this leader has never heard has -1 for its offset and times.
//
// Versions: 1 adds the times; 2 adds messages, the ids of data directories, and the addresses of the nodes for the client.

// metadataTopic is the name of the partition that has the metadata in Kafka. There is no such topic here.
const metadataTopic = "__cluster_metadata"

// maxCaughtUpAge is longer than the time between two appends of an idle leader. A member that was not caught up since is listed first.
const maxCaughtUpAge = 2 * time.Second

var errNoQuorum = errors.New("the quorum is that of partition 0 of " + metadataTopic)

func describeQuorum(r *request, in *kmsg.DescribeQuorumRequest) kmsg.Response {
	out := in.ResponseKind().(*kmsg.DescribeQuorumResponse)
	if len(in.Topics) != 1 || in.Topics[0].Topic != metadataTopic || len(in.Topics[0].Partitions) != 1 || in.Topics[0].Partitions[0].Partition != 0 {
		for i := range in.Topics {
			t := kmsg.NewDescribeQuorumResponseTopic()
			t.Topic = in.Topics[i].Topic
			for _, asked := range in.Topics[i].Partitions {
				p := kmsg.NewDescribeQuorumResponseTopicPartition()
				p.Partition, p.ErrorCode, p.ErrorMessage = asked.Partition, r.code(errNoQuorum), errorMessage(errNoQuorum)
				t.Partitions = append(t.Partitions, p)
			}
			out.Topics = append(out.Topics, t)
		}
		return out
	}
	quorum, err := r.broker().Quorum(r.ctx)
	if err != nil {
		out.ErrorCode, out.ErrorMessage = r.code(err), errorMessage(err)
		return out
	}
	p := kmsg.NewDescribeQuorumResponseTopicPartition()
	p.LeaderID, p.LeaderEpoch, p.HighWatermark = quorum.Leader, quorum.Term.Epoch(), int64(quorum.Commit)+1
	now, clusterNow := time.Now(), r.broker().Now()
	leader := broker.Follower{Node: quorum.Leader, Voter: true, Match: quorum.Last, LastAppend: now, LastCaughtUp: now}
	members := append(slices.Clone(quorum.Followers), leader)
	// Kafka's script reports the lag of the first voter with the lowest offset, and in an idle quorum all offsets are equal.
	age := func(m broker.Follower) time.Duration { return max(now.Sub(m.LastCaughtUp), maxCaughtUpAge) }
	slices.SortFunc(members, func(a, b broker.Follower) int { return cmp.Or(cmp.Compare(age(b), age(a)), int(a.Node-b.Node)) })
	for _, m := range members {
		state := r.quorumMember(m, now, clusterNow)
		if m.Voter {
			p.CurrentVoters = append(p.CurrentVoters, state)
		} else {
			p.Observers = append(p.Observers, state)
		}
	}
	t := kmsg.NewDescribeQuorumResponseTopic()
	t.Topic, t.Partitions = metadataTopic, append(t.Partitions, p)
	out.Topics = append(out.Topics, t)
	for _, e := range r.connection.endpoints() {
		node := kmsg.NewDescribeQuorumResponseNode()
		node.NodeID = e.node
		node.Listeners = append(node.Listeners, kmsg.DescribeQuorumResponseNodeListener{Name: r.connection.listener.Advertised.Name, Host: e.host, Port: uint16(e.port)})
		out.Nodes = append(out.Nodes, node)
	}
	return out
}

// quorumMember returns the state of a replica. Its times are converted from this node's clock to the cluster's.
func (r *request) quorumMember(m broker.Follower, now, clusterNow time.Time) kmsg.DescribeQuorumResponseTopicPartitionReplicaState {
	state := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
	state.ReplicaID, state.LogEndOffset = m.Node, -1
	if m.Match > 0 {
		state.LogEndOffset = int64(m.Match) + 1
	}
	timestamp := func(at time.Time) int64 {
		if at.IsZero() {
			return -1
		}
		return clusterNow.Add(at.Sub(now)).UnixMilli()
	}
	state.LastFetchTimestamp, state.LastCaughtUpTimestamp = timestamp(m.LastAppend), timestamp(m.LastCaughtUp)
	if registered := r.broker().View().Broker(m.Node); registered != nil {
		state.ReplicaDirectoryID = registered.Incarnation
	}
	return state
}
