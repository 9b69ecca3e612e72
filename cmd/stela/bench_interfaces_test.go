package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stela-db/stela/bench"
	"github.com/stela-db/stela/internal/testkit/testport"
)

// Every cell gets the items that it asks for, so a command or a route that changes cannot leave a cell behind. The
// clients of other languages are left to the benchmark, because few machines have them.
func TestBenchInterfaces(t *testing.T) {
	workloads, err := bench.WorkloadsNamed([]string{"interfaces"})
	if err != nil {
		t.Fatal(err)
	}
	workloads[0].Records, workloads[0].Trials, workloads[0].Cells = 1000, 1, `, (Kafka|HTTP|stela|shop|console|Go):`
	folder, features := t.TempDir(), map[string]bool{}
	err = bench.Run(t.Context(), bench.Settings{
		Workloads: workloads, Pairs: 1, Out: folder, Data: filepath.Join(folder, "data"), Port: testport.Reserve(t, 24),
		Peers: []*bench.Peer{{Name: "stela", System: &bench.Stela{Path: binary(), Build: "test", Extra: []string{"--disk-hang", "1m"}}}},
		Finished: func(r bench.Result) {
			if r.Failed != "" || r.Figures[bench.FigureGrowth] <= 0 || r.Baseline != "" && r.Figures[bench.FigureBaselineRatio] <= 0 {
				t.Error(bench.Summary(r))
			}
			feature, _, _ := strings.Cut(r.Part, ",")
			features[feature] = true
		},
	})
	if err != nil || len(features) != 10 {
		t.Fatalf("the features are %v: %v", features, err)
	}
	page := filepath.Join(folder, "RESULTS.md")
	mustStela(t, "", "bench", "report", "--out", folder, "--page", page)
	if text, err := os.ReadFile(page); err != nil || !strings.Contains(string(text), " × Kafka: fetch |") {
		t.Errorf("the page names no baseline: %v\n%s", err, text)
	}
}
