package clustercmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/stela-db/stela/cmd/internal/cli"
	"github.com/stela-db/stela/cmd/internal/command"
	"github.com/stela-db/stela/cmd/internal/localcluster"
)

type clusterStatus struct {
	Cluster         string       `json:"cluster"`
	Controller      int32        `json:"controller"`
	Healthy         bool         `json:"healthy"`
	Topics          int          `json:"topics"`
	Partitions      int          `json:"partitions"`
	Leaderless      int          `json:"leaderless"`
	UnderReplicated int          `json:"underReplicated"`
	WaitsFor        string       `json:"waitsFor,omitempty"`
	FeatureLevel    *uint32      `json:"featureLevel,omitempty"`
	LevelHeldBy     []int32      `json:"levelHeldBy,omitempty"`
	Nodes           []nodeStatus `json:"nodes"`
}

type nodeStatus struct {
	Node      int32  `json:"node"`
	Kafka     string `json:"kafka"`
	Reachable bool   `json:"reachable"`
	Leads     int    `json:"leads"`
	Copies    int    `json:"copies"`
	InSync    int    `json:"inSync"`
	Version   string `json:"version,omitempty"`
	Role      string `json:"role,omitempty"` // with its progress; only while some node is not active
	distance
}

func newClusterStatus(g *cli.Globals) *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show the nodes of a cluster and whether all partitions are served",
		Long: `Show the nodes of a cluster, and whether every partition has a leader and all of
its replicas. The exit status is 1 if a partition has no leader, or if the node
does not know the topics yet. If the node at --http is not ready, the output
says what it is waiting for. That node also tells each node's version, the
feature level and the nodes that hold it, and the progress of nodes that are
joining, draining or leaving.`,
		Example: "  stela cluster status -b 127.0.0.1:9093 --http 127.0.0.1:9645",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cl, err := g.Connect(cmd.Context())
			if err != nil {
				return err
			}
			defer cl.Close()
			// With --brokers alone, the default of --http may be a node of another cluster.
			askNode := g.HTTPNamed || !g.BrokersNamed
			return printClusterStatus(cmd.Context(), g, cl, askNode)
		},
	}
}

func printClusterStatus(ctx context.Context, g *cli.Globals, cl *kgo.Client, askNode bool) error {
	adm := command.NewAdmin(cl)
	incomplete := command.CheckCaughtUp(ctx, cl) // The rest of the status is still worth printing.
	var metadata kadm.Metadata
	var err error
	if incomplete == nil {
		metadata, err = adm.Metadata(ctx)
	} else {
		metadata, err = adm.BrokerMetadata(ctx)
	}
	if err != nil {
		return fmt.Errorf("ask for the cluster's state: %w", err)
	}
	reachable := findReachable(ctx, metadata.Brokers.NodeIDs(), func(node int32) kmsg.Requestor { return cl.Broker(int(node)) })
	status := summarize(metadata, reachable)
	status.Healthy = status.Healthy && incomplete == nil
	if askNode { // the metadata may be old if the node has no leader
		config, err := g.LibraryConfig()
		if err != nil {
			return err
		}
		if _, reason, waits := strings.Cut(fmt.Sprint(localcluster.Readiness(ctx, config.HTTP[0], config.Security)), localcluster.NotReady); waits {
			status.Healthy, status.WaitsFor = false, reason
		}
	}
	addRoles(ctx, g, &status, askNode)
	addReleases(ctx, g, &status)
	if err := g.Print(status, status.tables()...); err != nil {
		return err
	}
	if status.Leaderless > 0 {
		return command.WithHint(fmt.Errorf("%d of %d partitions have no leader", status.Leaderless, status.Partitions), "start the missing nodes")
	}
	return incomplete
}

// findReachable asks the nodes in parallel. A hung node accepts connections, so it takes a timeout to tell.
func findReachable(ctx context.Context, nodes []int32, broker func(int32) kmsg.Requestor) map[int32]bool {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	reachable := map[int32]bool{}
	var mu sync.Mutex // guards reachable
	var calls sync.WaitGroup
	for _, node := range nodes {
		calls.Go(func() {
			request := kmsg.NewPtrMetadataRequest()
			request.Topics = []kmsg.MetadataRequestTopic{} // A nil list would ask for all topics.
			_, err := broker(node).Request(ctx, request)
			mu.Lock()
			defer mu.Unlock()
			reachable[node] = err == nil
		})
	}
	calls.Wait()
	return reachable
}

