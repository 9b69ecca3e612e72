package bench

import (
	"encoding/xml"
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

var update = flag.Bool("update", false, "write the golden files")

// someResults returns results with all cases: several turns, parts, a missing peer and a failed run.
func someResults() ([]Environment, []Result) {
	start := time.Date(2026, 11, 24, 3, 0, 0, 0, time.UTC)
	environment := Environment{
		StartedAt: start, Command: "stela bench run B1 B10 --peers all", Commit: "abc", Version: "v0.3.0", Go: "go1.26.8", Pairs: 2,
		Cores: 2, CPU: "Xeon", Memory: 24e9, Disk: "vda, 100 GB", Kernel: "Linux 6.18",
		Peers: []PeerInfo{
			{Name: "stela", Version: "v0.3.0 abc", Durability: "synced by a majority"},
			{Name: "kafka", Version: "4.3.1", Durability: "page cache"},
			{Name: "nats", Durability: "page cache", Missing: "no nats-server; 'make bench-peers' installs it"},
		},
	}
	bulk, fault := Workloads()[0], Config{ID: "B10", Title: "faults"}
	produce := func(peer string, pair int, speed, p99 float64) Result {
		return Result{
			Workload: "B1", Peer: peer, Pair: pair, StartedAt: start, Config: bulk,
			Figures: Figures{
				FigureThroughput: speed, FigureRate: 1000 * speed, FigureMachineCPU: 700 / speed, FigureP50: p99 / 3, FigureP99: p99,
				FigurePeakMemory: 100, FigureGarbage: 0.02,
			},
			Latency:  []Quantile{{0.5, p99 / 3}, {0.99, p99}, {0.999, 2 * p99}, {1, 3 * p99}},
			Timeline: []Moment{{0, 0, 50}, {1, int64(speed * 1e6), 80}, {2, int64(2 * speed * 1e6), 100}},
		}
	}
	gap := func(pair int, seconds float64) Result {
		return Result{Workload: "B10", Part: partKill, Peer: "stela", Pair: pair, StartedAt: start, Config: fault, Figures: Figures{FigureGap: seconds}}
	}
	return []Environment{environment}, []Result{
		produce("stela", 1, 400, 60), produce("kafka", 1, 200, 180),
		{Workload: "B1", Peer: "nats", Pair: 1, StartedAt: start, Config: bulk, Failed: environment.Peers[2].Missing},
		produce("stela", 2, 500, 50),
		{Workload: "B1", Peer: "kafka", Pair: 2, StartedAt: start, Config: bulk, Failed: "node 1\nended | by itself"},
		gap(1, 0.2), gap(1, 1.9), gap(2, 0.3),
	}
}

func TestPage(t *testing.T) {
	environments, results := someResults()
	got := string(renderPage(environments, rowsOf(results), map[string]string{"B1": "plots/bulk.svg"}))
	golden := filepath.Join("testdata", "page.golden")
	if *update {
		if err := os.WriteFile(golden, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("the page (-want +got; -update writes it):\n%s", diff)
	}
}

func TestSummaryShowsLosses(t *testing.T) {
	environments, _ := someResults()
	rows := rowsOf([]Result{
		{Workload: "B4", Peer: peerStela, Figures: Figures{FigureP99: 4}},
		{Workload: "B4", Peer: peerKafka, Figures: Figures{FigureP99: 2}},
		{Workload: "B4", Peer: peerKafkaSync, Figures: Figures{FigureP99: 12}},
	})
	if page := string(renderPage(environments, rows, nil)); !strings.Contains(page, "p99, ms | 4 ¹ | **2** ¹ | 12 ¹ |") {
		t.Errorf("the page is %s", page)
	}
	svg, err := plotHeadlines(rows)
	if text := string(svg); err != nil || !strings.Contains(text, ">0.5x Kafka<") || !strings.Contains(text, ">3x Kafka, sync<") {
		t.Errorf("the chart is %s: %v", text, err)
	}
}

func TestPageNamesTheSourceOfEachWorkload(t *testing.T) {
	environments, results := someResults()
	later := Environment{StartedAt: environments[0].StartedAt.Add(time.Hour), Command: "stela bench run steady", Commit: "def"}
	results = append(results, Result{Workload: "B5", Peer: peerBaseline, Version: "old", StartedAt: later.StartedAt, Config: Config{ID: "B5", Title: "paced"}})
	page := string(renderPage(append(environments, later), rowsOf(results), nil))
	for _, want := range []string{
		"faults\n\nMeasured by `stela bench run B1 B10 --peers all` at commit abc.\n",
		"paced\n\nMeasured by `stela bench run steady` at commit def. The baseline is old.\n",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("no %q in %s", want, page)
		}
	}
}

func TestQuickIsSaidLoudly(t *testing.T) {
	environments, results := someResults()
	environments[0].Quick = true
	if page := string(renderPage(environments, rowsOf(results), nil)); !strings.Contains(page, "**QUICK RUN") {
		t.Error("the page of a quick run does not say so")
	}
}

// Report reads the results that Run writes, and uses the latest benchmark of each workload.
func TestReport(t *testing.T) {
	dir := t.TempDir()
	environments, results := someResults()
	file, err := os.Create(filepath.Join(dir, ResultsFile))
	if err != nil {
		t.Fatal(err)
	}
	b := &bench{results: file}
	older := environments[0]
	older.Commit = "old"
	outdated := results[0]
	outdated.Figures = Figures{FigureThroughput: 1}
	lines := []line{{Environment: &older}, {Result: &outdated}, {Environment: &environments[0]}}
	for i := range results {
		lines = append(lines, line{Result: &results[i]})
	}
	for _, l := range lines {
		if err := b.write(l); err != nil {
			t.Fatal(err)
		}
	}
	file.Close()
	in, retained, err := ReadResults(dir)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(results, retained, cmpopts.IgnoreUnexported(Config{})); diff != "" {
		t.Errorf("results (-want +got):\n%s", diff)
	}
	if len(in) != 1 || in[0].Commit != "abc" {
		t.Errorf("environments %v, wanted the one that counts", in)
	}
	written, err := Report(dir, filepath.Join(dir, "RESULTS.md"))
	if err != nil {
		t.Fatal(err)
	}
	if len(written) != 4 {
		t.Errorf("written: %v, want two plots, a table and the page", written)
	}
	plot, err := os.ReadFile(filepath.Join(dir, plotsFolder, "bulk.svg"))
	if err != nil {
		t.Fatal(err)
	}
	decoder := xml.NewDecoder(strings.NewReader(string(plot)))
	for {
		if _, err := decoder.Token(); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatalf("the plot is no XML: %v", err)
		}
	}
	if strings.Contains(string(plot), "NaN") || strings.Contains(string(plot), "Inf") {
		t.Error("the plot has places that are none")
	}
}

