// Package placement decides which instances of a divided service hold and work on each partition. It does no I/O.
//
// Each partition has two places, a primary and a standby, which are spread evenly and change as little as possible.
// The instances in those places fold the partition. A copy is warm once it has caught up with the log. The owner,
// which decides on inputs, makes calls and fires timers, is the primary if its copy is warm. Until then another warm
// copy does the work, and no warm copy is given up before both places are warm.
//
// The group's leader calls Plan with every member's Report. It keeps nothing, so any member can lead the next time.
// Each member passes its Share to its Holder, which says what to fold and what to delete.
package placement

import "slices"

// A Share is one member's part of a plan. All lists have partitions in ascending order.
type Share struct {
	Own     []int32 `json:"own,omitempty"`
	Hold    []int32 `json:"hold,omitempty"` // includes the other three lists
	Primary []int32 `json:"primary,omitempty"`
	Standby []int32 `json:"standby,omitempty"`
	// Relieves says that another member has a warm copy of a partition that this one has yet to load.
	Relieves bool `json:"relieves,omitempty"`
}

// A Report is what a member has.
type Report struct {
	Last   Share   `json:"last"`
	Warm   []int32 `json:"warm,omitempty"`
	Stored []int32 `json:"stored,omitempty"` // on its disk, however far behind
	// Returned says that the member has started with copies on its disk, and has had no share yet.
	Returned bool `json:"returned,omitempty"`
}

// All returns all partitions of a topic.
func All(partitions int32) []int32 {
	all := make([]int32, partitions)
	for i := range all {
		all[i] = int32(i)
	}
	return all
}

func has(sorted []int32, partition int32) bool {
	_, found := slices.BinarySearch(sorted, partition)
	return found
}

// Plan returns a share for each of at least one member.
func Plan(partitions int32, members []Report) []Share {
	load := make([]int, len(members))
	// A member that comes back with its copies makes the loads needless that its absence has started.
	returned := slices.ContainsFunc(members, func(r Report) bool { return r.Returned })
	primaries := spread(partitions, load, func(m int, p int32) int { return members[m].affinity(p, members[m].Last.Primary, returned) })
	standbys := primaries
	if len(members) > 1 {
		standbys = spread(partitions, load, func(m int, p int32) int {
			if m == primaries[p] {
				return barred
			}
			return members[m].affinity(p, members[m].Last.Standby, returned)
		})
	}
	shares := make([]Share, len(members))
	for p := range partitions {
		primary, standby := primaries[p], standbys[p]
		owner := chooseOwner(members, p, primary)
		shares[owner].Own = append(shares[owner].Own, p)
		if shares[primary].Primary = append(shares[primary].Primary, p); standby != primary {
			shares[standby].Standby = append(shares[standby].Standby, p)
		}
		settled := has(members[primary].Warm, p) && has(members[standby].Warm, p)
		for m := range members {
			if warm := has(members[m].Warm, p); m == primary || m == standby || warm && !settled {
				shares[m].Hold = append(shares[m].Hold, p)
				shares[m].Relieves = shares[m].Relieves || !warm && has(members[owner].Warm, p)
			}
		}
	}
	return shares
}

// barred is the affinity of a member that cannot take a place.
const barred = -1

// affinity ranks the members for a place. Having had the place normally counts most, or a member would lose it
// while it loads.
func (r *Report) affinity(p int32, places []int32, warmFirst bool) (score int) {
	order := [...][]int32{places, r.Warm, r.Stored}
	if warmFirst {
		order[0], order[1] = r.Warm, places
	}
	for _, list := range order {
		if score *= 2; has(list, p) {
			score++
		}
	}
	return score
}

// spread returns a member for each partition, and adds their numbers to load. It starts with the highest
// affinities, and then evens out the load with the moves that lose the least.
func spread(partitions int32, load []int, affinity func(member int, partition int32) int) []int {
	chosen, scores := make([]int, partitions), make([][]int, partitions)
	for p := range partitions {
		for m := range load {
			scores[p] = append(scores[p], affinity(m, p))
			if gain := scores[p][m] - scores[p][chosen[p]]; gain > 0 || gain == 0 && load[m] < load[chosen[p]] {
				chosen[p] = m
			}
		}
		load[chosen[p]]++
	}
	for {
		var best struct{ partition, to, gap, loss int }
		for p, from := range chosen {
			for to, score := range scores[p] {
				if gap, loss := load[from]-load[to], scores[p][from]-score; score != barred && (gap > best.gap || gap == best.gap && loss < best.loss) {
					best.partition, best.to, best.gap, best.loss = p, to, gap, loss
				}
			}
		}
		if best.gap < 2 {
			return chosen
		}
		load[chosen[best.partition]]--
		load[best.to]++
		chosen[best.partition] = best.to
	}
}

// chooseOwner leaves a partition with a warm copy, if there is one, until its primary is warm.
func chooseOwner(members []Report, p int32, primary int) int {
	if has(members[primary].Warm, p) {
		return primary
	}
	owner := primary
	for m := range members {
		if has(members[m].Warm, p) && (owner == primary || has(members[m].Last.Own, p)) {
			owner = m
		}
	}
	return owner
}
