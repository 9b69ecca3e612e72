package formats

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/stela-db/stela/internal/schemas"
)

// An avroType has only what decoding needs. Libraries also validate names, defaults and logical types, and
// reject schemas that a registry has accepted. Types may form cycles, but only through records.
type avroType struct {
	kind     string // a primitive's name, record, enum, fixed, array, map or union
	name     string // the full name of a record, enum or fixed
	logical  string // empty unless it is valid
	size     int
	scale    int
	symbols  []string
	fields   []string    // the names of a record's children
	children []*avroType // fields, branches, or the one type of the elements
	// namesBranch says that a union writes the name of a record before its fields.
	namesBranch bool
}

// avroNames has named types by their full names.
type avroNames map[string]*avroType

// An avroParser parses a schema after the sources to which it refers.
type avroParser struct {
	defined     []avroNames // by source
	first, last avroNames   // the first and the last definition in any source
	uses        []avroUse   // in the present source
	unions      []*avroType
	err         error // the first one
}

// An avroUse is a type that is given by its name, and gets its definition when the source has been read.
type avroUse struct {
	target          *avroType
	name, namespace string
}

// parse returns the type of the last source.
func (p *avroParser) parse(sources []schemas.Source) (root *avroType, _ error) {
	for i, source := range sources {
		var tree any
		decoder := json.NewDecoder(strings.NewReader(source.Text))
		decoder.UseNumber()
		if err := decoder.Decode(&tree); err != nil {
			return nil, err
		}
		p.defined, p.uses = append(p.defined, avroNames{}), nil
		root = p.typeOf(tree, "")
		if err := cmp.Or(p.err, p.link(p.scopes(sources, i))); err != nil {
			return nil, err
		}
	}
	for _, union := range p.unions {
		kinds := map[string]int{}
		for _, branch := range union.children {
			kinds[branch.kind]++
		}
		if kinds["union"] > 0 {
			return nil, errors.New("a union has a union as a branch")
		}
		isOptional := len(union.children) == 2 && kinds["null"] == 1
		union.namesBranch = kinds["record"] > 1 || union == root && !isOptional
	}
	return root, nil
}

// scopes returns where a source finds names. Its nearest references come first, because others may have
// another version of a type.
func (p *avroParser) scopes(sources []schemas.Source, source int) (scopes []avroNames) {
	for order := []int{source}; len(scopes) < len(order); {
		next := order[len(scopes)]
		scopes = append(scopes, p.defined[next])
		for _, i := range sources[next].References {
			if !slices.Contains(order, i) {
				order = append(order, i)
			}
		}
	}
	return append(scopes, p.last)
}

func (p *avroParser) link(scopes []avroNames) error {
	for _, use := range p.uses {
		name := fullName(use.namespace, use.name)
		if p.last[name] == nil {
			name = use.name
		}
		i := slices.IndexFunc(scopes, func(names avroNames) bool { return names[name] != nil })
		if i < 0 {
			return fmt.Errorf("it does not define the type %q", use.name)
		}
		*use.target = *scopes[i][name]
	}
	return nil
}

func fullName(namespace, name string) string {
	if !strings.Contains(name, ".") {
		name = namespace + "." + name
	}
	return strings.TrimPrefix(name, ".")
}

func (p *avroParser) typeOf(node any, namespace string) *avroType {
	object, isObject := node.(map[string]any)
	if isObject {
		node = object["type"]
	}
	t := &avroType{}
	switch node := node.(type) {
	case string:
		t.kind = node
		p.complete(t, object, namespace)
	case []any:
		t.kind, p.unions = "union", append(p.unions, t)
		for _, branch := range node {
			t.children = append(t.children, p.typeOf(branch, namespace))
		}
	case map[string]any:
		return p.typeOf(node, namespace)
	default:
		p.err = cmp.Or(p.err, errors.New("a type is missing"))
	}
	return t
}

// complete fills in a type that has only its kind. The object is nil for a type that is given as a string.
func (p *avroParser) complete(t *avroType, object map[string]any, namespace string) {
	is := func(kinds ...string) bool { return object != nil && slices.Contains(kinds, t.kind) }
	switch {
	case slices.Contains([]string{"null", "boolean", "int", "long", "float", "double", "bytes", "string"}, t.kind):
	case is("array"):
		t.children = []*avroType{p.typeOf(object["items"], namespace)}
	case is("map"):
		t.children = []*avroType{p.typeOf(object["values"], namespace)}
	case is("fixed"):
		p.define(t, object, namespace)
		t.size = wholeNumber(object["size"])
	case is("enum"):
		p.define(t, object, namespace)
		symbols, _ := object["symbols"].([]any)
		for _, symbol := range symbols {
			t.symbols = append(t.symbols, fmt.Sprint(symbol))
		}
	case is("record", "error"):
		t.kind = "record"
		p.define(t, object, namespace)
		fields, _ := object["fields"].([]any)
		for _, field := range fields {
			field, _ := field.(map[string]any)
			child := p.typeOf(field["type"], t.name[:max(0, strings.LastIndexByte(t.name, '.'))])
			child.annotateField(field)
			t.fields, t.children = append(t.fields, p.nameIn(field, "name")), append(t.children, child)
		}
	default:
		p.uses = append(p.uses, avroUse{t, t.kind, namespace})
	}
	t.annotate(object)
}

func (p *avroParser) define(t *avroType, object map[string]any, namespace string) {
	if object["namespace"] != nil {
		namespace = p.nameIn(object, "namespace")
	}
	t.name = fullName(namespace, p.nameIn(object, "name"))
	p.defined[len(p.defined)-1][t.name], p.first[t.name], p.last[t.name] = t, cmp.Or(p.first[t.name], t), t
}

func (p *avroParser) nameIn(object map[string]any, key string) string {
	name, _ := object[key].(string)
	if len(name) > maxNameBytes {
		p.err = cmp.Or(p.err, errLongName)
		return ""
	}
	return name
}

// annotateField applies a logical type that stands beside a field's type, where many authors put it.
func (t *avroType) annotateField(field map[string]any) {
	if i := slices.IndexFunc(t.children, func(branch *avroType) bool { return branch.kind != "null" }); t.kind == "union" && i >= 0 {
		t = t.children[i]
	}
	if t.logical == "" {
		t.annotate(field)
	}
}

// annotate sets the logical type. The specification says to ignore one that is unknown or invalid.
func (t *avroType) annotate(object map[string]any) {
	logical, _ := object["logicalType"].(string)
	var isValid bool
	switch logical {
	case "decimal":
		precision := wholeNumber(object["precision"])
		if t.scale = 0; object["scale"] != nil {
			t.scale = wholeNumber(object["scale"])
		}
		fits := t.kind == "bytes" || t.kind == "fixed" && float64(precision) <= float64(8*t.size-1)*math.Log10(2)
		isValid = fits && precision > 0 && t.scale >= 0 && t.scale <= precision
	case "big-decimal":
		isValid = t.kind == "bytes"
	case "uuid":
		isValid = t.size == 16
	case "duration":
		isValid = t.size == 12
	case "date", "time-millis":
		isValid = t.kind == "int"
	default:
		isValid = t.kind == "long" && avroTimes[logical].perSecond > 0
	}
	if isValid {
		t.logical = logical
	}
}

// wholeNumber returns the value of a number, which may be in quotes, or -1.
func wholeNumber(node any) int {
	n, err := strconv.ParseInt(fmt.Sprint(node), 10, 32)
	if err != nil {
		return -1
	}
	return int(n)
}
