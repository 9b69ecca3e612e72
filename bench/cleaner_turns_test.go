package bench

import (
	"math"
	"testing"
	"time"
)

func TestTurnHasOnlyItsOwnLatencies(t *testing.T) {
	m, turns := newMeter(kernel{}, subject{}), cleanerTurns{working: newHistogram(), quiet: newHistogram()}
	acknowledge := func() { m.acknowledged(time.Now(), 1, nil) }
	acknowledge()
	if err := turns.measure(t.Context(), m, acknowledge); err != nil {
		t.Fatal(err)
	}
	acknowledge()
	if all, quiet := m.latency.counted.TotalCount(), turns.quiet.counted.TotalCount(); all != 3 || quiet != 1 {
		t.Errorf("counted %d latencies and %d in the turn, want 3 and 1", all, quiet)
	}
}

func TestTurnCountsByWhatTheCleanerDid(t *testing.T) {
	turns := cleanerTurns{working: newHistogram(), quiet: newHistogram()}
	before := map[string]float64{seriesCleanerRead: 1e9, seriesCleanerWritten: 1e9, seriesSegmentsRemoved: 5}
	for _, test := range []struct {
		name                   string
		read, written, removed float64
		working                bool
	}{
		{name: "resting"},
		{name: "paused", read: 1 << 20},
		{name: "reading", read: 96 << 20, working: true},
		{name: "writing", read: 4 << 20, written: 4 << 20, working: true},
		{name: "moving", read: 2 << 20, written: 1 << 20, working: true},
		{name: "removing a segment", removed: 1, working: true},
	} {
		after := map[string]float64{seriesCleanerRead: 1e9 + test.read, seriesCleanerWritten: 1e9 + test.written, seriesSegmentsRemoved: 5 + test.removed}
		if working := turns.side(before, after) == turns.working; working != test.working {
			t.Errorf("%s: counts as working: %t, want %t", test.name, working, test.working)
		}
	}
}

func TestTurnsAreCompared(t *testing.T) {
	turns := cleanerTurns{working: newHistogram(), quiet: newHistogram()}
	f := measurement{figures: Figures{FigureP99: 99, FigureShrinkTime: 60}}
	turns.quiet.Record(10 * time.Millisecond)
	turns.describe(&f)
	if len(f.figures) != 1 || f.figures[FigureP99] != 99 {
		t.Errorf("with a cleaner that never worked: figures %v, want only the p99 of the whole run", f.figures)
	}
	turns.working.Record(15 * time.Millisecond)
	turns.describe(&f)
	if math.Abs(f.figures[FigureP99]-15) > 0.1 || math.Abs(f.figures[FigureDisturbed]-1.5) > 0.01 {
		t.Errorf("figures %v, want a p99 of 15 ms, 1.5 times the quiet one", f.figures)
	}
}
