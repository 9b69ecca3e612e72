package simtest

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/network"
)

// withRegions, among the names of a run, spreads its cluster over regions and adds their faults.
const withRegions = "regions"

// The clients are in the home region.
const homeRegion = "east"

var regionNames = []string{homeRegion, "west", "north"}

// longLink connects hosts in different regions. Its buffer is Linux's default limit.
var longLink = network.Link{RoundTrip: 60 * time.Millisecond, BytesPerSecond: 125_000_000, BufferBytes: 4 << 20}

// A regionLayout has the number of nodes in each region, in the order of regionNames.
type regionLayout []int

var layouts = []regionLayout{{1, 1, 1}, {2, 1}, {2, 2, 1}, {4, 1}}

// layoutOf is independent of the settings that depend on a seed's remainders.
func layoutOf(seed uint64) regionLayout {
	return layouts[rand.New(rand.NewPCG(seed, 1000)).IntN(len(layouts))]
}

// newRegionalCluster is NewCluster for machines in regions, which are also their racks. The home region has
// the lowest numbers.
func newRegionalCluster(l regionLayout, dataShards int, logger *slog.Logger) *Cluster {
	var regions []string
	for i, nodes := range l {
		regions = append(regions, slices.Repeat([]string{regionNames[i]}, nodes)...)
	}
	c := NewCluster(len(regions), dataShards, logger)
	c.regions = map[string]string{clientHost: homeRegion}
	for i, m := range c.machines {
		c.place(hostOf(m.id), regions[i])
	}
	return c
}

// place puts a host into a region, if the cluster has regions. The host must have no connections.
func (c *Cluster) place(host, region string) {
	if c.regions == nil {
		return
	}
	c.regions[host] = region
	for other, elsewhere := range c.regions {
		if elsewhere == region {
			c.Pipes.SetLink(host, other, network.Link{})
		} else {
			c.Pipes.SetLink(host, other, longLink)
		}
	}
}

// regionOf returns "" in a cluster without regions.
func (c *Cluster) regionOf(id int32) string { return c.regions[hostOf(id)] }

func (c *Cluster) machinesIn(region string) []*machine {
	return slices.DeleteFunc(slices.Clone(c.machines), func(m *machine) bool { return c.regionOf(m.id) != region })
}

// cutOff blocks all messages between a region's machines and the other machines, and also the given
// hosts, until reconnect is called.
func (c *Cluster) cutOff(region string, hosts ...string) (reconnect func()) {
	for _, m := range c.machines {
		if c.regionOf(m.id) != region {
			hosts = append(hosts, hostOf(m.id))
		}
	}
	var undos []func()
	for _, m := range c.machinesIn(region) {
		undos = append(undos, c.partition(m.id, hosts))
	}
	return func() {
		for _, undo := range undos {
			undo()
		}
	}
}

// crashRegion cuts the power of a region's machines at the same moment.
func (c *Cluster) crashRegion(region string, random *rand.Rand) {
	running := slices.DeleteFunc(c.machinesIn(region), func(m *machine) bool { return m.server == nil })
	for _, m := range running {
		c.cutPower(m, random, randomLossPercent(random))
	}
	for _, m := range running {
		c.awaitExit(m)
	}
}

// bootRegion starts a region's machines.
func (c *Cluster) bootRegion(region string) error {
	for _, m := range c.machinesIn(region) {
		if err := c.Boot(m.id); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) randomRegion(random *rand.Rand) string {
	return c.regionOf(c.machines[random.IntN(len(c.machines))].id)
}

// regionFaults are the faults that only a cluster with regions has.
func regionFaults() []fault {
	return []fault{
		{"region-power", scopeAllNodes, false, powerRegion},
		{"region-silent", scopeAllNodes, false, silenceRegion},
		{"region-isolated", scopeAllNodes, false, isolateRegion},
	}
}

func isRegionFault(name string) bool {
	return slices.ContainsFunc(regionFaults(), func(f fault) bool { return f.name == name })
}

// powerRegion is a loss that the other nodes notice at once, because their connections are reset.
func powerRegion(c *Cluster, random *rand.Rand) (string, error) {
	region := c.randomRegion(random)
	c.crashRegion(region, random)
	sleepRandom(random, 90*time.Second)
	return fmt.Sprintf("region %s lost power", region), c.bootRegion(region)
}

// silenceRegion is a loss that nodes and clients notice only by their timeouts.
func silenceRegion(c *Cluster, random *rand.Rand) (string, error) {
	region := c.randomRegion(random)
	reconnect := c.cutOff(region, clientHost)
	sleepRandom(random, 90*time.Second)
	c.crashRegion(region, random)
	reconnect()
	return fmt.Sprintf("region %s went silent, and returned after a power failure", region), c.bootRegion(region)
}

// isolateRegion lets the clients reach both sides.
func isolateRegion(c *Cluster, random *rand.Rand) (string, error) {
	region := c.randomRegion(random)
	defer c.cutOff(region)()
	sleepRandom(random, 90*time.Second)
	return fmt.Sprintf("region %s was disconnected from the others", region), nil
}
