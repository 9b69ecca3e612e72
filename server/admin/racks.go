package admin

import "fmt"

// findCrowdedRack looks for a rack whose loss the cluster would not survive. It is the last check, so
// its summary is shown only if all else is well.
func (o *observations) findCrowdedRack() (summary, nextStep string) {
	if len(o.racks) < 3 { // Fewer nodes survive no loss, wherever they are.
		return "", ""
	}
	nodes := map[string]int{}
	for _, rack := range o.racks {
		nodes[rack]++
	}
	for _, rack := range o.racks {
		if rack != "" && 2*nodes[rack] >= len(o.racks) {
			return fmt.Sprintf("%s, but rack %q has %d of them and its loss would stop the cluster: spread them over three racks.",
				o.describeReadiness(), rack, nodes[rack]), ""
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
