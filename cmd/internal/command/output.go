package command

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/stela-db/stela/internal/commandline"
)

// A Table is the output of -o table: a header and rows.
type Table struct {
	Header []string
	Rows   [][]string
}

// Add adds a row.
func (t *Table) Add(cells ...any) {
	row := make([]string, len(cells))
	for i, cell := range cells {
		row[i] = fmt.Sprint(cell)
	}
	t.Rows = append(t.Rows, row)
}

// Write writes the table with aligned columns. Each cell is escaped, so that it stays in its place.
func (t *Table) Write(w io.Writer) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if len(t.Header) > 0 {
		fmt.Fprintln(tw, strings.Join(t.Header, "\t"))
	}
	for _, row := range t.Rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = Escape(cell)
		}
		fmt.Fprintln(tw, strings.TrimRight(strings.Join(cells, "\t"), "\t"))
	}
	return tw.Flush()
}

// CheckFormat rejects formats that Print does not support.
func CheckFormat(format string) error {
	switch format {
	case "table", "json", "yaml":
		return nil
	}
	return Usagef("--output is %q; use table, json or yaml", strings.TrimSpace(format))
}

// Print writes value as JSON or YAML, or the tables for people.
func Print(w io.Writer, format string, value any, tables ...*Table) error {
	switch format {
	case "json":
		encoder := json.NewEncoder(commandline.JSONWriter(w))
		encoder.SetEscapeHTML(false)
		encoder.SetIndent("", "  ")
		return encoder.Encode(value)
	case "yaml":
		return printYAML(w, value)
	}
	for i, t := range tables {
		if i > 0 {
			fmt.Fprintln(w)
		}
		if err := t.Write(w); err != nil {
			return err
		}
	}
	return nil
}

// PrintOne writes one value of a sequence: a line of JSON, a YAML document, or the output of text for people.
func PrintOne(w io.Writer, format string, value any, text func() error) error {
	switch format {
	case "json":
		encoder := json.NewEncoder(commandline.JSONWriter(w))
		encoder.SetEscapeHTML(false)
		return encoder.Encode(value)
	case "yaml":
		if _, err := io.WriteString(w, "---\n"); err != nil {
			return err
		}
		return printYAML(w, value)
	}
	return text()
}
