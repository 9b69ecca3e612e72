package main

import (
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stela-db/stela/bench"
	"github.com/stela-db/stela/internal/testkit/testport"
)

// TestBenchSmoke runs a megabyte of B1 against one process and checks the report.
func TestBenchSmoke(t *testing.T) {
	folder := t.TempDir()
	var results []bench.Result
	err := bench.Run(t.Context(), bench.Settings{
		Workloads: []bench.Config{{
			ID: "B1", Title: "smoke", Kind: bench.KindProduce, Nodes: 1, Partitions: 3, Records: 10_000, RecordBytes: 1024, Linger: 5 * time.Millisecond,
		}},
		Peers: []*bench.Peer{{Name: "stela", System: &bench.Stela{Path: binary(), Build: "test", Extra: []string{"--disk-hang", "1m"}}}},
		Pairs: 1, Quick: true, Out: folder, Data: filepath.Join(folder, "data"), Port: testport.Reserve(t, 3),
		Finished: func(r bench.Result) { results = append(results, r) },
	})
	if err != nil || len(results) != 1 || results[0].Failed != "" {
		t.Fatalf("results %+v: %v", results, err)
	}
	figures := results[0].Figures
	if figures[bench.FigureThroughput] <= 0 || figures[bench.FigureErrors] != 0 || figures[bench.FigureSyncs] <= 0 || figures[bench.FigureP99] <= 0 {
		t.Errorf("figures %v", figures)
	}
	if written := figures[bench.FigureLogBytes]; written < 1 || written > 1.5 {
		t.Errorf("the log wrote %v bytes per byte", written)
	}
	page := filepath.Join(folder, "RESULTS.md")
	mustStela(t, "", "bench", "report", "--out", folder) // Quick results stay out of bench/RESULTS.md.
	text, err := os.ReadFile(page)
	if err != nil || !strings.Contains(string(text), "QUICK RUN") || !strings.Contains(string(text), "| stela |") {
		t.Errorf("the page: %v\n%s", err, text)
	}
}

// Tiny versions of the event store's workloads yield their ratios.
func TestBenchEventStore(t *testing.T) {
	workloads, err := bench.WorkloadsNamed([]string{"B17", "B18"})
	if err != nil {
		t.Fatal(err)
	}
	for i := range workloads {
		w := &workloads[i]
		w.Nodes, w.Records, w.Warm, w.Clients, w.Keys, w.Streams, w.Limit = 1, 200, 10, 4, 100, 3000, 0
	}
	folder, ratios := t.TempDir(), map[string]bool{}
	err = bench.Run(t.Context(), bench.Settings{
		Workloads: workloads, Pairs: 1, Quick: true, Out: folder, Data: filepath.Join(folder, "data"), Port: testport.Reserve(t, 3),
		Peers: []*bench.Peer{{Name: "stela", System: &bench.Stela{Path: binary(), Build: "test", Extra: []string{"--disk-hang", "1m"}}}},
		Finished: func(r bench.Result) {
			if r.Failed != "" {
				t.Error(bench.Summary(r))
			}
			if r.Figures[bench.FigurePageRatio] > 0 || r.Figures[bench.FigurePlainRatio] > 0 {
				ratios[r.Part] = true
			}
		},
	})
	// One ratio is that of the pages. Each of two tag conditions has one in the empty and one in the full store.
	if err != nil || len(ratios) != 5 {
		t.Errorf("the parts with a ratio are %v: %v", ratios, err)
	}
}

// Tiny versions of the queue workloads deliver their messages and yield their figures.
func TestBenchQueues(t *testing.T) {
	workloads, err := bench.WorkloadsNamed([]string{"queue", "queue-backlog"})
	if err != nil {
		t.Fatal(err)
	}
	for i := range workloads {
		w := &workloads[i]
		w.Nodes, w.Records, w.Warm, w.Clients, w.RecordBytes, w.DataBytes, w.Limit = 1, 20_000, 100, 1, 100, 10_000_000, 0
	}
	folder := t.TempDir()
	var results []bench.Result
	err = bench.Run(t.Context(), bench.Settings{
		Workloads: workloads, Pairs: 1, Quick: true, Cold: true, Out: folder, Data: filepath.Join(folder, "data"), Port: testport.Reserve(t, 3),
		Peers:    []*bench.Peer{{Name: "stela", System: &bench.Stela{Path: binary(), Build: "test", Extra: []string{"--disk-hang", "1m"}}}},
		Finished: func(r bench.Result) { results = append(results, r) },
	})
	if err != nil || len(results) != 3 {
		t.Fatalf("results %+v: %v", results, err)
	}
	if done := math.Round(results[0].Figures[bench.FigureRate] * results[0].Figures[bench.FigureSeconds]); done != 2000 {
		t.Errorf("%v of 2000 messages: %s", done, bench.Summary(results[0]))
	}
	if results[2].Figures[bench.FigureDrainRatio] <= 0 {
		t.Errorf("no ratio of the drains: %s", bench.Summary(results[2]))
	}
}

