package tidy

import (
	"go/ast"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	link       = regexp.MustCompile(`\]\(([^)#\s]*)(#[^)\s]*)?\)`)
	makeTarget = regexp.MustCompile("(?m)(?:`|^)make ([a-z-]+)")
	fenced     = regexp.MustCompile("(?ms)^```.*?^```")
	heading    = regexp.MustCompile(`(?m)^#+ (.*)$`)
	sourceFile = regexp.MustCompile("`([a-z_0-9-]+(?:/[a-z_0-9-]+)+\\.go)`")
)

// TestDocs checks the documentation: relative links lead to existing files and headings, named source files exist, the
// make targets exist, docs/README.md links to every page below docs, ARCHITECTURE.md covers every package,
// and the design pages end with their decisions.
func TestDocs(t *testing.T) {
	makefile, index := read(t, "Makefile"), read(t, "docs/README.md")
	walk(t, func(page string) {
		if !strings.HasSuffix(page, ".md") {
			return
		}
		text := read(t, page)
		if name, ok := strings.CutPrefix(page, "docs/"); ok && name != "README.md" && !strings.Contains(index, "]("+name+")") {
			t.Errorf("docs/README.md does not link to %s", name)
		}
		for _, m := range link.FindAllStringSubmatch(fenced.ReplaceAllString(text, ""), -1) {
			target, anchor := m[1], strings.TrimPrefix(m[2], "#")
			if strings.Contains(target, "://") || strings.HasPrefix(target, "mailto:") {
				continue
			}
			file := page
			if target != "" {
				file = path.Join(path.Dir(page), target)
			}
			if _, err := os.Stat(filepath.Join(root, file)); err != nil {
				t.Errorf("%s: dead link %s", page, target)
			} else if anchor != "" && !slices.Contains(anchors(read(t, file)), anchor) {
				t.Errorf("%s: %s has no heading #%s", page, file, anchor)
			}
		}
		for _, m := range sourceFile.FindAllStringSubmatch(text, -1) {
			_, err := os.Stat(filepath.Join(root, m[1]))
			if _, beside := os.Stat(filepath.Join(root, path.Dir(page), m[1])); err != nil && beside != nil {
				t.Errorf("%s: there is no file %s", page, m[1])
			}
		}
		for _, m := range makeTarget.FindAllStringSubmatch(text, -1) {
			if !regexp.MustCompile(`(?m)^` + m[1] + `:`).MatchString(makefile) {
				t.Errorf("%s: the Makefile has no target %s", page, m[1])
			}
		}
	})

	tree := treeOf(read(t, "ARCHITECTURE.md"))
	packages := map[string]bool{}
	for _, s := range parseAll(t) {
		packages[s.pkg] = true
	}
	for pkg := range packages {
		if !covers(tree, pkg) {
			t.Errorf("the tree in ARCHITECTURE.md lacks %s", pkg)
		}
	}
	for _, entry := range tree {
		if _, err := os.Stat(filepath.Join(root, strings.TrimSuffix(entry, "/..."))); err != nil {
			t.Errorf("the tree in ARCHITECTURE.md has %s, which does not exist", entry)
		}
	}
	for _, page := range []string{"log/DESIGN.md", "replication/DESIGN.md", "server/DESIGN.md", "services/DESIGN.md"} {
		headings := regexp.MustCompile(`(?m)^## .*$`).FindAllString(read(t, page), -1)
		if len(headings) == 0 || headings[len(headings)-1] != "## Decisions" {
			t.Errorf("%s: its last heading must be Decisions", page)
		}
	}
	for _, page := range []string{"README.md", "SECURITY.md", "CHANGELOG.md"} {
		read(t, page)
	}
}

// treeOf returns the paths in a page's first code block. Each line begins with directories, and is indented by
// two spaces for each directory above them.
func treeOf(page string) (paths []string) {
	var above []string
	for line := range strings.Lines(fenced.FindString(page)) {
		depth := (len(line) - len(strings.TrimLeft(line, " "))) / 2
		for name := range strings.FieldsSeq(line) {
			if !strings.HasSuffix(name, "/") && !strings.HasSuffix(name, "/...") {
				break
			}
			above = append(above[:depth], name)
			paths = append(paths, path.Join(above...))
		}
	}
	return paths
}

