package bench

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"
)

// plotsFolder is the directory for plots, next to the page.
const plotsFolder = "plots"

// Report writes a Markdown page with the results in directory, and next to it plots and a CSV file
// of all runs. It returns the paths of the files.
func Report(folder, page string) ([]string, error) {
	environments, results, err := ReadResults(folder)
	if err != nil {
		return nil, err
	}
	if len(results) == 0 {
		return nil, fmt.Errorf("%s has no results", filepath.Join(folder, ResultsFile))
	}
	rows := rowsOf(results)
	plots := filepath.Join(filepath.Dir(page), plotsFolder)
	if err := os.MkdirAll(plots, 0o755); err != nil {
		return nil, fmt.Errorf("make a directory for plots: %w", err)
	}
	var written []string
	write := func(path string, text []byte) error {
		if err := os.WriteFile(path, text, 0o644); err != nil {
			return fmt.Errorf("write the report: %w", err)
		}
		written = append(written, path)
		return nil
	}
	plotted := map[string]string{}
	for _, config := range configsOf(rows) {
		drawing, err := plotWorkload(config, rows)
		if err != nil {
			return written, err
		}
		if drawing == nil {
			continue
		}
		name := config.Name + ".svg"
		plotted[config.ID] = plotsFolder + "/" + name
		if err := write(filepath.Join(plots, name), drawing); err != nil {
			return written, err
		}
	}
	summary, err := plotHeadlines(rows)
	if err != nil {
		return written, err
	}
	if summary != nil {
		plotted[summaryPlot] = plotsFolder + "/" + summaryPlot + ".svg"
		if err := write(filepath.Join(plots, summaryPlot+".svg"), summary); err != nil {
			return written, err
		}
	}
	table, err := toCSV(results)
	if err != nil {
		return written, err
	}
	if err := write(filepath.Join(plots, "runs.csv"), table); err != nil {
		return written, err
	}
	return written, write(page, renderPage(environments, rows, plotted))
}

// configsOf returns the workloads in rows, in the order of Workloads.
func configsOf(rows []*row) []Config {
	var all []Config
	for _, config := range Workloads() {
		i := slices.IndexFunc(rows, func(r *row) bool { return r.workload == config.ID })
		if i >= 0 {
			measured := rows[i].config
			measured.Name = config.Name // The results of earlier releases have only the ID.
			all = append(all, measured)
		}
	}
	return all
}

// toCSV returns all runs with all their figures as CSV.
func toCSV(results []Result) ([]byte, error) {
	names := map[string]bool{}
	for _, result := range results {
		for name := range result.Figures {
			names[name] = true
		}
	}
	var figures []string
	for name := range names {
		figures = append(figures, name)
	}
	slices.Sort(figures)
	var text bytes.Buffer
	table := csv.NewWriter(&text)
	records := [][]string{slices.Concat([]string{"workload", "part", "peer", "version", "pair", "quick", "began", "failed", "repeat"}, figures)}
	for _, r := range results {
		record := []string{
			r.Workload, r.Part, r.Peer, r.Version, strconv.Itoa(r.Pair), strconv.FormatBool(r.Quick),
			r.StartedAt.UTC().Format(time.RFC3339), r.Failed, strconv.Itoa(r.Repeat),
		}
		for _, name := range figures {
			cell := ""
			if value, ok := r.Figures[name]; ok {
				cell = strconv.FormatFloat(value, 'g', 6, 64)
			}
			record = append(record, cell)
		}
		records = append(records, record)
	}
	if err := table.WriteAll(records); err != nil {
		return nil, fmt.Errorf("render the table of runs: %w", err)
	}
	return text.Bytes(), nil
}
