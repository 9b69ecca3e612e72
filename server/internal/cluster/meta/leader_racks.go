package meta

import (
	"fmt"
	"slices"
)

// LeaderRacks returns the racks in which the leaders should be, or none if they may be anywhere.
func (v *View) LeaderRacks() []string {
	return parseRacks(v.settings[allNodes][KeyLeaderRacks])
}

// NodesInLeaderRacks returns the nodes whose rack is one of LeaderRacks.
func (v *View) NodesInLeaderRacks() (nodes []int32) {
	racks := v.LeaderRacks()
	if len(racks) == 0 {
		return nil
	}
	for _, b := range v.Brokers() {
		if slices.Contains(racks, b.Rack) {
			nodes = append(nodes, b.Node)
		}
	}
	return nodes
}

func parseRacks(value string) []string {
	return slices.DeleteFunc(parseList(value), func(rack string) bool { return rack == "" })
}

// checkLeaderRacks rejects a new value that would have no effect, or on which the nodes would disagree.
func (v *View) checkLeaderRacks(t *alterTarget, configs map[string]string) error {
	value, isSet := configs[KeyLeaderRacks]
	if !isSet || value == t.configs[KeyLeaderRacks] {
		return nil
	}
	if t.node != allNodes {
		return fmt.Errorf("%s applies to the whole cluster, so set it without naming a node: %w", KeyLeaderRacks, ErrInvalidConfig)
	}
	var known []string
	for _, b := range v.Brokers() {
		if b.Rack != "" && !slices.Contains(known, b.Rack) {
			known = append(known, b.Rack)
		}
	}
	for _, rack := range parseRacks(value) {
		if !slices.Contains(known, rack) {
			return fmt.Errorf("%s: no node has %s=%s; choose from %q, or start a node in that rack first: %w", KeyLeaderRacks, KeyBrokerRack, rack, known, ErrInvalidConfig)
		}
	}
	return nil
}
