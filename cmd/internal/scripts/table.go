package scripts

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/stela-db/stela/cmd/internal/command"
)

// A table is printed with the columns of Kafka's scripts, which others split at spaces or cut at a position.
type table struct {
	header []string
	widths []int // the least of each column; the last one needs none
	rows   [][]string
}

// escapeCells keeps each cell within its row and column.
func (t *table) escapeCells() {
	for _, row := range t.rows {
		for i, text := range row {
			row[i] = command.Escape(text)
		}
	}
}

func (t *table) write(w io.Writer) {
	t.escapeCells()
	widths := make([]int, max(len(t.widths), len(t.header)))
	copy(widths, t.widths)
	for _, row := range t.rows {
		for i := range min(len(row), len(t.widths)) {
			widths[i] = max(widths[i], len(row[i]))
		}
	}
	print := func(row []string) {
		for i, text := range row {
			if i < len(row)-1 {
				text += strings.Repeat(" ", max(widths[i]-len(text), 0)+1)
			}
			fmt.Fprint(w, text)
		}
		fmt.Fprintln(w)
	}
	if len(t.header) > 0 {
		print(t.header)
	}
	for _, row := range t.rows {
		print(row)
	}
}

// writeTabbed prints the table with a tab after each column, as newer scripts do.
func (t *table) writeTabbed(w io.Writer) {
	t.escapeCells()
	rows := append([][]string{t.header}, t.rows...)
	widths := make([]int, len(t.header))
	for _, row := range rows {
		for i, text := range row {
			widths[i] = max(widths[i], len(text))
		}
	}
	for _, row := range rows {
		for i, text := range row {
			fmt.Fprintf(w, "%-*s\t", widths[i], text)
		}
		fmt.Fprintln(w)
	}
}

func (t *table) removeColumn(n int) {
	t.header, t.widths = slices.Delete(t.header, n, n+1), slices.Delete(t.widths, n, n+1)
	for i := range t.rows {
		t.rows[i] = slices.Delete(t.rows[i], n, n+1)
	}
}
