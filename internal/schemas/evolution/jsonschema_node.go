package evolution

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// A kind is a type of JSON values. No value has two kinds, so a number is either an integer or a fraction.
type kind int

const (
	objectKind kind = iota
	arrayKind
	stringKind
	integerKind
	fractionKind
	booleanKind
	nullKind
	kindCount
)

var kindNames = [kindCount]string{"object", "array", "string", "integer", "number", "boolean", "null"}

// kinds is a set, with one bit for each kind.
type kinds uint

const allKinds kinds = 1<<kindCount - 1

// A node is a JSON schema in a form that is the same for all drafts. The zero node allows every value, and so
// does a nil child. Nodes never change after parsing, and may form cycles.
type node struct {
	barred   kinds
	ranges   [kindCount]interval // of a number, or of the size of an object, array or string
	multiple *big.Rat
	pattern  string
	format   string
	validate func(any) error // checks the format, if that is possible
	isUnique bool
	required []string

	properties, patterns map[string]*node
	dependents           map[string]*node // each applies to an object that has the property
	additional, names    *node
	prefix               []*node // the first items of an array
	rest                 *node

	allOf, anyOf, oneOf []*node
	not                 *node
	enum                []*node           // the literals
	enumKeys            map[[32]byte]bool // nil without an enum

	// A literal allows one value. Its key is equal for equal values, and its other fields describe the value.
	isLiteral bool
	key       [32]byte
	text      string // of a string, or else what reasons show

	// unjudged names a keyword for which only equal nodes are compared. It restricts the kinds in unjudgedKinds.
	unjudged      string
	unjudgedKinds kinds

	// Nodes with equal labels and equal children allow the same values. Zero equals no label.
	label    [32]byte
	children []*node
}

var nothing = &node{barred: allKinds}

// A converter turns the library's schemas into nodes, each once.
type converter map[*jsonschema.Schema]*node

// convert takes a schema, or a boolean or a list of required properties in the place of one.
func (c converter) convert(value any) *node {
	switch s := value.(type) {
	case bool:
		if !s {
			return nothing
		}
	case []string:
		return (&node{required: slices.Sorted(slices.Values(s))}).seal("")
	case *jsonschema.Schema:
		if s == nil {
			return nil
		}
		if s.Bool != nil {
			return c.convert(*s.Bool)
		}
		if c[s] == nil {
			c[s] = &node{}
			c.fill(c[s], s)
		}
		return c[s]
	}
	return nil
}

// convertAll returns no nil nodes.
func (c converter) convertAll(list ...*jsonschema.Schema) (nodes []*node) {
	for _, s := range list {
		nodes = append(nodes, cmp.Or(c.convert(s), (&node{}).seal("")))
	}
	return nodes
}

func (c converter) fill(n *node, s *jsonschema.Schema) {
	if s.Ref != nil && s.DraftVersion < 2019 { // These drafts ignore the keywords beside a $ref, but the library keeps some.
		s = &jsonschema.Schema{Ref: s.Ref}
	}
	fillScalars(n, s)
	n.required = slices.Sorted(slices.Values(s.Required))
	n.properties, n.patterns, n.dependents = map[string]*node{}, map[string]*node{}, map[string]*node{}
	for name, property := range s.Properties {
		n.properties[name] = c.convert(property)
	}
	for pattern, property := range s.PatternProperties {
		n.patterns[pattern.String()] = c.convert(property)
	}
	addDependents(c, n, s.Dependencies)
	addDependents(c, n, s.DependentRequired)
	addDependents(c, n, s.DependentSchemas)
	n.additional, n.names = c.convert(s.AdditionalProperties), c.convert(s.PropertyNames)
	tuple, _ := s.Items.([]*jsonschema.Schema)
	n.prefix = c.convertAll(slices.Concat(tuple, s.PrefixItems)...)
	n.rest = cmp.Or(c.convert(s.Items), c.convert(s.AdditionalItems), c.convert(s.Items2020))
	n.allOf, n.anyOf, n.oneOf = c.convertAll(s.AllOf...), c.convertAll(s.AnyOf...), c.convertAll(s.OneOf...)
	if s.Not != nil {
		n.not = c.convertAll(s.Not)[0]
	}
	if s.Ref != nil {
		n.allOf = append(n.allOf, c.convertAll(s.Ref)...)
	}
	if s.If != nil {
		parts := c.convertAll(s.If, s.Then, s.Else)
		met, unmet := &node{allOf: parts[:2]}, &node{not: parts[0], allOf: parts[2:]}
		n.allOf = append(n.allOf, (&node{anyOf: []*node{met.seal(""), unmet.seal("")}}).seal(""))
	}
	if s.Contains != nil {
		contains := &node{unjudged: "contains", unjudgedKinds: 1 << arrayKind, children: c.convertAll(s.Contains)}
		n.allOf = append(n.allOf, contains.seal(fmt.Sprint(sizes(cmp.Or(s.MinContains, new(1)), s.MaxContains))))
	}
	if c.fillUnevaluated(n, s); n.rest == nothing {
		n.ranges[arrayKind] = n.ranges[arrayKind].within(sizes(nil, new(len(n.prefix))))
	}
	if s.RecursiveRef != nil || s.DynamicRef != nil { // Their targets depend on the way to them, so they get no label.
		n.allOf = append(n.allOf, &node{unjudged: "$dynamicRef or $recursiveRef", unjudgedKinds: allKinds})
	}
	// Keywords that allow everything still decide which properties and items count as evaluated.
	n.seal(fmt.Sprint(s.AdditionalProperties != nil, s.Items != nil, s.AdditionalItems != nil, s.Items2020 != nil,
		s.UnevaluatedProperties != nil, s.UnevaluatedItems != nil))
}

