package replication

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

const (
	// leaderlessLogDelay is how long a shard must be without a leader before a warning is logged, and
	// leaderlessEvery is the interval at which it is repeated.
	leaderlessLogDelay = 10 * time.Second
	leaderlessEvery    = time.Minute
)

// MissingVoters describes which nodes a shard without a leader is waiting for. It returns "" if the shard has
// a leader, or enough voters to elect one.
func (g *Group) MissingVoters() string {
	in := g.currentInstance()
	if in == nil {
		return ""
	}
	if _, leader := in.raft.LeaderWithID(); leader != "" {
		return ""
	}
	return g.node.membership.describeMissing(in.raft.GetConfiguration().Configuration().Servers)
}

// hasQuorum reports whether this node and those connected to it are a majority of the voters.
func (m *Membership) hasQuorum(servers []raft.Server) bool { return m.describeMissing(servers) == "" }

// describeMissing describes which nodes are missing for a majority of the voters.
func (m *Membership) describeMissing(servers []raft.Server) string {
	incarnations := map[int32][16]byte{m.self.Node: m.self.Incarnation}
	var silent []int32
	for _, p := range m.endpoint.Peers() {
		if p.Connected {
			incarnations[p.Node] = p.Incarnation
		} else {
			silent = append(silent, p.Node)
		}
	}
	if len(servers) == 0 { // this node has rejoined, and no leader has added it yet
		if len(silent) == 0 {
			return "waiting for a leader to add this node"
		}
		return fmt.Sprintf("waiting for a leader to add this node: %s not answer", describeNodes(silent, "does", "do"))
	}
	voters, available := 0, 0
	var down, replaced []int32
	for _, server := range servers {
		peer, err := transport.ParseServerID(server.ID)
		if err != nil || server.Suffrage != raft.Voter {
			continue
		}
		voters++
		switch incarnation, connected := incarnations[peer.Node]; {
		case !connected:
			down = append(down, peer.Node)
		case incarnation == peer.Incarnation:
			available++
		default:
			replaced = append(replaced, peer.Node)
		}
	}
	needed := voters/2 + 1 - available
	if needed <= 0 {
		return ""
	}
	text := ""
	if len(replaced) > 0 {
		text = describeNodes(replaced, "has lost its data, and ", "have lost their data, and ")
	}
	switch {
	case needed > len(down):
		return text + fmt.Sprintf("no majority of %d is available: if the disks are lost, 'stela recover' re-creates the cluster from one node", voters)
	case needed == len(down):
		return text + describeNodes(down, "is needed and does not answer: start it", "are needed and do not answer: start them")
	}
	return text + fmt.Sprintf("%d of the nodes %s must answer: start them", needed, formatNodes(down))
}

// describeNodes returns, for example, "node 1 is down" or "nodes 1, 2 are down".
func describeNodes(numbers []int32, one, several string) string {
	if len(numbers) == 1 {
		return fmt.Sprintf("node %d %s", numbers[0], one)
	}
	return fmt.Sprintf("nodes %s %s", formatNodes(numbers), several)
}

func formatNodes(numbers []int32) string {
	slices.Sort(numbers)
	return strings.Trim(strings.ReplaceAll(fmt.Sprint(numbers), " ", ", "), "[]")
}

// leaderlessMonitor logs a warning when a shard has had no leader for a while. It is used by one goroutine.
type leaderlessMonitor struct {
	groups          shardGroups
	logger          *slog.Logger
	since, loggedAt time.Time
}

// check logs which nodes the first shard without a leader is waiting for.
func (l *leaderlessMonitor) check(dataShards int) {
	missing := ""
	for number := range record.Shard(dataShards + 1) {
		if missing = l.groups.Group(number).MissingVoters(); missing != "" {
			break
		}
	}
	now := time.Now()
	switch {
	case missing == "":
		l.since = time.Time{}
	case l.since.IsZero():
		l.since = now
	case now.Sub(l.since) > leaderlessLogDelay && now.Sub(l.loggedAt) > leaderlessEvery:
		l.loggedAt = now
		l.logger.Warn("no leader: "+missing, "for", now.Sub(l.since).Round(time.Second))
	}
}
