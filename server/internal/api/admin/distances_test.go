package admin

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// standbyCluster has two nodes in the east and one in the west. Node 1 leads both shards.
func standbyCluster() *observations {
	const near, far = time.Millisecond, 60 * time.Millisecond
	o := &observations{racks: []string{"east", "east", "west"}, leaderRacks: []string{"east"}}
	for i, roundTrips := range []map[int32]time.Duration{{2: near, 3: far}, {1: near, 3: far}, {1: far, 2: far}} {
		o.nodes = append(o.nodes, Report{Node: int32(i + 1), State: NodeReady, distances: distances{heartbeat: 500 * time.Millisecond, roundTrips: roundTrips}})
	}
	o.nodes[0].distances.led, o.nodes[0].distances.delays = 2, map[int32]time.Duration{2: 0, 3: 70 * time.Millisecond}
	o.shards = []ShardHealth{{Leader: 1, InSync: []int32{1, 2, 3}}, {Shard: 1, Leader: 1, InSync: []int32{1, 2, 3}}}
	return o
}

func TestHealthOfRegions(t *testing.T) {
	for _, test := range []struct {
		change                  func(o *observations, leader *distances)
		standby, status, prefix string
	}{
		{func(*observations, *distances) {}, "60ms 70ms", Healthy, "All 3 nodes are ready and in sync."},
		{func(_ *observations, d *distances) { d.delays[3] = 45 * time.Second }, "60ms 45s", Degraded, "Node 3 is far behind its leaders, by 45s."},
		{func(_ *observations, d *distances) { d.delays[3] = broker.UnknownDelay }, "60ms <nil>", Healthy, "All 3"},
		{func(_ *observations, d *distances) { delete(d.roundTrips, 3) }, "<nil> 70ms", Healthy, "All 3"},
		{func(o *observations, _ *distances) { o.nodes[2].State = NodeUnreachable }, "60ms 70ms", Degraded, "Node 3 is unreachable"},
		{func(o *observations, d *distances) { o.nodes[2].State, d.delays[3] = NodeUnreachable, 0 }, "60ms <nil>", Degraded, "Node 3 is unreachable"},
		{func(_ *observations, d *distances) { d.led = 1 }, "<nil> <nil>", Healthy, "All 3"},
		{
			func(_ *observations, d *distances) { d.roundTrips[3] = 80 * time.Millisecond }, "80ms 70ms", Degraded,
			"Node 1 has --heartbeat 500ms, but its round trips of 80ms need --heartbeat 1s.",
		},
		{
			func(o *observations, _ *distances) { o.leaderRacks = []string{"west"} }, "60ms 70ms", Healthy,
			"All 3 nodes are ready and in sync, but node 1 leads shard 0 outside leader.racks=west.",
		},
	} {
		o := standbyCluster()
		test.change(o, &o.nodes[0].distances)
		for i := range o.nodes {
			var w rpc.Writer
			o.nodes[i].distances.write(&w)
			r := &rpc.Reader{}
			r.Buf = w
			o.nodes[i].distances = readDistances(r)
		}
		o.addDistances()
		got, _ := o.diagnose()
		if standby := fmt.Sprint(o.nodes[2].RoundTrip, o.nodes[2].Lag); standby != test.standby || got.Status != test.status || !strings.HasPrefix(got.Summary, test.prefix) {
			t.Errorf("got %s and %+v, want %s, %s and %q", standby, got, test.standby, test.status, test.prefix)
		}
	}
}
