package compat

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/stela-db/stela/"

// TestAPI type-checks a program against this tree that uses every constant, variable, function, type,
// field and method of the API with the type that it had at the last -remake. Unlike a list of names,
// it also notices a changed signature, a renamed embedded type and a new method in an interface.
// Each line ends with a comment that has the name that it uses, in the form of TestNames.
func TestAPI(t *testing.T) {
	const listed = "testdata/api.txt"
	packages := loadPackages(t)
	if *remake {
		p := program{imports: map[string]string{}, uses: map[string]bool{}}
		for _, path := range userPackages(t) {
			p.usePackage(packages[module+path])
		}
		writeLines(t, listed, p.lines())
		return
	}
	lines, files := readLines(t, listed), token.NewFileSet()
	file, err := parser.ParseFile(files, listed, nil, parser.SkipObjectResolution)
	must(t, listed, err)
	broken := map[string]string{}
	config := types.Config{Importer: packages, Error: func(err error) {
		_, name, _ := strings.Cut(lines[files.Position(err.(types.Error).Pos).Line-1], " // ") //nolint:errorlint // documented to have this type
		broken[name] = err.Error()
	}}
	_, _ = config.Check("user", files, []*ast.File{file}, nil) // config.Error has collected the errors.
	requireUpgradeSteps(t, broken)
}

// packageSet has type-checked packages by import path.
type packageSet map[string]*types.Package

func (s packageSet) Import(path string) (*types.Package, error) {
	for _, name := range []string{path, "vendor/" + path} { // the standard library vendors some packages
		if p := s[name]; p != nil {
			return p, nil
		}
	}
	return nil, fmt.Errorf("the stable packages no longer import %s", path)
}

// loadPackages type-checks the declarations of the stable packages and of all that they import.
// That is much faster than compiling them.
func loadPackages(t *testing.T) packageSet {
	t.Helper()
	list := exec.Command("go", "list", "-deps", "-json=ImportPath,Dir,GoFiles")
	for _, path := range userPackages(t) {
		list.Args = append(list.Args, "./"+path)
	}
	list.Dir, list.Env, list.Stderr = "../..", append(os.Environ(), "CGO_ENABLED=0"), os.Stderr
	out, err := list.Output()
	must(t, "go list", err)
	loaded, files := packageSet{"unsafe": types.Unsafe}, token.NewFileSet()
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p struct {
			ImportPath, Dir string
			GoFiles         []string
		}
		must(t, "go list", decoder.Decode(&p))
		if loaded[p.ImportPath] != nil {
			continue
		}
		var parsed []*ast.File
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(files, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			must(t, name, err)
			parsed = append(parsed, file)
		}
		config := types.Config{Importer: loaded, IgnoreFuncBodies: true}
		loaded[p.ImportPath], err = config.Check(p.ImportPath, files, parsed, nil)
		must(t, p.ImportPath, err)
	}
	return loaded
}

// A program is a set of import lines and of independent one-line functions.
type program struct {
	imports map[string]string // the paths, by the names that qualify has given them
	uses    map[string]bool
}

// lines returns the program's source. It leaves out the uses that name an internal package, since no
// other module can write them, and such a package may move.
func (p program) lines() []string {
	uses, imports := slices.Sorted(maps.Keys(p.uses)), []string{}
	mentions := func(name string) func(string) bool {
		qualifier := regexp.MustCompile(`\b` + name + `\.`)
		return func(use string) bool {
			code, _, _ := strings.Cut(use, " // ")
			return qualifier.MatchString(code)
		}
	}
	for name, path := range p.imports {
		if isInternal(path) {
			uses = slices.DeleteFunc(uses, mentions(name))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.imports)) {
		if path := p.imports[name]; slices.ContainsFunc(uses, mentions(name)) {
			imports = append(imports, fmt.Sprintf("import %s %q // package %s", name, path, strings.TrimPrefix(path, module)))
		}
	}
	return slices.Concat([]string{"package user"}, imports, uses)
}

var notInName = regexp.MustCompile(`\W`)

// qualify imports a package under a name that is unique across releases.
func (p program) qualify(pkg *types.Package) string {
	name := notInName.ReplaceAllString(strings.TrimPrefix(pkg.Path(), module), "_")
	p.imports[name] = pkg.Path()
	return name
}

// use adds a line that uses an object, or one of its members.
func (p program) use(object types.Object, member, format string, args ...any) {
	name := strings.TrimPrefix(object.Pkg().Path(), module) + "." + object.Name()
	p.uses[fmt.Sprintf(format, args...)+" // go "+strings.TrimSuffix(name+"."+member, ".")] = true
}

func (p program) text(t types.Type) string { return types.TypeString(t, p.qualify) }

// generic returns the declaration of type parameters and the matching list of arguments.
func (p program) generic(list *types.TypeParamList) (parameters, arguments string) {
	if list.Len() == 0 {
		return "", ""
	}
	var declared, names []string
	for parameter := range list.TypeParams() {
		names = append(names, parameter.Obj().Name())
		declared = append(declared, parameter.Obj().Name()+" "+p.text(parameter.Constraint()))
	}
	return "[" + strings.Join(declared, ", ") + "]", "[" + strings.Join(names, ", ") + "]"
}

