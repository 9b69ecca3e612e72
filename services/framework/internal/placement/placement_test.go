package placement

import (
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

type group struct {
	rapid.TB
	partitions int32
	members    []*Holder
}

// rebalance applies a plan, and checks what must hold after each one.
func (g *group) rebalance() []Share {
	var reports []Report
	warmBefore := g.count(func(c Copies) []int32 { return c.Warm })
	for _, h := range g.members {
		reports = append(reports, h.Copies().Report)
	}
	shares := Plan(g.partitions, reports)
	for m, h := range g.members {
		h.Accept(shares[m])
	}
	owners, working := g.count(func(c Copies) []int32 { return c.Last.Own }), g.count(func(c Copies) []int32 { return c.Working })
	for p, left := range g.count(func(c Copies) []int32 { return c.Warm }) {
		if owners[p] != 1 || working[p] != min(1, warmBefore[p]) || left < min(2, warmBefore[p]) {
			g.Fatalf("partition %d: reports %+v, shares %+v", p, reports, shares)
		}
	}
	return shares
}

func (g *group) count(list func(Copies) []int32) []int {
	counts := make([]int, g.partitions)
	for _, h := range g.members {
		for _, p := range list(h.Copies()) {
			counts[p]++
		}
	}
	return counts
}

// finish completes all deletions and loads, and returns the number of loads.
func (g *group) finish() (loads int) {
	for _, h := range g.members {
		for p := range g.partitions {
			h.Deleted(p)
		}
		for _, p := range h.Copies().Loading {
			h.CaughtUp(p)
			loads++
		}
	}
	return loads
}

func TestPlansSettleEvenly(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := &group{TB: t, partitions: rapid.Int32Range(1, 24).Draw(t, "partitions")}
		g.members = []*Holder{NewHolder(g.partitions, nil)}
		for _, n := range rapid.SliceOfN(rapid.IntRange(0, 1<<12), 1, 40).Draw(t, "steps") {
			switch m := n / 4 % len(g.members); {
			case n%4 == 0:
				g.members = slices.Insert(g.members, m, NewHolder(g.partitions, nil))
			case n%4 == 1 && len(g.members) > 1:
				g.members = slices.Delete(g.members, m, m+1)
			case n%4 == 2:
				g.members[m].CaughtUp(int32(n/64) % g.partitions)
			default:
				g.finish()
			}
			g.rebalance()
		}
		g.finish()
		shares, n := g.rebalance(), len(g.members)
		if loads := g.finish(); loads > 0 || !reflect.DeepEqual(shares, g.rebalance()) {
			t.Fatalf("the plan %+v is not final", shares)
		}
		for _, share := range shares {
			if most := (int(g.partitions) + n - 1) / n; len(share.Own) > most || len(share.Hold) > 2*most {
				t.Fatalf("uneven: %+v", shares)
			}
		}
		if copies := g.count(func(c Copies) []int32 { return c.Stored }); slices.Min(copies) != min(2, n) || slices.Max(copies) != min(2, n) {
			t.Fatalf("copies %v on %d members", copies, n)
		}
	})
}

func TestRestartLoadsNothing(t *testing.T) {
	g := &group{TB: t, partitions: 6}
	for range 6 {
		g.members = append(g.members, NewHolder(6, nil))
		g.rebalance()
		g.finish()
		g.rebalance()
	}
	for range 6 {
		restarted := NewHolder(6, g.members[0].Copies().Stored)
		g.members = g.members[1:]
		g.rebalance()
		for p := range g.partitions {
			restarted.CaughtUp(p)
		}
		g.members = append(g.members, restarted)
		if shares, loads := g.rebalance(), g.finish(); loads > 0 {
			t.Fatalf("%d loads for %+v", loads, shares)
		}
	}
}

func TestCopyOutlastsItsUsers(t *testing.T) {
	h := NewHolder(1, All(1))
	if h.Acquire(0) {
		t.Fatal("a copy is used while it loads")
	}
	h.CaughtUp(0)
	h.Acquire(0)
	h.Accept(Share{})
	if c := h.Copies(); h.Acquire(0) || len(c.Current) != 1 || len(c.Obsolete) != 0 {
		t.Fatalf("in use: %+v", c)
	}
	h.Release(0)
	h.Accept(Share{Hold: All(1)})
	h.CaughtUp(0)
	if c := h.Copies(); len(c.Stored) != 0 || len(c.Obsolete) != 1 {
		t.Fatalf("wanted again during its deletion: %+v", c)
	}
	if h.Deleted(0); len(h.Copies().Loading) != 1 {
		t.Fatalf("after its deletion: %+v", h.Copies())
	}
}
