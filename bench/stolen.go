package bench

import (
	"cmp"
	"slices"
)

// A turn is repeated, at most MaxRepeats times, if the hypervisor stole more than maxStolen of the
// CPU time.
const (
	MaxRepeats = 2
	maxStolen  = 0.05
	// calmerShare is how far the stolen time has to fall for a repeat to count as calmer. A host
	// that limits the machine's CPU time steals the same share from every attempt.
	calmerShare = 2.0 / 3
)

// stolenShare returns the share of the CPU time that was stolen during the parts of one turn.
func stolenShare(parts []Result) float64 {
	var stolen, total float64
	for _, part := range parts {
		seconds := cmp.Or(part.Figures[FigureSeconds], 1)
		stolen += seconds * part.Figures[FigureStolen]
		total += seconds
	}
	return stolen / cmp.Or(total, 1)
}

// isCalmer reports whether clearly less CPU time was stolen from one attempt than from another.
func isCalmer(attempt, other []Result) bool {
	return stolenShare(attempt) < calmerShare*stolenShare(other)
}

// calmestAttempts keeps, of each turn, the first complete attempt, unless a later one is calmer. It
// never looks at how well a peer did, and it keeps every failure.
func calmestAttempts(results []Result) []Result {
	type turn struct {
		workload, peer string
		pair           int
	}
	type attempt struct {
		turn
		repeat int
	}
	attemptOf := func(r Result) attempt { return attempt{turn{r.Workload, r.Peer, r.Pair}, r.Repeat} }
	parts := map[attempt][]Result{}
	for _, r := range results {
		if r.Failed == "" {
			parts[attemptOf(r)] = append(parts[attemptOf(r)], r)
		}
	}
	calmest := map[turn]int{}
	for _, r := range results {
		a := attemptOf(r)
		own, best := parts[a], parts[attempt{a.turn, calmest[a.turn]}]
		if len(own) > len(best) || len(own) == len(best) && isCalmer(own, best) {
			calmest[a.turn] = a.repeat
		}
	}
	return slices.DeleteFunc(results, func(r Result) bool {
		return r.Failed == "" && r.Repeat != calmest[attemptOf(r).turn]
	})
}

// addStolen sets the share of the CPU time that was stolen since an earlier reading.
func (r *run) addStolen(figures Figures, since machineCPU) {
	if now := r.kernel.CPU(); now.total > since.total {
		figures[FigureStolen] = (now.stolen - since.stolen) / (now.total - since.total)
	}
}