// Tiny versions of the backup workloads write their copies, clean up, and yield a speed for each part.
func TestBenchBackup(t *testing.T) {
	workloads, err := bench.WorkloadsNamed([]string{"backup", "continuous-backup"})
	if err != nil {
		t.Fatal(err)
	}
	for i := range workloads {
		w := &workloads[i]
		w.Nodes, w.Records, w.Warm, w.DataBytes = 1, 2000, 100, 20_000_000
	}
	folder, parts := t.TempDir(), 0
	err = bench.Run(t.Context(), bench.Settings{
		Workloads: workloads, Pairs: 1, Quick: true, Out: folder, Data: filepath.Join(folder, "data"), Port: testport.Reserve(t, 3),
		Peers: []*bench.Peer{{Name: "stela", System: &bench.Stela{Path: binary(), Build: "test", Extra: []string{"--disk-hang", "1m"}}}},
		Finished: func(r bench.Result) {
			parts++
			if r.Figures[bench.FigureThroughput] <= 0 || r.Config.Kind == bench.KindBackup && r.Figures[bench.FigureSizeRatio] < 1 {
				t.Error(bench.Summary(r))
			}
		},
	})
	// Three commands run at two sizes, and the producer runs without and with a backup.
	if err != nil || parts != 3*2+2 {
		t.Fatalf("%d parts: %v", parts, err)
	}
	if left, err := os.ReadDir(filepath.Join(folder, "data")); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v %v", left, err)
	}
}

// Both clients replay the same events.
func TestBenchReplay(t *testing.T) {
	workloads, err := bench.WorkloadsNamed([]string{"appends"})
	if err != nil {
		t.Fatal(err)
	}
	w := &workloads[0]
	w.Nodes, w.Records, w.Warm, w.Clients = 1, 200, 0, 1
	folder := t.TempDir()
	var events []int
	err = bench.Run(t.Context(), bench.Settings{
		Workloads: workloads, Pairs: 1, Quick: true, Cold: true, Out: folder, Data: filepath.Join(folder, "data"), Port: testport.Reserve(t, 3),
		Peers: []*bench.Peer{{Name: "stela", System: &bench.Stela{Path: binary(), Build: "test", Extra: []string{"--disk-hang", "1m"}}}},
		Finished: func(r bench.Result) {
			t.Log(bench.Summary(r))
			events = append(events, int(math.Round(r.Figures[bench.FigureRate]*r.Figures[bench.FigureSeconds])))
		},
	})
	// Creating the topic writes a record to each of its 12 partitions.
	if want := []int{20, 32, 5 * 32, 5 * 32}; err != nil || !slices.Equal(events, want) {
		t.Errorf("the parts counted %v events, want %v: %v", events, want, err)
	}
}

// Tiny versions of the shop's workloads complete their orders and yield their figures.
func TestBenchShop(t *testing.T) {
	for id, want := range map[string][]string{
		"B19":  {bench.FigureOrderRate, bench.FigureRebuildRate},
		"B19l": {bench.FigureOrderRate, bench.FigureSyncsEach},
		"B20":  {bench.FigureSpeedup, bench.FigureCalls, bench.FigureTakeover},
		"B20s": {bench.FigureSeconds},
		"B20h": {bench.FigureFirstRatio, bench.FigureStateRatio},
		"B21":  {bench.FigureAccepted, bench.FigureBacklog},
		"B33":  {bench.FigureOrderRate, bench.FigureP50},
	} {
		t.Run(id, func(t *testing.T) {
			if testing.Short() && strings.HasPrefix(id, "B20") {
				t.Skip("takeovers take seconds")
			}
			workloads, err := bench.WorkloadsNamed([]string{id})
			if err != nil {
				t.Fatal(err)
			}
			w := &workloads[0]
			w.Nodes, w.Records, w.Warm, w.Outstanding = 1, 200, 10, 8
			w.Rate, w.Delay, w.Limit = min(w.Rate, 10), time.Millisecond, time.Second
			folder, figures := t.TempDir(), bench.Figures{}
			err = bench.Run(t.Context(), bench.Settings{
				Workloads: workloads, Pairs: 1, Quick: true, Out: folder, Data: filepath.Join(folder, "data"), Port: testport.Reserve(t, 24),
				Peers: []*bench.Peer{{Name: "stela", System: &bench.Stela{Path: binary(), Build: "test", Extra: []string{"--disk-hang", "1m"}}}},
				Finished: func(r bench.Result) {
					maps.Copy(figures, r.Figures)
					if r.Failed != "" || r.Figures[bench.FigureErrors] > 0 {
						t.Error(bench.Summary(r))
					}
				},
			})
			if err != nil {
				t.Fatal(err)
			}
			for _, name := range want {
				if figures[name] <= 0 {
					t.Errorf("no %s in %v", name, figures)
				}
			}
		})
	}
}

