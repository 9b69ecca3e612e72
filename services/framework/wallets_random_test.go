package framework_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/stela-db/stela/services/framework"
)

var walletSeeds = flag.Uint64("wallets.seeds", 2, "how many seeds TestWalletsUnderRandomFaults runs")

// The simulator only models parking, checkpoints and ownership, so this test runs the real ones. All
// inputs are in one partition, so the guarantee allows exactly one result.
func TestWalletsUnderRandomFaults(t *testing.T) {
	seeds := []uint64{146} // A former owner decided again on its copy of a refused input.
	for seed := range *walletSeeds {
		seeds = append(seeds, seed)
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withBank(t, func(b *bank) { b.runRandomly(rand.New(rand.NewPCG(seed, 1))) })
		})
	}
}

func (b *bank) runRandomly(random *rand.Rand) {
	b.siblingTopic = "in"
	// The first version parks the type "bonus" under its key, and both park an unlucky amount under its stream.
	versions := [2]*framework.Entity[wallet]{b.wallets(), b.wallets()}
	framework.On(versions[1], "in", "bonus", nil, b.move)
	for _, c := range versions {
		c.Trust("in", "bank")
	}
	instances := []*jobInstance{b.up(versions[0]), b.up(versions[0])}
	restart := func(n, version int) {
		disk := instances[n].disk
		if random.IntN(2) == 0 {
			instances[n].kill()
		}
		if instances[n].stop(); random.IntN(4) == 0 {
			disk = vfs.NewMem()
		}
		instances[n] = b.run(versions[version], disk)
	}
	balances, want := map[string]int{}, map[string][]string{}
	for range 30 {
		for range random.IntN(12) {
			key, n := walletKeys[random.IntN(len(walletKeys))], unlucky-random.IntN(30)
			b.send(key, []string{"move", "bonus"}[random.IntN(12)/11], n)
			if balances[key]+n >= 0 {
				balances[key], want[key] = balances[key]+n, append(want[key], fmt.Sprint(n))
			}
		}
		if random.IntN(2) == 0 {
			b.cured.Store(random.IntN(2) == 0)
			restart(random.IntN(2), random.IntN(2))
		}
		time.Sleep(time.Duration(random.IntN(2500)) * time.Millisecond)
	}
	b.cured.Store(true)
	restart(0, 1)
	restart(1, 1)
	time.Sleep(10 * time.Second)
	for _, key := range walletKeys {
		b.expect(strings.Join(want[key], " "), key)
	}
}
