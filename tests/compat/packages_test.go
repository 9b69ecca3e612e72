package compat

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// implementationNote ends the comment of every importable package that is not one of userPackages.
const implementationNote = "This package is part of Stela's implementation, and its API may change in any release."

// userPackages returns the packages with a stable API, as the manual lists them.
func userPackages(t *testing.T) (paths []string) {
	t.Helper()
	page, err := os.ReadFile("../../docs/reference/api.md")
	must(t, "the page of the API", err)
	_, table, _ := strings.Cut(string(page), "\n## Go packages\n")
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-z/]+)` \\|").FindAllStringSubmatch(table, -1) {
		paths = append(paths, row[1])
	}
	if len(paths) == 0 {
		t.Fatal("the page of the API lists no packages")
	}
	return paths
}

// importablePackages returns the paths of the packages in a source tree that another module can import.
// It leaves out those below tests, which are not part of the API.
func importablePackages(t *testing.T, tree string) (paths []string) {
	t.Helper()
	list := exec.Command("go", "list", "-find", "-f", `{{if ne .Name "main"}}{{.ImportPath}}{{end}}`, "./...")
	list.Dir, list.Stderr = tree, os.Stderr
	out, err := list.Output()
	must(t, "go list", err)
	for path := range strings.FieldsSeq(string(out)) {
		if path = strings.TrimPrefix(path, module); !isInternal(path) && !strings.HasPrefix(path, "tests/") {
			paths = append(paths, path)
		}
	}
	return paths
}

func isInternal(path string) bool { return slices.Contains(strings.Split(path, "/"), "internal") }

// Users choose packages by their documentation, where they would not see the manual's list.
func TestPackagesSayWhetherTheyAreStable(t *testing.T) {
	stable := userPackages(t)
	for _, path := range importablePackages(t, "../..") {
		files, err := filepath.Glob(filepath.Join("../..", path, "*.go"))
		must(t, path, err)
		noted := slices.ContainsFunc(files, func(file string) bool {
			source, err := os.ReadFile(file)
			must(t, file, err)
			return strings.Contains(string(source), "// "+implementationNote+"\npackage ")
		})
		switch declared := slices.Contains(stable, path); {
		case declared && noted:
			t.Errorf("%s has a stable API, but its comment says that it is implementation", path)
		case !declared && !noted:
			t.Errorf("%s: make it internal, list it in docs/reference/api.md, or end its comment with: %s", path, implementationNote)
		}
	}
}
