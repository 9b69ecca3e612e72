package admin

import (
	"context"
	"fmt"
	"slices"
)

// Setup knows how the nodes were started. A replication.Node implements it.
type Setup interface {
	Advice() (problem, nextStep string)
	Safeguards(ctx context.Context, node int32) (settings []string, known bool)
}

// diagnoseSetup replaces a diagnosis if a node has the wrong flags or directory. Such a mistake is
// the cause of other problems, or exposes the data, and does not pass by itself.
func (a *Admin) diagnoseSetup(d Diagnosis, nodes []Report) Diagnosis {
	if problem, nextStep := a.config.Setup.Advice(); problem != "" {
		if d.Status == Healthy {
			d.Status = Degraded
		}
		return Diagnosis{d.Status, problem, nextStep}
	}
	if d.Status == Unavailable {
		return d
	}
	for _, strict := range nodes {
		for _, setting := range strict.safeguards {
			if i := slices.IndexFunc(nodes, func(n Report) bool { return n.knowsSafeguards && !slices.Contains(n.safeguards, setting) }); i >= 0 {
				return Diagnosis{
					Degraded, fmt.Sprintf("Node %d is more open to clients than node %d.", nodes[i].Node, strict.Node),
					fmt.Sprintf("Restart it with %s.", setting),
				}
			}
		}
	}
	return d
}
