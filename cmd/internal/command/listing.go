package command

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/stela-db/stela/internal/commandline"
)

// A Listing prints a list page by page, so that a long one takes no more memory than a short one. The pages add up to
// the document that Print would write. If a command fails before End, its JSON stays incomplete, so no program
// mistakes it for the whole list.
type Listing[T any] struct {
	Out    io.Writer
	Format string
	Header []string // of the table
	// Name is the member of the document that holds the list. Without it, the document is the list.
	Name string
	// Before has the members that precede the list, if there are any.
	Before map[string]any

	count   int // of the items that are printed
	columns Columns
}

// Count returns how many items are printed.
func (l *Listing[T]) Count() int { return l.count }

// Add prints a page of items, or their rows of the table.
func (l *Listing[T]) Add(items []T, rows *Table) error {
	if len(items) == 0 {
		return nil
	}
	isFirst := l.count == 0
	l.count += len(items)
	switch l.Format {
	case "json":
		return l.addJSON(items, isFirst)
	case "yaml":
		return l.addYAML(items, isFirst)
	}
	return l.columns.Write(l.Out, &Table{Header: l.Header, Rows: rows.Rows})
}

// End completes the document with the members that follow the list.
func (l *Listing[T]) End(after map[string]any) error {
	var err error
	switch l.Format {
	case "json":
		return l.endJSON(after)
	case "yaml":
		if l.count == 0 {
			err = l.addYAML([]T{}, true)
		}
		if err == nil && len(after) > 0 {
			err = printYAML(l.Out, after)
		}
		return err
	}
	return l.columns.Write(l.Out, &Table{Header: l.Header})
}

func (l *Listing[T]) addJSON(items []T, isFirst bool) (err error) {
	lead := ","
	if isFirst {
		if lead, err = l.openJSON(); err != nil {
			return err
		}
	}
	text, err := insideJSON(items, l.indent())
	if err == nil {
		_, err = io.WriteString(commandline.JSONWriter(l.Out), lead+text)
	}
	return err
}

// openJSON returns the document up to the bracket that opens the list.
func (l *Listing[T]) openJSON() (string, error) {
	if l.Name == "" {
		return "[", nil
	}
	members, err := insideJSON(l.Before, "")
	if members != "" {
		members += ","
	}
	return fmt.Sprintf("{%s\n  %q: [", members, l.Name), err
}

func (l *Listing[T]) endJSON(after map[string]any) (err error) {
	text := "\n" + l.indent()
	if l.count == 0 {
		if text, err = l.openJSON(); err != nil {
			return err
		}
	}
	if text += "]"; l.Name != "" {
		members, err := insideJSON(after, "")
		if err != nil {
			return err
		}
		if members != "" {
			text += "," + members
		}
		text += "\n}"
	}
	_, err = io.WriteString(commandline.JSONWriter(l.Out), text+"\n")
	return err
}

// indent returns the indentation of the list's closing bracket.
func (l *Listing[T]) indent() string {
	if l.Name == "" {
		return ""
	}
	return "  "
}

// insideJSON returns what is between the brackets of a list or an object, without the last line break.
func insideJSON(value any, indent string) (string, error) {
	var out strings.Builder
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent(indent, "  ")
	if err := encoder.Encode(value); err != nil {
		return "", fmt.Errorf("encode output: %w", err)
	}
	text := strings.TrimSpace(out.String())
	if text == "null" {
		return "", nil
	}
	return strings.TrimRight(text[1:len(text)-1], " \n"), nil
}

func (l *Listing[T]) addYAML(items []T, isFirst bool) error {
	if l.Name == "" {
		return printYAML(l.Out, items)
	}
	if isFirst && len(l.Before) > 0 {
		if err := printYAML(l.Out, l.Before); err != nil {
			return err
		}
	}
	var out bytes.Buffer
	if err := printYAML(&out, map[string]any{l.Name: items}); err != nil {
		return err
	}
	text := out.Bytes()
	if !isFirst {
		_, text, _ = bytes.Cut(text, []byte("\n")) // The first page has printed the name.
	}
	_, err := l.Out.Write(text)
	return err
}

// Columns writes one table in several parts. Later rows are unknown, so a column widens when a cell needs it.
type Columns struct {
	widths []int // nil until the header is written
	out    []byte
}

// Write writes the rows of a part, and before the first ones its header.
func (c *Columns) Write(w io.Writer, part *Table) error {
	rows := part.Rows
	if c.widths == nil {
		c.widths, rows = make([]int, len(part.Header)), append([][]string{part.Header}, rows...)
	}
	for _, row := range rows {
		for i, cell := range row[:len(row)-1] {
			c.widths[i] = max(c.widths[i], utf8.RuneCountInString(Escape(cell)))
		}
	}
	c.out = c.out[:0]
	for _, row := range rows {
		for len(row) > 1 && row[len(row)-1] == "" {
			row = row[:len(row)-1]
		}
		for i, cell := range row[:len(row)-1] {
			cell = Escape(cell)
			c.out = append(append(c.out, cell...), strings.Repeat(" ", c.widths[i]-utf8.RuneCountInString(cell)+2)...)
		}
		c.out = append(append(c.out, Escape(row[len(row)-1])...), '\n')
	}
	_, err := w.Write(c.out)
	return err
}
