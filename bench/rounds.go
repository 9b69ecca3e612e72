package bench

import (
	"cmp"
	"context"
	"time"
)

// A round is one turn of each of its peers at one workload.
type round struct {
	config Config
	pair   int
	peers  []*Peer
}

// rounds returns the rounds of a benchmark in order.
func (s Settings) rounds() []round {
	if s.Preset {
		return presetRounds(s.Peers, s.Pairs)
	}
	var rounds []round
	for _, config := range s.Workloads {
		for pair := 1; config.Kind != KindElsewhere && pair <= config.turnsPerPeer(s.Pairs); pair++ {
			rounds = append(rounds, round{config, pair, s.Peers})
		}
	}
	return rounds
}

// runRound runs a round, unless it would exceed the time limit.
func (b *bench) runRound(ctx context.Context, next round) error {
	if b.Quick {
		next.config = next.config.Quick()
	}
	hasSpecialClusters := next.config.Kind == KindMixed || next.config.Kind == KindDistance
	if hasSpecialClusters && next.pair == next.config.turnsPerPeer(b.Pairs) {
		defer b.closeShared() // The next workload must not inherit the history or the relays.
	}
	if !b.budget.admits(next) {
		return (&run{bench: b, config: next.config, peer: next.peers[0], pair: next.pair}).fail("", outOfTime)
	}
	keepsClusters := next.config.Kind == KindTiering || hasSpecialClusters // for a warm Kafka, or for their history
	if next.config.NeedsOwnCluster() && (!keepsClusters || next.pair == 1) {
		b.closeShared() // Their memory and threads would influence the measurement.
	}
	limits := Figures{}
	for _, peer := range next.peers {
		var previous []Result
		for repeat := 0; ; repeat++ {
			r := &run{bench: b, config: next.config, peer: peer, pair: next.pair, repeat: repeat, diskLimits: limits}
			start := time.Now()
			if err := b.runPeer(ctx, r); err != nil {
				return err
			}
			took := time.Since(start) - r.warming
			b.budget.turns[[2]string{r.config.ID, peer.Name}] = took
			mayHelp := stolenShare(r.measured) > maxStolen && (repeat == 0 || isCalmer(r.measured, previous))
			if repeat >= b.Repeats || !mayHelp || !b.budget.spendOnRepeat(took) {
				break
			}
			previous = r.measured
		}
	}
	return nil
}

const (
	// Repeated turns may use 1/repeatPart of the time so far, if there is a time limit. The first
	// rounds thus take equally long under any limit.
	repeatPart = 30
	// 1/reservePart of a time limit is kept for a slow last round and for stopping the clusters.
	reservePart = 30
	// unknownTurn is the estimate for a peer that has had no turn at a workload yet.
	unknownTurn = time.Minute
)

// A budget decides which optional work fits into the time limit.
type budget struct {
	limit    time.Duration // 0 for none
	start    time.Time
	repeated time.Duration               // granted to repeated turns so far
	turns    map[[2]string]time.Duration // the latest turn's duration, by workload and peer
}

func newBudget(limit time.Duration) *budget {
	return &budget{limit: limit, start: time.Now(), turns: map[[2]string]time.Duration{}}
}

func (b *budget) fits(work time.Duration) bool {
	return b.limit == 0 || time.Since(b.start)+work <= b.limit-b.limit/reservePart
}

// admits reports whether a round may start. A first round always may, so that no row is empty.
func (b *budget) admits(next round) bool {
	var expected time.Duration
	for _, peer := range next.peers {
		expected += cmp.Or(b.turns[[2]string{next.config.ID, peer.Name}], unknownTurn)
	}
	return next.pair == 1 || b.fits(expected)
}

// spendOnRepeat takes the time to repeat a turn from the budget, or returns false.
func (b *budget) spendOnRepeat(turn time.Duration) bool {
	if !b.fits(turn) || b.limit > 0 && b.repeated+turn > time.Since(b.start)/repeatPart {
		return false
	}
	b.repeated += turn
	return true
}
