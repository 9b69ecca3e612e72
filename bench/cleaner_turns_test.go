package bench

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestTurnHasOnlyItsOwnLatencies(t *testing.T) {
	m, turns := newMeter(kernel{}, subject{}), newCleanerTurns()
	acknowledge := func() { m.acknowledged(time.Now(), 1, nil) }
	acknowledge()
	if err := turns.measure(t.Context(), m, acknowledge); err != nil {
		t.Fatal(err)
	}
	acknowledge()
	if all, quiet := m.latency.Count(), turns.all.quiet.Count(); all != 3 || quiet != 1 {
		t.Errorf("counted %d latencies and %d in the turn, want 3 and 1", all, quiet)
	}
}

func TestTurnCountsByWhatTheCleanerDid(t *testing.T) {
	turns := newCleanerTurns()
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
		if working := turns.all.side(before, after) == turns.all.working; working != test.working {
			t.Errorf("%s: counts as working: %t, want %t", test.name, working, test.working)
		}
	}
}

func TestTurnsAreCompared(t *testing.T) {
	turns := newCleanerTurns()
	f := measurement{figures: Figures{FigureP99: 99, FigureShrinkTime: 60}}
	turns.all.quiet.Record(10 * time.Millisecond)
	turns.describe(&f)
	if len(f.figures) != 1 || f.figures[FigureP99] != 99 {
		t.Errorf("with a cleaner that never worked: figures %v, want only the p99 of the whole run", f.figures)
	}
	turns.all.working.Record(15 * time.Millisecond)
	turns.describe(&f)
	if math.Abs(f.figures[FigureP99]-15) > 0.1 || math.Abs(f.figures[FigureDisturbed]-1.5) > 0.01 {
		t.Errorf("figures %v, want a p99 of 15 ms, 1.5 times the quiet one", f.figures)
	}
}

func TestTurnWithStolenTimeIsNotCalm(t *testing.T) {
	for stolen, calm := range map[int]int64{0: 1, 10: 1, 30: 0} {
		m, turns := newMeter(kernel{root: t.TempDir()}, subject{}), newCleanerTurns()
		setTicks := func(idle, stolen int) {
			if err := os.WriteFile(filepath.Join(m.kernel.root, "stat"), fmt.Appendf(nil, "cpu 0 0 0 %d 0 0 0 %d", idle, stolen), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		setTicks(1000, 500)
		err := turns.measure(t.Context(), m, func() {
			m.acknowledged(time.Now(), 1, nil)
			setTicks(2000-stolen, 500+stolen)
		})
		if all, got := turns.all.quiet.Count(), turns.calm.quiet.Count(); err != nil || all != 1 || got != calm {
			t.Errorf("%d of 1,000 ticks stolen: %d latencies, %d calm ones, error %v; want 1 and %d", stolen, all, got, err, calm)
		}
	}
}

func TestCalmRatioNeedsAQuarterOfEachSide(t *testing.T) {
	for working, want := range map[int]float64{4: 1.1, 5: 0} {
		turns, f := newCleanerTurns(), measurement{figures: Figures{}}
		turns.all.quiet.Record(10 * time.Millisecond)
		turns.calm.quiet.Record(10 * time.Millisecond)
		turns.calm.working.Record(11 * time.Millisecond)
		for range working {
			turns.all.working.Record(20 * time.Millisecond)
		}
		turns.describe(&f)
		if math.Abs(f.figures[FigureCalmRatio]-want) > 0.01 || f.figures[FigureCalmShare] != 1/float64(working) || f.figures[FigureDisturbed] < 1.99 {
			t.Errorf("one of %d latencies is calm: figures %v, want a calm ratio of %v beside 2 for all turns", working, f.figures, want)
		}
	}
}
