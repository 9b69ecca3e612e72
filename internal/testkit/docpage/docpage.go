// Package docpage keeps the generated parts of the manual equal to the code. A test fails if a part is
// outdated, and with the flag -update it writes the part instead.
package docpage

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write the generated parts of the manual instead of comparing them")

// A Page is a Markdown file with generated parts, each between <!-- generated: NAME --> and <!-- end -->.
type Page struct {
	t         *testing.T
	path      string
	old, text string
}

// Open reads a page by its path from the root of the module.
func Open(t *testing.T, name string) *Page {
	t.Helper()
	root, err := os.Getwd()
	for ; err == nil && root != filepath.Dir(root); root = filepath.Dir(root) {
		if _, err := os.Stat(filepath.Join(root, "go.mod")); err == nil {
			break
		}
	}
	path := filepath.Join(root, name)
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return &Page{t: t, path: path, old: string(text), text: string(text)}
}

// Part sets what a generated part must contain.
func (p *Page) Part(name, content string) {
	p.t.Helper()
	begin, end := "<!-- generated: "+name+" -->\n", "<!-- end -->"
	before, rest, found := strings.Cut(p.text, begin)
	_, after, closed := strings.Cut(rest, end)
	if !found || !closed {
		p.t.Fatalf("%s has no part %q", p.path, name)
	}
	p.text = before + begin + "\n" + content + "\n" + end + after
}

// Check compares the file with its parts, or with -update writes it.
func (p *Page) Check() {
	p.t.Helper()
	switch {
	case p.text == p.old:
	case *update:
		if err := os.WriteFile(p.path, []byte(p.text), 0o644); err != nil {
			p.t.Fatal(err)
		}
	default:
		p.t.Errorf("%s is outdated: run 'make docs'", p.path)
	}
}

// Head writes the header of a Markdown table.
func Head(b *strings.Builder, cells ...string) {
	Row(b, cells...)
	b.WriteString(strings.Repeat("|---", len(cells)) + "|\n")
}

// Row writes one row of a Markdown table.
func Row(b *strings.Builder, cells ...string) {
	for _, cell := range cells {
		b.WriteString("| " + strings.ReplaceAll(cell, "|", `\|`) + " ")
	}
	b.WriteString("|\n")
}

// Code returns a code span, or nothing for an empty text.
func Code(text string) string {
	if text == "" {
		return ""
	}
	return "`" + text + "`"
}
