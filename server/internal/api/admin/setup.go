package admin

import (
	"context"
	"fmt"
	"slices"
)

// Setup knows how the nodes were started. A replication.Discovery implements it.
type Setup interface {
	Advice() (problem, nextStep string)
	IsOutsider(node int32) bool
	Safeguards(ctx context.Context, node int32) (settings []string, known bool)
}

// findOpenNode looks for a node that lacks a setting with which another node keeps clients out.
func (o *observations) findOpenNode() (summary, nextStep string) {
	for _, strict := range o.nodes {
		for _, setting := range strict.safeguards {
			if i := slices.IndexFunc(o.nodes, func(n Report) bool { return n.knowsSafeguards && !slices.Contains(n.safeguards, setting) }); i >= 0 {
				return fmt.Sprintf("Node %d is more open to clients than node %d.", o.nodes[i].Node, strict.Node), fmt.Sprintf("Restart it with %s.", setting)
			}
		}
	}
	return "", ""
}

// describeOddFlag returns a problem if a node's flag has another value than that of most nodes. An empty
// value is unknown, and does not count.
func (o *observations) describeOddFlag(n *Report, flag string, value func(*Report) string) string {
	usual, counts := n, map[string]int{}
	for i := range o.nodes {
		if other := &o.nodes[i]; value(other) != "" {
			counts[value(other)]++
		}
	}
	for i := range slices.Backward(o.nodes) { // The lowest node wins a tie.
		if other := &o.nodes[i]; counts[value(other)] >= counts[value(usual)] {
			usual = other
		}
	}
	return when(value(n) != "" && value(n) != value(usual), fmt.Sprintf("has %s %s, but node %d has %s", flag, value(n), usual.Node, value(usual)))
}