// An axis needs a range even if all values are equal.
func TestPlotOfEqualValues(t *testing.T) {
	config := Workloads()[0]
	svg, err := plotWorkload(config, rowsOf([]Result{{
		Workload: config.ID, Peer: peerStela, Config: config,
		Latency:  []Quantile{{0.5, 1}, {0.99, 1}},
		Timeline: []Moment{{0, 0, 50}, {1, 0, 50}, {2, 0, 50}},
	}}))
	if err != nil {
		t.Fatal(err)
	}
	if text := string(svg); !strings.Contains(text, ">stela<") || strings.Contains(text, "NaN") || strings.Contains(text, "Inf") {
		t.Errorf("the plot is %s", text)
	}
}

func TestReportOfNothing(t *testing.T) {
	dir := t.TempDir()
	if _, err := Report(dir, filepath.Join(dir, "x.md")); err == nil {
		t.Error("a report without results")
	}
	if err := os.WriteFile(filepath.Join(dir, ResultsFile), []byte("{\"result\":{}}\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := Report(dir, filepath.Join(dir, "x.md")); err == nil {
		t.Error("a result without an environment")
	}
}

func TestNumber(t *testing.T) {
	for x, want := range map[float64]string{
		0: "0", 0.0123456: "0.0123", 1.5: "1.5", 99.96: "100", 1234.4: "1234", 12345: "12.3 k", 1234567: "1235 k", -5: "-5",
	} {
		if got := number(x); got != want {
			t.Errorf("%v is %q, want %q", x, got, want)
		}
	}
}

func TestWorkloadsNamed(t *testing.T) {
	got, err := WorkloadsNamed([]string{"b3", "B1", "b1", "B7", "bulk", "appends", "B15"})
	if err != nil {
		t.Fatal(err)
	}
	var ids []string
	for _, config := range got {
		ids = append(ids, config.ID)
	}
	if diff := cmp.Diff([]string{"B1", "B3", "B13", "B15", "B7", "B7w"}, ids); diff != "" {
		t.Error(diff)
	}
	if all, err := WorkloadsNamed([]string{"all"}); err != nil || len(all) != len(Workloads()) {
		t.Errorf("all are %d: %v", len(all), err)
	}
	if _, err := WorkloadsNamed([]string{"B99"}); err == nil {
		t.Error("B99 is known")
	}
}
