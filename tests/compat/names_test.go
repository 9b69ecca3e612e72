package compat

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stela-db/stela/internal/process"
)

// TestNames checks the names that users may have in their programs, scripts, dashboards and configurations.
// Each name of the last -remake must still work, or have an upgrade step.
func TestNames(t *testing.T) {
	const listed = "testdata/names.txt"
	got := namesOf(t, "../..", built)
	if *remake {
		writeLines(t, listed, got)
		return
	}
	removed := map[string]string{}
	for _, name := range readLines(t, listed) {
		if _, found := slices.BinarySearch(got, name); !found {
			removed[name] = "it is gone"
		}
	}
	requireUpgradeSteps(t, removed)
}

// namesOf returns all names in a source tree and the programs that were built from it, sorted.
func namesOf(t *testing.T, tree, programs string) []string {
	t.Helper()
	var names []string
	for _, folder := range userPackages(t) {
		names = append(names, exported(t, tree, folder)...)
	}
	for _, program := range []string{"stela", "shop"} {
		names = append(names, commands(t, filepath.Join(programs, program), program)...)
	}
	names = append(names, scriptOptions(t, filepath.Join(programs, "stela"))...)
	names = append(names, literals(t, tree, "services", "service-flag", regexp.MustCompile(`(?:flags\.\w+|[fF]lag)\((?:[^",]+, )*"([a-z][a-z-]*)", `))...)
	names = append(names, configs(t, tree)...)
	names = append(names, literals(t, tree, "services", "route", regexp.MustCompile(`Handle\(http\.Method(\w+), "([^"]+)"`))...)
	for _, folder := range []string{"server", "services", "internal/metrics", "internal/schemas"} {
		names = append(names, literals(t, tree, folder, "metric", regexp.MustCompile(`"((?:stela|kafka)_[a-z0-9_]+)"`))...)
	}
	names = append(names, routes(t, filepath.Join(tree, "server/internal/api/httpapi/openapi.yaml"))...)
	names = append(names, clientNames(t, "python", filepath.Join(tree, "client/python/test/api.txt"), `^([\w.]+)$`)...)
	names = append(names, clientNames(t, "java", filepath.Join(tree, "client/java/src/test/api.txt"), `([\w.]+)(?:\(.*)?$`)...)
	for _, route := range readLines(t, filepath.Join(tree, "server/internal/api/registry/testdata/routes.txt")) {
		names = append(names, "route "+route)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// exported returns the exported names of a package, including methods and fields.
func exported(t *testing.T, tree, folder string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(tree, folder, "*.go"))
	must(t, folder, err)
	var names []string
	aliases := map[string]string{} // by the name of the type
	add := func(parts ...string) {
		if !slices.ContainsFunc(parts, func(part string) bool { return !ast.IsExported(part) }) {
			names = append(names, "go "+folder+"."+strings.Join(parts, "."))
		}
	}
	for _, path := range files {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		must(t, path, err)
		for _, declaration := range file.Decls {
			switch d := declaration.(type) {
			case *ast.FuncDecl:
				if d.Recv == nil {
					add(d.Name.Name)
				} else {
					add(receiver(d.Recv.List[0].Type), d.Name.Name)
				}
			case *ast.GenDecl:
				for _, spec := range d.Specs {
					switch s := spec.(type) {
					case *ast.ValueSpec:
						for _, name := range s.Names {
							add(name.Name)
						}
					case *ast.TypeSpec:
						add(s.Name.Name)
						if s.Assign.IsValid() {
							aliases[receiver(s.Type)] = s.Name.Name
						}
						for _, member := range members(s.Type) {
							add(s.Name.Name, member)
						}
					}
				}
			}
		}
	}
	for _, name := range slices.Clone(names) {
		parts := strings.Split(strings.TrimPrefix(name, "go "+folder+"."), ".")
		if alias := aliases[parts[0]]; alias != "" && len(parts) == 2 {
			add(alias, parts[1])
		}
	}
	return names
}

func receiver(expression ast.Expr) string {
	switch e := expression.(type) {
	case *ast.StarExpr:
		return receiver(e.X)
	case *ast.IndexExpr:
		return receiver(e.X)
	case *ast.IndexListExpr:
		return receiver(e.X)
	case *ast.Ident:
		return e.Name
	}
	return ""
}

// members returns the fields of a struct or the methods of an interface.
func members(expression ast.Expr) (names []string) {
	var list *ast.FieldList
	switch e := expression.(type) {
	case *ast.StructType:
		list = e.Fields
	case *ast.InterfaceType:
		list = e.Methods
	default:
		return nil
	}
	for _, field := range list.List {
		for _, name := range field.Names {
			names = append(names, name.Name)
		}
		if len(field.Names) == 0 {
			names = append(names, receiver(field.Type))
		}
	}
	return names
}

// commands returns a program's commands and flags according to its help.
func commands(t *testing.T, path, name string) []string {
	t.Helper()
	words := strings.Fields(name)[1:]
	cmd := exec.Command(path, append(words, "--help")...)
	cmd.Env = process.Environment()
	out, err := cmd.Output()
	must(t, name+" --help", err)
	names := []string{"command " + name}
	flag, command := regexp.MustCompile(`^ +(?:-\w, )?--([\w-]+)`), regexp.MustCompile(`^  ([a-z][\w-]*) `)
	listing := false
	for line := range strings.Lines(string(out)) {
		switch {
		case !strings.HasPrefix(line, " "):
			listing = strings.HasSuffix(line, " Commands:\n")
		case listing:
			if found := command.FindStringSubmatch(line); found != nil && found[1] != "help" && found[1] != "completion" {
				names = append(names, commands(t, path, name+" "+found[1])...)
			}
		default:
			if found := flag.FindStringSubmatch(line); found != nil {
				names = append(names, "flag "+name+" --"+found[1])
			}
		}
	}
	return names
}

// scriptOptions returns the replacements for Kafka's scripts and their options according to their help.
func scriptOptions(t *testing.T, stela string) (names []string) {
	t.Helper()
	find := func(pattern string, arguments ...string) [][]string {
		cmd := exec.Command(stela, arguments...)
		cmd.Env = process.Environment()
		out, err := cmd.CombinedOutput()
		must(t, strings.Join(arguments, " "), err)
		return regexp.MustCompile(pattern).FindAllStringSubmatch(string(out), -1)
	}
	for _, script := range find(`(?m)^kafka-\S+`, "kafka-scripts", "list") {
		for _, option := range find(`(?m)^ {1,4}(--[\w.-]+)`, script[0], "--help") {
			names = append(names, "script "+script[0]+" "+option[1])
		}
	}
	return names
}

// configs returns the names in the first column of the manual's tables of configs, which are generated from the code.
func configs(t *testing.T, tree string) (names []string) {
	t.Helper()
	quoted := regexp.MustCompile("`([^`]+)`")
	for _, page := range []string{"configuration.md", "queues.md"} {
		isListing := false
		for _, line := range readLines(t, filepath.Join(tree, "docs/reference", page)) {
			if strings.HasPrefix(line, "<!--") {
				isListing = strings.Contains(line, " configs")
			}
			if !isListing {
				continue
			}
			cell, _, _ := strings.Cut(line, " | ")
			for _, found := range quoted.FindAllStringSubmatch(cell, -1) {
				names = append(names, "config "+found[1])
			}
		}
	}
	return names
}

// clientNames returns the names in the list that a client's own tests keep equal to its API.
func clientNames(t *testing.T, language, list, pattern string) (names []string) {
	t.Helper()
	name := regexp.MustCompile(pattern)
	for _, line := range readLines(t, list) {
		if found := name.FindStringSubmatch(line); found != nil {
			names = append(names, language+" "+found[1])
		}
	}
	return names
}

// literals returns all matches of a pattern in the sources below a directory, except tests.
func literals(t *testing.T, tree, folder, what string, pattern *regexp.Regexp) []string {
	t.Helper()
	var names []string
	err := filepath.WalkDir(filepath.Join(tree, folder), func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		b, err := os.ReadFile(path)
		for _, found := range pattern.FindAllStringSubmatch(string(b), -1) {
			names = append(names, what+" "+strings.Join(found[1:], " "))
		}
		return err
	})
	if err == nil && len(names) == 0 {
		err = errors.New("none were found")
	}
	must(t, fmt.Sprintf("%ss of %s", what, folder), err)
	return names
}

// routes returns the paths and methods of the server's HTTP API.
func routes(t *testing.T, contract string) []string {
	t.Helper()
	path, method := "", regexp.MustCompile(`^    (get|post|put|delete|patch|head):`)
	var names []string
	for _, line := range readLines(t, contract) {
		if strings.HasPrefix(line, "  /") {
			path = strings.TrimSuffix(strings.TrimSpace(line), ":")
		}
		if found := method.FindStringSubmatch(line); found != nil && path != "" {
			names = append(names, "route "+found[1]+" "+path)
		}
	}
	return names
}
