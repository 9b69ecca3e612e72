package tidy

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write the README's figures instead of comparing them")

// readmeRows are the rows of the benchmark's summary that the README repeats. Its chart shows all of them.
var readmeRows = []string{
	"bulk writes of 1 KB, MB/s",
	"nodes' CPU time per GB of bulk writes, s",
	"writes without linger, records/s",
	"one record at a time, p50, ms",
	"one record at a time, p99, ms",
	"transactions of 100 records, records/s",
	"small writes across three regions 60 ms apart, p50, ms",
	"pause after the leader is killed, s",
	"reading a small topic beside a busy one, cold, records/s",
}

// TestFigures checks that the README's tables are those that the benchmark's results give.
func TestFigures(t *testing.T) {
	summary := tableAfter(t, "bench/RESULTS.md", "## Summary")
	rows := slices.DeleteFunc(against(summary, "Kafka", "Kafka, sync"), func(row []string) bool {
		return row[0] != "" && !slices.Contains(readmeRows, row[0])
	})
	if len(rows) != 1+len(readmeRows) {
		t.Fatalf("of the rows %q, bench/RESULTS.md has only %q", readmeRows, rows[1:])
	}
	checkFigures(t, "figures", markdown(rows))
	checkFigures(t, "saga", markdown(against(summary, "Restate")))
}

// checkFigures compares the README's generated table of that name with figures, or with -update replaces it.
func checkFigures(t *testing.T, name, figures string) {
	t.Helper()
	begin, end := "<!-- generated: "+name+" -->\n", "<!-- end -->"
	before, rest, _ := strings.Cut(read(t, "README.md"), begin)
	shown, after, found := strings.Cut(rest, end)
	switch {
	case !found:
		t.Fatalf("README.md has no place for the table %q", name)
	case *update:
		if err := os.WriteFile(filepath.Join(root, "README.md"), []byte(before+begin+figures+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	case shown != figures:
		t.Errorf("README.md has other figures than the results: run 'make docs' to get\n%s", figures)
	}
}

// tableAfter returns the cells of the first table below a heading, beginning with its header.
func tableAfter(t *testing.T, page, heading string) (rows [][]string) {
	t.Helper()
	_, section, _ := strings.Cut(read(t, page), "\n"+heading+"\n")
	_, table, _ := strings.Cut(section, "\n|")
	table, _, _ = strings.Cut("|"+table, "\n\n")
	for line := range strings.Lines(table) {
		if cells := strings.Split(line, "|"); len(cells) > 2 && !strings.HasPrefix(line, "|-") {
			for i := range cells {
				cells[i] = strings.TrimSpace(cells[i])
			}
			rows = append(rows, cells[1:len(cells)-1])
		}
	}
	if len(rows) < 2 {
		t.Fatalf("%s has no table below %s", page, heading)
	}
	return rows
}

// against selects the columns of Stela and the peers, and the rows in which the first peer has a figure.
func against(summary [][]string, peers ...string) (rows [][]string) {
	for _, row := range summary {
		cells := slices.Clone(row[:2])
		for _, peer := range peers {
			cells = append(cells, row[slices.Index(summary[0], peer)])
		}
		if cells[2] != "" {
			rows = append(rows, cells)
		}
	}
	return rows
}

func markdown(rows [][]string) string {
	var text strings.Builder
	for i, row := range rows {
		text.WriteString("| " + strings.Join(row, " | ") + " |\n")
		if i == 0 {
			text.WriteString(strings.Repeat("|---", len(row)) + "|\n")
		}
	}
	return text.String()
}