// addRoles adds the progress of nodes that are joining, draining or leaving. Only the HTTP API knows it,
// so it is left out if that cannot be reached.
func addRoles(ctx context.Context, g *cli.Globals, status *clusterStatus, askNode bool) {
	ctx, cancel := context.WithTimeout(ctx, cli.DialTimeout)
	defer cancel()
	api, err := g.NodeAPI()
	if !askNode || err != nil {
		return
	}
	defer api.Close()
	var members clusterMembers
	if api.Call(ctx, http.MethodGet, nodesPath, &members) != nil ||
		!slices.ContainsFunc(members.Nodes, func(n clusterMember) bool { return n.Role != "active" }) {
		return
	}
	for _, member := range members.Nodes {
		i, listed := slices.BinarySearchFunc(status.Nodes, member.Node, func(n nodeStatus, node int32) int { return int(n.Node - node) })
		if !listed {
			status.Nodes = slices.Insert(status.Nodes, i, nodeStatus{Node: member.Node})
		}
		status.Nodes[i].Role = members.describe(member.Node)
	}
}

// addReleases adds the versions and the distances of the nodes and the feature level, if the HTTP API can be reached.
func addReleases(ctx context.Context, g *cli.Globals, status *clusterStatus) {
	api, err := g.NodeAPI()
	if err != nil {
		return
	}
	defer api.Close()
	report, _ := checkHealth(ctx, api) // A cluster that is not safe has a report too.
	if report == nil {
		return
	}
	status.FeatureLevel, status.LevelHeldBy = &report.FeatureLevel, report.holders()
	for _, reported := range report.Nodes {
		if i := slices.IndexFunc(status.Nodes, func(n nodeStatus) bool { return n.Node == reported.Node }); i >= 0 {
			status.Nodes[i].Version, status.Nodes[i].distance = reported.Version, reported.distance
		}
	}
}

func summarize(metadata kadm.Metadata, reachable map[int32]bool) clusterStatus {
	status := clusterStatus{Cluster: metadata.Cluster, Controller: metadata.Controller, Healthy: metadata.Controller >= 0}
	nodes := map[int32]*nodeStatus{}
	for _, broker := range metadata.Brokers {
		nodes[broker.NodeID] = &nodeStatus{
			Node: broker.NodeID, Kafka: command.BrokerAddress(broker.Host, broker.Port), Reachable: reachable[broker.NodeID],
		}
	}
	addMissing(nodes, metadata)
	for _, topic := range metadata.Topics {
		status.Topics++
		for _, partition := range topic.Partitions {
			status.Partitions++
			if partition.Leader < 0 {
				status.Leaderless++
			}
			if len(partition.ISR) < len(partition.Replicas) {
				status.UnderReplicated++
			}
			if node := nodes[partition.Leader]; node != nil {
				node.Leads++
			}
			countCopies(nodes, partition)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		status.Nodes = append(status.Nodes, *nodes[id])
		status.Healthy = status.Healthy && nodes[id].Reachable
	}
	status.Healthy = status.Healthy && status.Leaderless == 0 && status.UnderReplicated == 0
	return status
}

// addMissing adds the nodes that have replicas but are not among the brokers, because the cluster cannot reach them.
func addMissing(nodes map[int32]*nodeStatus, metadata kadm.Metadata) {
	for _, topic := range metadata.Topics {
		for _, partition := range topic.Partitions {
			for _, id := range partition.Replicas {
				if nodes[id] == nil {
					nodes[id] = &nodeStatus{Node: id}
				}
			}
		}
	}
}

func countCopies(nodes map[int32]*nodeStatus, partition kadm.PartitionDetail) {
	for _, id := range partition.Replicas {
		if node := nodes[id]; node != nil {
			node.Copies++
		}
	}
	for _, id := range partition.ISR {
		if node := nodes[id]; node != nil {
			node.InSync++
		}
	}
}

func (s clusterStatus) tables() []*command.Table {
	head := &command.Table{}
	head.Add("cluster", s.Cluster)
	head.Add("controller", s.Controller)
	head.Add("healthy", s.Healthy)
	head.Add("topics", s.Topics)
	head.Add("partitions", s.Partitions)
	head.Add("without leader", s.Leaderless)
	head.Add("under-replicated", s.UnderReplicated)
	if s.FeatureLevel != nil {
		addLevel(head, *s.FeatureLevel, s.LevelHeldBy)
	} else {
		head.Add("feature level", "unknown; name a node with --http")
	}
	if s.WaitsFor != "" {
		head.Add("waits for", s.WaitsFor)
	}
	rows := &command.Table{Header: []string{"NODE", "KAFKA", "REACHABLE", "LEADS", "COPIES", "IN-SYNC", "VERSION", "ROUND-TRIP", "LAG"}}
	columns := len(rows.Header)
	if slices.ContainsFunc(s.Nodes, func(n nodeStatus) bool { return n.Role != "" }) {
		rows.Header, columns = append(rows.Header, "ROLE"), columns+1
	}
	for _, n := range s.Nodes {
		rows.Add([]any{n.Node, n.Kafka, n.Reachable, n.Leads, n.Copies, n.InSync, cmp.Or(n.Version, "-"), formatSeconds(n.RoundTrip), formatSeconds(n.Lag), n.Role}[:columns]...)
	}
	return []*command.Table{head, rows}
}
