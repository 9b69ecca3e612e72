package meta

import (
	"slices"
	"strings"
	"testing"
)

func TestLeaderRacks(t *testing.T) {
	m := newMachine(t, nil)
	for node, rack := range []string{"east", "west", "east"} {
		do(t, m, &RegisterBroker{Broker: Broker{Node: int32(node + 1), Rack: rack, Listeners: []Listener{{"internal", "localhost", int32(9092 + node)}}}})
	}
	for _, test := range []struct {
		node, value, rejection string
		want                   []int32
	}{
		{"", "east", "", []int32{1, 3}},
		{"", "east,wset", `no node has broker.rack=wset; choose from ["east" "west"]`, []int32{1, 3}},
		{"2", "west", "applies to the whole cluster", []int32{1, 3}},
		{"", " west , east", "", []int32{1, 2, 3}},
		{"", "", "", nil},
	} {
		err := alter(t, m, Resource{ResourceBroker, test.node}, ConfigChange{KeyLeaderRacks, ConfigSet, &test.value})
		if (err != nil) != (test.rejection != "") || err != nil && !strings.Contains(err.Error(), test.rejection) {
			t.Errorf("%+v: %v", test, err)
		}
		if got := m.View().NodesInLeaderRacks(); !slices.Equal(got, test.want) {
			t.Errorf("%+v: the nodes are %v", test, got)
		}
	}
}
