package httpapi

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/apierr"
)

// Every error of the broker and the metadata has a response.
func TestEverySentinelIsMapped(t *testing.T) {
	for _, sentinel := range apierr.Sentinels() {
		if !slices.ContainsFunc(mappings, func(m errorMapping) bool { return errors.Is(m.cause, sentinel) }) {
			t.Errorf("%q is not in the table", sentinel)
		}
		p := toProblem(fmt.Errorf("append to shard 1: %w", sentinel))
		if p.Status < 400 || p.Type == "" || p.Title == "" || p.Detail == "" {
			t.Errorf("%q: %+v", sentinel, p)
		}
		if p.Status != 500 && !strings.Contains(p.Detail, sentinel.Error()) {
			t.Errorf("%q: detail %q", sentinel, p.Detail)
		}
	}
	seen := map[error]bool{}
	for _, m := range mappings {
		if seen[m.cause] {
			t.Errorf("%q is in the table twice", m.cause)
		}
		seen[m.cause] = true
	}
}

// Every error of the metadata is in the table.
func TestEveryReasonOfMetaIsMapped(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "../../cluster/meta/errors.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	table, err := os.ReadFile("errors.go")
	if err != nil {
		t.Fatal(err)
	}
	count := 0
	ast.Inspect(file, func(n ast.Node) bool {
		value, ok := n.(*ast.ValueSpec)
		if !ok {
			return true
		}
		for _, name := range value.Names {
			if count++; !strings.Contains(string(table), "{meta."+name.Name+", ") {
				t.Errorf("meta.%s is not in the table", name.Name)
			}
		}
		return true
	})
	if count == 0 {
		t.Error("no reasons were found")
	}
}

// The text of an error that is not in the table is not sent to clients.
func TestUnknownErrorIsHidden(t *testing.T) {
	if p := toProblem(errors.New("open /var/lib/secret: no such file")); p.Status != 500 || strings.Contains(p.Error(), "secret") {
		t.Errorf("%+v", p)
	}
}

// sourcesOf returns the source files of this package without tests.
func sourcesOf(t *testing.T) []string {
	t.Helper()
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	var texts []string
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		texts = append(texts, string(text))
	}
	return texts
}
