package apierr

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"testing"
)

// TestSentinelsAreAll: Sentinels returns every error of apierr.go.
func TestSentinelsAreAll(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "apierr.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	count := 0
	for _, decl := range file.Decls {
		if group, ok := decl.(*ast.GenDecl); ok && group.Tok == token.VAR {
			count += len(group.Specs)
		}
	}
	if got := len(Sentinels()); got != count {
		t.Errorf("%d sentinels of %d errors", got, count)
	}
	for i, err := range Sentinels() {
		if slices.Index(Sentinels(), err) != i {
			t.Errorf("%v is there twice", err)
		}
	}
}
