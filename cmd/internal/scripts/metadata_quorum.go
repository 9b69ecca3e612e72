package scripts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/command"
)

const noControllers = "every node is a controller; docs/operations.md says how to add and replace nodes"

var quorumScript = script{
	name: "kafka-metadata-quorum", summary: "describe the Raft group of the metadata",
	options: slices.Concat(connectionOptions, []option{
		{name: "describe", isWord: true, help: "print --status or --replication"},
		{name: "status", help: "the leader, the members and the largest lag"},
		{name: "replication", help: "how far each member is"},
		{name: "human-readable", help: "with --replication: ages instead of timestamps"},
		{name: "add-controller", isWord: true, refusal: noControllers},
		{name: "remove-controller", isWord: true, refusal: noControllers},
	}),
	run: runQuorum,
}

type replicaState = kmsg.DescribeQuorumResponseTopicPartitionReplicaState

// A quorum is what a broker says about the Raft group of the metadata.
type quorum struct {
	kmsg.DescribeQuorumResponseTopicPartition
	leader    replicaState
	endpoints map[int32][]string // by node, each in quotes
}

func runQuorum(ctx context.Context, c *call) error {
	if !c.has("describe") {
		return command.Usagef("describe is missing")
	}
	view, err := c.action("status", "replication")
	if err != nil {
		return err
	}
	cl, err := c.client(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	q, err := describeQuorum(ctx, cl)
	if err != nil {
		return fmt.Errorf("describe the quorum: %w", err)
	}
	if view == "replication" {
		q.printReplication(c.out, c.has("human-readable"))
		return nil
	}
	metadata, err := kadm.NewClient(cl).BrokerMetadata(ctx)
	if err != nil {
		return fmt.Errorf("ask for the cluster's id: %w", err)
	}
	q.printStatus(c.out, metadata.Cluster)
	return nil
}

func describeQuorum(ctx context.Context, cl *kgo.Client) (*quorum, error) {
	in := kmsg.NewPtrDescribeQuorumRequest()
	in.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{Partition: 0}}}}
	out, err := in.RequestWith(ctx, cl)
	if err == nil {
		err = kerr.ErrorForCode(out.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	if len(out.Topics) != 1 || len(out.Topics[0].Partitions) != 1 {
		return nil, errors.New("the response has no metadata partition")
	}
	q := &quorum{DescribeQuorumResponseTopicPartition: out.Topics[0].Partitions[0], endpoints: map[int32][]string{}}
	if err := kerr.ErrorForCode(q.ErrorCode); err != nil {
		return nil, err
	}
	leader := slices.IndexFunc(q.CurrentVoters, func(r replicaState) bool { return r.ReplicaID == q.LeaderID })
	if leader < 0 {
		return nil, command.WithHint(errors.New("it has no leader"), "check 'stela cluster status'")
	}
	q.leader = q.CurrentVoters[leader]
	for _, node := range out.Nodes {
		for _, l := range node.Listeners {
			address := l.Name + "://" + net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port)))
			q.endpoints[node.NodeID] = append(q.endpoints[node.NodeID], strconv.Quote(address))
		}
	}
	return q, nil
}

func (q *quorum) printStatus(w io.Writer, cluster string) {
	// Unlike Kafka's, an idle quorum writes nothing, so a node that is down may lack no entry.
	slowest := slices.MinFunc(q.CurrentVoters, func(a, b replicaState) int {
		return cmp.Or(cmp.Compare(a.LogEndOffset, b.LogEndOffset), cmp.Compare(a.LastCaughtUpTimestamp, b.LastCaughtUpTimestamp))
	})
	lagMs := int64(-1) // unknown
	if slowest.LastCaughtUpTimestamp >= 0 {
		lagMs = max(0, q.leader.LastCaughtUpTimestamp-slowest.LastCaughtUpTimestamp)
	}
	line := func(name string, value any) { fmt.Fprintf(w, "%-23s %v\n", name+":", value) }
	line("ClusterId", cluster)
	line("LeaderId", q.LeaderID)
	line("LeaderEpoch", q.LeaderEpoch)
	line("HighWatermark", q.HighWatermark)
	line("MaxFollowerLag", q.leader.LogEndOffset-slowest.LogEndOffset)
	line("MaxFollowerLagTimeMs", lagMs)
	line("CurrentVoters", q.formatMembers(q.CurrentVoters))
	line("CurrentObservers", q.formatMembers(q.Observers))
}

// formatMembers returns JSON with the spaces of Kafka's script, which encoding/json would leave out.
func (q *quorum) formatMembers(members []replicaState) string {
	var objects []string
	for _, m := range members {
		fields := fmt.Sprintf(`"id": %d, "directoryId": %q`, m.ReplicaID, formatUUID(m.ReplicaDirectoryID))
		if endpoints := q.endpoints[m.ReplicaID]; len(endpoints) > 0 {
			fields += `, "endpoints": [` + strings.Join(endpoints, ", ") + "]"
		}
		objects = append(objects, "{"+fields+"}")
	}
	return "[" + strings.Join(objects, ", ") + "]"
}

func (q *quorum) printReplication(w io.Writer, ages bool) {
	when := func(ms int64) string {
		if ages && ms >= 0 { // by the cluster's clock: this machine's may differ
			return fmt.Sprintf("%d ms ago", max(0, q.leader.LastFetchTimestamp-ms))
		}
		return strconv.FormatInt(ms, 10)
	}
	t := table{header: []string{"NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status"}}
	add := func(r replicaState, role string) {
		t.rows = append(t.rows, []string{
			strconv.Itoa(int(r.ReplicaID)), formatUUID(r.ReplicaDirectoryID), strconv.FormatInt(r.LogEndOffset, 10),
			strconv.FormatInt(q.leader.LogEndOffset-r.LogEndOffset, 10), when(r.LastFetchTimestamp), when(r.LastCaughtUpTimestamp), role,
		})
	}
	add(q.leader, "Leader")
	for _, r := range q.CurrentVoters {
		if r.ReplicaID != q.LeaderID {
			add(r, "Follower")
		}
	}
	for _, r := range q.Observers {
		add(r, "Observer")
	}
	t.writeTabbed(w)
}
