package simtest

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// mutantVariable names the bug that is active in a build with switches.
const mutantVariable = "STELA_SIM_MUTANT"

// source returns the path of the mutant's file, and its text without and with the bug.
func (m *mutant) source(t *testing.T) (path, text, mutated string) {
	t.Helper()
	path, err := filepath.Abs(filepath.Join("..", "..", filepath.FromSlash(m.file)))
	if err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	text = string(content)
	if n := strings.Count(text, m.from); n != 1 {
		t.Fatalf("mutant %q: %s contains this %d times instead of once: %s", m.name, m.file, n, m.from)
	}
	return path, text, strings.Replace(text, m.from, m.to, 1)
}

// A mutantSwitch is a statement at the start of a function. While its mutant is active, it runs a copy of the
// function's body that has the bug. This lets mutants share a build, which takes longer than most seeds.
type mutantSwitch struct {
	packageName string
	at          int
	statement   string
}

// asSwitch returns false if the mutant is not within the body of a function.
func (m *mutant) asSwitch(t *testing.T) (mutantSwitch, bool) {
	t.Helper()
	path, text, mutated := m.source(t)
	file, err := parser.ParseFile(token.NewFileSet(), path, text, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	span := func(n ast.Node) (from, to int) { return int(n.Pos() - file.FileStart), int(n.End() - file.FileStart) }
	for _, declaration := range file.Decls {
		function, ok := declaration.(*ast.FuncDecl)
		if !ok {
			continue
		}
		from, to := span(function.Body)
		body, sameStart := strings.CutPrefix(mutated, text[:from])
		body, sameEnd := strings.CutSuffix(body, text[to:])
		if !sameStart || !sameEnd {
			continue
		}
		call := "func() " + body + "(); return"
		if function.Type.Results != nil {
			start, end := span(function.Type.Results)
			call = "return func() " + text[start:end] + body + "()"
		}
		return mutantSwitch{file.Name.Name, from + 1, fmt.Sprintf("if activeMutant == %q { %s };", m.name, call)}, true
	}
	return mutantSwitch{}, false
}

// withSwitches returns the sources that have the switches of mutants, by their paths.
func withSwitches(t *testing.T, chosen []mutant) map[string]string {
	t.Helper()
	sources, switches := map[string]string{}, map[string][]mutantSwitch{}
	for _, m := range chosen {
		if s, ok := m.asSwitch(t); ok {
			path, text, _ := m.source(t)
			sources[path], switches[path] = text, append(switches[path], s)
			sources[filepath.Join(filepath.Dir(path), "active_mutant.go")] = fmt.Sprintf(
				`package %s; import "os"; var activeMutant = os.Getenv(%q)`, s.packageName, mutantVariable)
		}
	}
	for path, list := range switches {
		slices.SortFunc(list, func(a, b mutantSwitch) int { return b.at - a.at })
		for _, s := range list {
			sources[path] = sources[path][:s.at] + s.statement + sources[path][s.at:]
		}
	}
	return sources
}

// buildTests compiles the tests of a package into a directory, with some sources replaced, and returns the binary.
func buildTests(t *testing.T, directory, pkg string, sources map[string]string) string {
	t.Helper()
	write := func(name string, content []byte) string {
		path := filepath.Join(directory, name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	replace := map[string]string{}
	for path, text := range sources {
		replace[path] = write(fmt.Sprint(len(replace), ".go"), []byte(text))
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	binary := filepath.Join(directory, "mutant.test")
	build := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-tags", "grpcnotrace,minimal,synctests", "-overlay", write("overlay.json", overlay), "-o", binary, pkg)
	build.Dir = filepath.Join("..", "..")
	if output, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build %s with mutants: %v\n%s", pkg, err, output)
	}
	return binary
}

// TestMutantsFit checks that each mutant still matches the source code.
func TestMutantsFit(t *testing.T) {
	for path, text := range withSwitches(t, slices.Concat(mutants, tierMutants, linkMutants, takeOverMutants, schemaMutants)) {
		if _, err := parser.ParseFile(token.NewFileSet(), path, text, parser.SkipObjectResolution); err != nil {
			t.Error(err)
		}
	}
}
