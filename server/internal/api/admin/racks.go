package admin

import (
	"fmt"
	"slices"
	"strings"
)

// findCrowdedRack looks for a rack whose loss the cluster would not survive. It is among the last checks, so
// its summary is shown only if all else is well. With leader.racks and at most two racks, the majority is at home on
// purpose, and the other rack is a standby. A third rack serves only to survive the loss of any one.
func (o *observations) findCrowdedRack() (summary, nextStep string) {
	if len(o.racks) < 3 { // Fewer nodes survive no loss, wherever they are.
		return "", ""
	}
	nodes := map[string]int{}
	for _, rack := range o.racks {
		nodes[rack]++
	}
	for _, rack := range o.racks {
		hasMajority := 2*nodes[rack] > len(o.racks)
		if hasMajority && len(nodes) <= 2 && len(o.leaderRacks) > 0 {
			break
		}
		if rack != "" && 2*nodes[rack] >= len(o.racks) {
			advice := "spread them over three racks"
			if hasMajority && len(nodes) == 2 {
				advice += ", or set leader.racks if the other rack is a standby"
			}
			return fmt.Sprintf("%s, but rack %q has %d of them and its loss would stop the cluster: %s.", o.describeReadiness(), rack, nodes[rack], advice), ""
		}
	}
	return "", ""
}

// findLeaderOutsideRacks looks for a shard whose leader is not where leader.racks wants it.
func (o *observations) findLeaderOutsideRacks() (summary, nextStep string) {
	if len(o.leaderRacks) == 0 {
		return "", ""
	}
	for _, s := range o.shards {
		if i := slices.IndexFunc(o.nodes, func(n Report) bool { return n.Node == s.Leader }); i >= 0 && !slices.Contains(o.leaderRacks, o.racks[i]) {
			return fmt.Sprintf("%s, but node %d leads shard %d outside leader.racks=%s.", o.describeReadiness(), s.Leader, s.Shard, strings.Join(o.leaderRacks, ",")),
				"The leaders move within seconds once a node in those racks is fit. If there is no such node, change leader.racks."
		}
	}
	return "", ""
}

// racks returns the rack of each node, "" if it has none.
func (a *Admin) racks(nodes []Report) []string {
	racks := make([]string, len(nodes))
	for i := range nodes {
		if registered := a.broker.View().Broker(nodes[i].Node); registered != nil {
			racks[i] = registered.Rack
		}
	}
	return racks
}
