package tidy

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const root = "../.."

// A source is one parsed Go file.
type source struct {
	path string // from the root, with slashes
	pkg  string // its directory, from the root
	test bool
	file *ast.File
	set  *token.FileSet
	text []byte
}

// at returns the file and line of a position.
func (s *source) at(pos token.Pos) string {
	return fmt.Sprintf("%s:%d", s.path, s.set.Position(pos).Line)
}

// rules reports broken rules, except those in exceptions.
type rules struct {
	t    *testing.T
	used map[string]bool // keys of exceptions that are still needed
}

func (r *rules) broken(key, format string, args ...any) {
	r.t.Helper()
	if _, ok := exceptions[key]; ok {
		r.used[key] = true
		return
	}
	r.t.Errorf("%s: %s", key, fmt.Sprintf(format, args...))
}

func TestSources(t *testing.T) {
	r := &rules{t: t, used: map[string]bool{}}
	sources := parseAll(t)
	virtual := map[string]bool{"tests/simtest": true}
	for _, s := range sources {
		if s.test && imports(s, modulePath(t)+"/internal/testkit/bubble") {
			virtual[s.pkg] = true
		}
	}
	for _, s := range sources {
		checkWords(r, s)
		if ast.IsGenerated(s.file) {
			continue
		}
		checkImports(r, s)
		checkCode(r, s, virtual[s.pkg])
		if !s.test {
			checkFields(r, s)
		}
	}
	checkPackages(r, sources)
	for key, reason := range exceptions {
		if !r.used[key] {
			t.Errorf("exception %q (%s) is no longer needed: remove it", key, reason)
		}
	}
	for key := range layers {
		if !slices.ContainsFunc(sources, func(s *source) bool { return within(s.pkg, key) }) {
			t.Errorf("layers: no package %s", key)
		}
	}
}

func parseAll(t *testing.T) []*source {
	var sources []*source
	walk(t, func(path string) {
		if !strings.HasSuffix(path, ".go") {
			return
		}
		text, err := os.ReadFile(filepath.Join(root, path))
		if err != nil {
			t.Fatal(err)
		}
		set := token.NewFileSet()
		file, err := parser.ParseFile(set, path, text, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		sources = append(sources, &source{
			path: path,
			pkg:  filepath.ToSlash(filepath.Dir(path)),
			test: strings.HasSuffix(path, "_test.go"),
			file: file, set: set, text: text,
		})
	})
	return sources
}

// walk visits every file of the repository, by its path from the root, except test data and the
// directories in .gitignore. It reads that file itself, because the tests must run without git.
func walk(t *testing.T, visit func(path string)) {
	gitignore, err := os.ReadFile(filepath.Join(root, ".gitignore"))
	if err != nil {
		t.Fatal(err)
	}
	ignored := strings.Split(string(gitignore), "\n")
	err = fs.WalkDir(os.DirFS(root), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if !d.IsDir() {
			visit(path)
			return nil
		}
		name := d.Name()
		hidden := path != "." && strings.HasPrefix(name, ".") && name != ".ci"
		if hidden || name == "testdata" || slices.Contains(ignored, name+"/") || slices.Contains(ignored, "/"+path+"/") {
			return fs.SkipDir
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func checkImports(r *rules, s *source) {
	key := longest(layers, s.pkg)
	if key == "" {
		r.broken(s.pkg+" layer", "the package has no layer; give it one in the table")
		return
	}
	if s.test {
		return // Tests may import higher layers, to use a package as its users do.
	}
	module := modulePath(r.t)
	for _, spec := range s.file.Imports {
		path := strings.Trim(spec.Path.Value, `"`)
		if inside, ok := strings.CutPrefix(path, module+"/"); ok {
			if inside != s.pkg && !mayImport(s.pkg, key, inside) {
				r.broken(s.pkg+" imports "+inside, "%s: the layers forbid it", s.at(spec.Pos()))
			}
			continue
		}
		home := longest(homes, path)
		switch {
		case path == "log/slog", home == "" && !strings.Contains(path, "."):
			// the standard library
		case home == "":
			r.broken(s.pkg+" imports "+path, "%s: it has no home in the table", s.at(spec.Pos()))
		case !slices.ContainsFunc(homes[home], func(h string) bool { return within(s.pkg, h) }):
			r.broken(s.pkg+" imports "+path, "%s: its home is %v", s.at(spec.Pos()), homes[home])
		}
	}
}

// mayImport reports whether pkg, whose row in layers is key, may import the package inside.
// A package may always import packages below its own directory that have no row of their own, and those
// below internal. Since every layer imports those, no row can let them import more than log/record.
func mayImport(pkg, key, inside string) bool {
	if within(pkg, "internal") && !within(inside, "internal") && inside != "log/record" {
		return false
	}
	if slices.ContainsFunc(testOnly, func(only string) bool { return within(inside, only) }) {
		return slices.ContainsFunc(testOnly, func(only string) bool { return within(pkg, only) })
	}
	if strings.HasPrefix(inside, "internal/") || within(pkg, "server") && inside == "server/internal/patience" {
		return true
	}
	for _, allowed := range layers[key] {
		if inside == allowed || within(inside, allowed) && longest(layers, inside) == allowed {
			return true
		}
	}
	return within(inside, key) && longest(layers, inside) == key
}

// checkPackages checks rules about whole packages: they have a package comment and
// a descriptive name, and do not change their package-level variables.
func checkPackages(r *rules, sources []*source) {
	packages := map[string][]*source{}
	for _, s := range sources {
		packages[s.pkg] = append(packages[s.pkg], s)
	}
	for pkg, files := range packages {
		documented, product := false, false
		for _, s := range files {
			if slices.Contains(emptyNames, s.file.Name.Name) {
				r.broken(pkg+" name", "%q says nothing", s.file.Name.Name)
			}
			if s.test {
				continue
			}
			product = true
			doc := s.file.Doc.Text()
			documented = documented || strings.HasPrefix(doc, "Package "+s.file.Name.Name+" ") || s.file.Name.Name == "main" && strings.HasPrefix(doc, "Command ")
		}
		if product && !documented {
			r.broken(pkg+" doc", "no package comment that says what it is")
		}
		checkVariables(r, pkg, files)
	}
}

// longest returns the longest key that covers path, or "".
func longest[V any](table map[string]V, path string) (key string) {
	for k := range table {
		if within(path, k) && len(k) > len(key) {
			key = k
		}
	}
	return key
}

func within(path, folder string) bool {
	return path == folder || strings.HasPrefix(path, folder+"/")
}

func modulePath(t *testing.T) string {
	text, err := os.ReadFile(filepath.Join(root, "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	line, _, _ := strings.Cut(string(text), "\n")
	return strings.TrimSpace(strings.TrimPrefix(line, "module"))
}
