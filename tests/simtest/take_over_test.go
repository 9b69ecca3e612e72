package simtest

import (
	"strings"
	"testing"
)

// TestTakeOver is one seed in which a standby takes over.
func TestTakeOver(t *testing.T) {
	needSynctests(t)
	if r := runSeed(t.Context(), mustExecutable(t), 1, withTakeOver, hangsAfter); len(r.Violations) > 0 {
		t.Errorf("%s\nevents:\n  %s", strings.Join(r.Violations, "\n"), strings.Join(r.Events, "\n  "))
	}
}

var takeOverMutants = []mutant{
	{
		name: "take-over: a running node ignores the fence", file: "replication/fence.go",
		from:   "if !f.heeds(peer, responder) {",
		to:     "if f != nil {",
		faults: withTakeOver, seeds: 6,
	},
	{
		name: "take-over: a fenced node does not keep its mark", file: "replication/fence.go",
		from:   "f.fs.PathJoin(f.dir, fenceName), b))",
		to:     `f.fs.PathJoin(f.dir, "other"), b))`,
		faults: withTakeOver, seeds: 2,
	},
	{
		name: "take-over: the new node gives way to the old ones", file: "replication/rivals.go",
		from:   "w.currentRivals(false)",
		to:     "w.currentRivals(true)",
		faults: withTakeOver, seeds: 12,
	},
	{
		name: "take-over: a quick recovery does not keep the newest runs", file: "server/internal/recovery/truncate.go",
		from:   "row.HighWatermark = max(row.HighWatermark, last.Last+1)",
		to:     "row.HighWatermark = min(row.HighWatermark, last.Last+1)",
		faults: withTakeOver, seeds: 2,
	},
	{
		name: "take-over: a quick recovery ignores transactions", file: "server/internal/recovery/transactions.go",
		from:   "r.TrustsIndex && !r.hasTransactional && len(c.states)+len(c.suspects) == 0",
		to:     "r.TrustsIndex",
		faults: withTakeOver, seeds: 20,
	},
}