func (p program) usePackage(pkg *types.Package) {
	for _, name := range pkg.Scope().Names() {
		if !token.IsExported(name) {
			continue
		}
		qualified := p.qualify(pkg) + "." + name
		switch object := pkg.Scope().Lookup(name).(type) {
		case *types.Const:
			kind := p.text(object.Type())
			if strings.HasPrefix(kind, "untyped ") {
				kind = ""
			}
			p.use(object, "", "const _ %s = %s", kind, qualified)
		case *types.Var:
			p.use(object, "", "var _ *%s = &%s", p.text(object.Type()), qualified)
		case *types.Func:
			s := object.Signature()
			if isSealed(s.TypeParams()) {
				p.useInstances(object, qualified)
				continue
			}
			parameters, arguments := p.generic(s.TypeParams())
			plain := types.NewSignatureType(nil, nil, nil, s.Params(), s.Results(), s.Variadic())
			p.use(object, "", "func _%s() { var _ %s = %s%s }", parameters, p.text(plain), qualified, arguments)
		case *types.TypeName:
			p.useType(object, qualified)
		}
	}
}

// isSealed reports whether the only type parameter needs an unexported method, so that a program
// cannot repeat its constraint.
func isSealed(list *types.TypeParamList) bool {
	if list.Len() != 1 {
		return false
	}
	methods := list.At(0).Underlying().(*types.Interface).Methods()
	return slices.ContainsFunc(slices.Collect(methods), func(m *types.Func) bool { return !m.Exported() })
}

// useInstances uses a generic function with each type of its package that satisfies the constraint.
func (p program) useInstances(function *types.Func, qualified string) {
	pkg, s := function.Pkg(), function.Signature()
	for _, name := range pkg.Scope().Names() {
		argument, ok := pkg.Scope().Lookup(name).(*types.TypeName)
		if !ok || !argument.Exported() {
			continue
		}
		if instance, err := types.Instantiate(nil, s, []types.Type{argument.Type()}, true); err == nil {
			p.use(function, "", "var _ %s = %s[%s]", p.text(instance), qualified, p.text(argument.Type()))
		}
	}
}

func (p program) useType(object *types.TypeName, name string) {
	t := object.Type()
	var parameters, arguments string
	if named, ok := t.(*types.Named); ok {
		parameters, arguments = p.generic(named.TypeParams())
	}
	name += arguments
	use := func(member, format string, args ...any) {
		p.use(object, member, "func _%s(x %s) { %s }", parameters, name, fmt.Sprintf(format, args...))
	}
	if constraint, ok := t.Underlying().(*types.Interface); ok && !constraint.IsMethodSet() {
		// A constraint has no values. It must still admit all types that it did.
		p.use(object, "", "type admits_%[1]s[T %[2]s] struct{}; func _[T %[3]s](admits_%[1]s[T]) {}", strings.ReplaceAll(name, ".", "_"), name, p.text(constraint))
		return
	}
	if types.Comparable(t) {
		use("", "_ = x == x")
	}
	switch u := t.Underlying().(type) {
	case *types.Struct:
		use("", "_ = %s{}", name)
		for field := range u.Fields() {
			if field.Exported() {
				use(field.Name(), "_ = %s{%s: x.%[2]s}", name, field.Name())
			}
		}
		for _, field := range selectableFields(t, u) {
			use(field.Name(), "var _ *%s = &x.%s", p.text(field.Type()), field.Name())
		}
	case *types.Interface:
		// A user's type that implemented the interface still does, and callers keep its methods.
		use("", "var old %s = x; x = old", p.text(u))
	default:
		use("", "_ = (*%s)(&x)", p.text(u))
	}
	values := types.NewMethodSet(t)
	for method := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		m, receiver := method.Obj(), "x"
		if values.Lookup(m.Pkg(), m.Name()) != nil {
			receiver = name + "(x)" // not addressable, so the method must stay one of the value
		}
		if !m.Exported() {
			continue
		}
		// The using function also declares the type parameters of a generic method.
		s := method.Type().(*types.Signature)
		own, ownArguments := p.generic(s.TypeParams())
		plain := types.NewSignatureType(nil, nil, nil, s.Params(), s.Results(), s.Variadic())
		all := parameters + own
		if parameters != "" && own != "" {
			all = strings.TrimSuffix(parameters, "]") + ", " + own[1:]
		}
		p.use(object, m.Name(), "func _%s(x %s) { var _ %s = %s.%s%s }", all, name, p.text(plain), receiver, m.Name(), ownArguments)
	}
}

// selectableFields returns the exported fields of s and of its embedded structs that a value of
// type outer can select.
func selectableFields(outer types.Type, s *types.Struct) (fields []*types.Var) {
	for field := range s.Fields() {
		if found, _, _ := types.LookupFieldOrMethod(outer, true, field.Pkg(), field.Name()); found != field {
			continue
		}
		if field.Exported() {
			fields = append(fields, field)
		}
		embedded := field.Type()
		if pointer, ok := embedded.(*types.Pointer); ok {
			embedded = pointer.Elem()
		}
		if inner, ok := embedded.Underlying().(*types.Struct); ok && field.Embedded() {
			fields = append(fields, selectableFields(outer, inner)...)
		}
	}
	return fields
}
