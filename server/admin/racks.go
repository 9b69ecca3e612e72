package admin

import (
	"fmt"
	"strings"
)

// warnAboutRacks adds to a healthy diagnosis that the cluster would not survive the loss of a rack.
// The status stays, because scripts wait for it between restarts, and some sites have only two racks.
func warnAboutRacks(d Diagnosis, racks []string) Diagnosis {
	if d.Status != Healthy || len(racks) < 3 { // Fewer nodes survive no loss, wherever they are.
		return d
	}
	nodes := map[string]int{}
	for _, rack := range racks {
		nodes[rack]++
	}
	for _, rack := range racks {
		if rack != "" && 2*nodes[rack] >= len(racks) {
			d.Summary = fmt.Sprintf("%s, but rack %q has %d of them and its loss would stop the cluster: spread them over three racks.",
				strings.TrimSuffix(d.Summary, "."), rack, nodes[rack])
			break
		}
	}
	return d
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
