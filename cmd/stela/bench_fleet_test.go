package main

import (
	"path/filepath"
	"testing"

	"github.com/stela-db/stela/bench"
	"github.com/stela-db/stela/internal/testkit/testport"
)

// A tiny fleet delivers its records at both rates.
func TestBenchFleet(t *testing.T) {
	t.Parallel()
	workloads, err := bench.WorkloadsNamed([]string{"fleet"})
	if err != nil {
		t.Fatal(err)
	}
	w := &workloads[0]
	w.Nodes, w.Clients, w.Records, w.Warm = 1, 8, 800, 80
	folder, parts := t.TempDir(), 0
	err = bench.Run(t.Context(), bench.Settings{
		Workloads: workloads, Pairs: 1, Quick: true, Out: folder, Data: filepath.Join(folder, "data"), Port: testport.Reserve(t, 3),
		Peers: []*bench.Peer{{Name: "stela", System: &bench.Stela{Path: binary(), Build: "test", Extra: []string{"--disk-hang", "1m"}}}},
		Finished: func(r bench.Result) {
			if parts++; r.Figures[bench.FigureEndToEndP50] <= 0 || r.Figures[bench.FigureErrors] > 0 {
				t.Error(bench.Summary(r))
			}
		},
	})
	if err != nil || parts != 2 {
		t.Errorf("%d parts: %v", parts, err)
	}
}