func addDependents[T any](c converter, n *node, dependents map[string]T) {
	for name, dependent := range dependents {
		if added := c.convert(dependent); n.dependents[name] == nil {
			n.dependents[name] = added
		} else if added != nil {
			n.dependents[name] = (&node{allOf: []*node{n.dependents[name], added}}).seal("")
		}
	}
}

// fillUnevaluated treats unevaluatedProperties and unevaluatedItems as additional ones if no subschema applies to the same value.
func (c converter) fillUnevaluated(n *node, s *jsonschema.Schema) {
	properties, items := c.convert(s.UnevaluatedProperties), c.convert(s.UnevaluatedItems)
	n.children = []*node{properties, items}
	isAlone := len(n.allOf)+len(n.anyOf)+len(n.oneOf)+len(n.dependents) == 0 && s.RecursiveRef == nil && s.DynamicRef == nil
	if properties != nil && s.AdditionalProperties == nil {
		if isAlone {
			n.additional = properties
		} else {
			n.unjudged, n.unjudgedKinds = "unevaluatedProperties", 1<<objectKind
		}
	}
	if _, hasRest := s.Items.(*jsonschema.Schema); items != nil && !hasRest && s.AdditionalItems == nil && s.Items2020 == nil {
		if isAlone {
			n.rest = items
		} else {
			n.unjudged, n.unjudgedKinds = cmp.Or(n.unjudged, "unevaluatedItems"), n.unjudgedKinds|1<<arrayKind
		}
	}
}

func fillScalars(n *node, s *jsonschema.Schema) {
	if s.Types != nil {
		n.barred = allKinds
		for _, name := range s.Types.ToStrings() {
			if n.barred &^= 1 << slices.Index(kindNames[:], name); name == "number" {
				n.barred &^= 1 << integerKind
			}
		}
	}
	numbers := interval{bound{s.Minimum, false}, bound{s.Maximum, false}}.within(interval{bound{s.ExclusiveMinimum, true}, bound{s.ExclusiveMaximum, true}})
	n.ranges = [kindCount]interval{
		objectKind: sizes(s.MinProperties, s.MaxProperties), arrayKind: sizes(s.MinItems, s.MaxItems), stringKind: sizes(s.MinLength, s.MaxLength),
		integerKind: numbers.integers(), fractionKind: numbers,
	}
	n.multiple, n.isUnique = s.MultipleOf, s.UniqueItems
	if s.Pattern != nil {
		n.pattern = s.Pattern.String()
	}
	if s.Format != nil {
		if n.format = s.Format.Name; n.format != "regex" {
			n.validate = s.Format.Validate
		}
	}
	if s.Enum != nil {
		n.restrict(s.Enum.Values)
	}
	if s.Const != nil {
		n.restrict([]any{*s.Const})
	}
}

// restrict limits a node to those of the values that its enum allows so far.
func (n *node) restrict(values []any) {
	before, present := n.enumKeys, kinds(0)
	n.enum, n.enumKeys = nil, map[[32]byte]bool{}
	for _, value := range values {
		if l := literal(value); (before == nil || before[l.key]) && !n.enumKeys[l.key] {
			n.enum, n.enumKeys[l.key], present = append(n.enum, l), true, present|^l.barred
		}
	}
	n.barred |= allKinds &^ present
}

func literal(value any) *node {
	n, k, identity := &node{isLiteral: true}, nullKind, sha256.New()
	size := func(length int) { n.ranges[k] = sizes(&length, &length) }
	switch value := value.(type) {
	case map[string]any:
		k, n.text, n.additional, n.properties = objectKind, "{...}", nothing, map[string]*node{}
		n.required = slices.Sorted(maps.Keys(value))
		for _, name := range n.required {
			n.properties[name] = literal(value[name])
			fmt.Fprintf(identity, "%q%s", name, n.properties[name].key)
		}
		size(len(value))
	case []any:
		k, n.text, n.rest = arrayKind, "[...]", nothing
		for i, item := range value {
			n.prefix = append(n.prefix, literal(item))
			identity.Write(n.prefix[i].key[:])
		}
		size(len(value))
	case string:
		k, n.text = stringKind, value
		size(utf8.RuneCountInString(value))
	case json.Number:
		number, _ := new(big.Rat).SetString(string(value))
		if k = fractionKind; number.IsInt() {
			k = integerKind
		}
		n.text, n.multiple, n.ranges[k] = decimal(number), number, interval{bound{number, false}, bound{number, false}}
	case bool:
		k, n.text = booleanKind, strconv.FormatBool(value)
	default:
		n.text = "null"
	}
	fmt.Fprint(identity, kindNames[k], n.text)
	n.barred, n.key = allKinds&^(1<<k), [32]byte(identity.Sum(nil))
	return n
}

// seal computes the label and the children, once the other fields are set.
func (n *node) seal(detail string) *node {
	label := sha256.New()
	fmt.Fprintf(label, "%q", []any{detail, n.unjudged, n.pattern, n.format, n.required})
	fmt.Fprint(label, n.barred, n.ranges, n.multiple, n.isUnique, len(n.prefix), len(n.allOf), len(n.anyOf), len(n.oneOf), len(n.enum))
	for _, l := range n.enum {
		label.Write(l.key[:])
	}
	for _, members := range []map[string]*node{n.properties, n.patterns, n.dependents} {
		names := slices.Sorted(maps.Keys(members))
		fmt.Fprintf(label, "%q", names)
		for _, name := range names {
			n.children = append(n.children, members[name])
		}
	}
	n.children = slices.Concat(n.children, []*node{n.additional, n.names, n.rest, n.not}, n.prefix, n.allOf, n.anyOf, n.oneOf)
	n.label = [32]byte(label.Sum(nil))
	return n
}