func TestBenchProfile(t *testing.T) {
	folder := t.TempDir()
	mustStela(t, "", "bench", "run", "B4", "--quick", "--profile", "--out", folder, "--port", strconv.Itoa(testport.Reserve(t, 9)))
	for _, process := range []string{"client", "node-1", "node-2", "node-3"} {
		for _, kind := range []string{".cpu", ".block"} {
			if profile, err := os.ReadFile(filepath.Join(folder, "profiles", process+kind)); len(profile) == 0 {
				t.Errorf("%s%s is empty: %v", process, kind, err)
			}
		}
	}
}

func TestBenchRefusals(t *testing.T) {
	for _, test := range [][]string{
		{"bench", "run"},
		{"bench", "run", "B1", "--peers", "kafak"},
		{"bench", "run", "B1", "--pairs", "0"},
		{"bench", "run", "B1", "--quick", "--pairs", "0"},
		{"bench", "run", "B1", "--peers", "kafka", "--profile"},
		{"bench", "run", "B1", "--peers", "", "--profile"},
		{"bench", "run", "bulk", "--time-limit", "1m"},
		{"bench", "run", "readme", "bulk"},
		{"bench", "run", "readme", "--peers", "nats"},
		{"bench", "run", "readme", "--time-limit", "-1s"},
		{"bench", "run", "B9", "--profile"},
	} {
		if _, problems, status := stela(t, "", test...); status != 2 {
			t.Errorf("%v: status %d, %s", test, status, problems)
		}
	}
	if _, problems, status := stela(t, "", "bench", "run", "B77"); status != 1 || !strings.Contains(problems, "stela bench list") {
		t.Errorf("unknown workload: status %d, %s", status, problems)
	}
	if _, problems, status := stela(t, "", "bench", "report", "--out", t.TempDir()); status != 1 || !strings.Contains(problems, "stela bench run") {
		t.Errorf("no results: status %d, %s", status, problems)
	}
	if out := mustStela(t, "", "bench", "list"); !strings.Contains(out, "B13") || !strings.Contains(out, "synced by a majority") {
		t.Errorf("list: %s", out)
	}
}

// Each way to read a tiny mixed history gets exactly its records.
func TestBenchMixedReads(t *testing.T) {
	workloads, err := bench.WorkloadsNamed([]string{"mixed-reads"})
	if err != nil {
		t.Fatal(err)
	}
	w := &workloads[0]
	w.Nodes, w.Limit, w.DataBytes = 1, 100*time.Millisecond, 10*48*1024
	folder := t.TempDir()
	var records []int
	err = bench.Run(t.Context(), bench.Settings{
		Workloads: workloads, Pairs: 1, Out: folder, Data: filepath.Join(folder, "data"), Port: testport.Reserve(t, 3),
		Peers: []*bench.Peer{{Name: "stela", System: &bench.Stela{Path: binary(), Build: "test", Extra: []string{"--disk-hang", "1m"}}}},
		Finished: func(r bench.Result) {
			if t.Log(bench.Summary(r)); r.Part != "writes" {
				records = append(records, int(math.Round(r.Figures[bench.FigureRate]*r.Figures[bench.FigureSeconds])))
			}
		},
	})
	// Creating a topic writes a record to each of its 12 partitions.
	if want := []int{52, 52, 52, 41, 492, 4 * 492}; err != nil || !slices.Equal(records, want) {
		t.Errorf("the parts counted %v records, want %v: %v", records, want, err)
	}
}

// A tiny version of the workload with regions measures each of its parts.
func TestBenchDistance(t *testing.T) {
	workloads, err := bench.WorkloadsNamed([]string{"distance"})
	if err != nil {
		t.Fatal(err)
	}
	w := &workloads[0]
	w.Records, w.Warm, w.Clients, w.Rate, w.Delay = 400, 20, 2, 200, 10*time.Millisecond
	folder, p50 := t.TempDir(), map[string]float64{}
	err = bench.Run(t.Context(), bench.Settings{
		Workloads: workloads, Pairs: 1, Quick: true, Out: folder, Data: filepath.Join(folder, "data"), Port: testport.Reserve(t, 9),
		Peers: []*bench.Peer{{Name: "stela", System: &bench.Stela{Path: binary(), Build: "test", Extra: []string{"--disk-hang", "1m"}}}},
		Finished: func(r bench.Result) {
			if p50[r.Part] = r.Figures[bench.FigureP50]; p50[r.Part] <= 0 || r.Figures[bench.FigureErrors] > 0 {
				t.Error(bench.Summary(r))
			}
		},
	})
	// However fast the machine is, no write in three regions can beat the round trip.
	if err != nil || len(p50) != 3 || p50["three regions"] < float64(w.Delay.Milliseconds()) {
		t.Errorf("the medians in milliseconds are %v: %v", p50, err)
	}
}