// covers reports whether a tree has a package. An entry dir/... stands for dir and everything below it.
func covers(tree []string, pkg string) bool {
	return slices.ContainsFunc(tree, func(entry string) bool {
		dir, isPattern := strings.CutSuffix(entry, "/...")
		return dir == pkg || isPattern && within(pkg, dir)
	})
}

// anchors returns the anchors that GitHub gives to the headings of a page.
func anchors(text string) []string {
	var names []string
	for _, m := range heading.FindAllStringSubmatch(fenced.ReplaceAllString(text, ""), -1) {
		name := regexp.MustCompile(`[^\pL\pN _-]`).ReplaceAllString(strings.ToLower(m[1]), "")
		names = append(names, strings.ReplaceAll(name, " ", "-"))
	}
	return names
}

// TestModule checks that all modules that go.mod requires are in homes.
func TestModule(t *testing.T) {
	inTests := []string{
		"go.uber.org/goleak", "github.com/google/go-cmp", "pgregory.net/rapid", "github.com/IBM/sarama",
		"go.opentelemetry.io/proto/otlp", "github.com/twmb/franz-go/pkg/sr",
	}
	for line := range strings.Lines(read(t, "go.mod")) {
		fields := strings.Fields(line)
		if len(fields) < 2 || !strings.HasPrefix(line, "\t") || strings.Contains(line, "// indirect") {
			continue
		}
		module := fields[0]
		used := slices.Contains(inTests, module)
		for key := range homes {
			used = used || within(key, module) || within(module, key)
		}
		if !used {
			t.Errorf("go.mod requires %s, which has no home in the table", module)
		}
	}
}

// TestScripts looks for announcements of unfinished work in files other than Go code.
func TestScripts(t *testing.T) {
	// HTML has an attribute whose name is one of the words.
	attribute := regexp.MustCompile(`[{,] placeholder: |\w\.placeholder\b`)
	walk(t, func(file string) {
		switch path.Ext(file) {
		case ".sh", ".js", ".mjs", ".py", ".yml", ".yaml", "":
		default:
			return
		}
		if path.Base(file) == "LICENSE" || path.Base(file) == "package-lock.json" {
			return
		}
		if word := unfinishedWords.FindString(attribute.ReplaceAllString(read(t, file), "")); word != "" {
			t.Errorf("%s: it says %q", file, word)
		}
	})
}

func read(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, page))
	if err != nil {
		t.Error(err)
	}
	return string(text)
}

// testsByPackage returns the names of all tests.
func testsByPackage(t *testing.T) map[string][]string {
	t.Helper()
	tests := map[string][]string{}
	for _, s := range parseAll(t) {
		for _, decl := range s.file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && s.test && strings.HasPrefix(f.Name.Name, "Test") {
				tests[s.pkg] = append(tests[s.pkg], f.Name.Name)
			}
		}
	}
	return tests
}

// A test that was renamed or moved would otherwise leave `make test` unnoticed.
func TestListedTestsExist(t *testing.T) {
	list := regexp.MustCompile(`(?m)^PROCESS_TESTS := (.+)$`).FindStringSubmatch(read(t, "Makefile"))
	if list == nil {
		t.Fatal("the Makefile has no PROCESS_TESTS")
	}
	tests := testsByPackage(t)["cmd/stela"]
	for name := range strings.FieldsSeq(list[1]) {
		if !slices.Contains(tests, name) {
			t.Errorf("the Makefile's PROCESS_TESTS: cmd/stela has no test %s", name)
		}
	}
}

// TestCommands checks that every `go test` command in the docs finds a test in each package that it names.
func TestCommands(t *testing.T) {
	tests := testsByPackage(t)
	command := regexp.MustCompile(`go test ((?:\./[a-z/]+ )+)-run ('[^']+'|[A-Za-z]+)`)
	walk(t, func(page string) {
		if !strings.HasSuffix(page, ".md") {
			return
		}
		for _, m := range command.FindAllStringSubmatch(strings.ReplaceAll(read(t, page), `\|`, "|"), -1) {
			pattern, err := regexp.Compile(strings.Trim(m[2], "'"))
			if err != nil {
				t.Errorf("%s: %s: %v", page, m[0], err)
				continue
			}
			for pkg := range strings.FieldsSeq(m[1]) {
				if !slices.ContainsFunc(tests[strings.TrimPrefix(pkg, "./")], pattern.MatchString) {
					t.Errorf("%s: %s finds no test in %s", page, m[0], pkg)
				}
			}
		}
	})
}
