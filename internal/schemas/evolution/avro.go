package evolution

import (
	"encoding/json"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/avro"

	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/internal/schemas/formats"
)

type avroModel struct{ root *avro.SchemaNode }

func (s *schema) parseAvro(sources []schemas.Source) (canonical []byte, err error) {
	sources = slices.Clone(sources)
	n := avroNormalizer{definitions: map[string]map[string]any{}, complete: map[string]bool{}}
	var decoder jsonDecoder
	var tree any
	for i := range sources {
		sources[i].Text = withoutComments(sources[i].Text)
		if tree, err = decoder.decode(sources[i].Text); err != nil {
			return nil, inSource(sources, i, err)
		}
		n.own, n.flaw, n.hidesFlaw = map[string]bool{}, nil, false // The references are registered already.
		tree = n.normalize(tree, "")
	}
	root, err := formats.LinkAvro(sources)
	if err != nil {
		return nil, err
	}
	s.text = sources[len(sources)-1].Text
	s.serialized, s.model, s.words = s.text, avroModel{root}, n.words()
	s.flaw = func() error {
		if n.flaw != nil {
			return n.flaw
		}
		return checkDefaults(root, n.own)
	}
	return json.Marshal([]any{tree, n.used(tree), n.hidesFlaw})
}

var commentOrText = regexp.MustCompile(`(?s)"(?:[^"\\]|\\.)*"|//[^\r\n]*|/\*.*?\*/`)

// withoutComments removes the comments that Java's Avro allows. Consumers in other languages could not parse them.
func withoutComments(text string) string {
	if json.Valid([]byte(text)) {
		return text
	}
	return strings.TrimSpace(commentOrText.ReplaceAllStringFunc(text, func(match string) string {
		if match[0] == '"' {
			return match
		}
		return " "
	}))
}

var (
	avroPrimitives = strings.Fields("null boolean int long float double bytes string")
	// Java's Avro keeps these attributes only on the types for which they have a meaning.
	avroReserved = strings.Fields("name namespace doc aliases fields items values symbols size")
	// avroContents has the attribute that defines each complex type.
	avroContents = map[string]string{"array": "items", "map": "values", "enum": "symbols", "fixed": "size", "record": "fields", "error": "fields"}
	avroName     = regexp.MustCompile(`^[\pL_][\pL\p{Nd}_]*$`)
)

// An avroNormalizer reduces a schema to what Java's Avro keeps of it, in one spelling. Unlike Avro's Parsing Canonical
// Form, that includes defaults, docs, logical types and custom properties. Each named type is replaced by its
// full name, so it does not matter whether a schema defines the type or refers to it.
type avroNormalizer struct {
	definitions map[string]map[string]any // by full name; the last source that defines a name counts
	complete    map[string]bool           // the definitions whose end has been read
	own         map[string]bool           // the names that the present source defines
	flaw        error                     // the first reason why Java could not parse the present source
	hidesFlaw   bool                      // The normal form lacks a flaw of the text. The corrected text must still count as another schema.
}

// An avroUse stands for a named type. The name is a full one once all definitions are known.
type avroUse struct {
	namespace, name string
	isEarly         bool // No type with exactly this name was complete when the use was read.
}

func (u *avroUse) MarshalText() ([]byte, error) { return []byte(u.name), nil }

func (n *avroNormalizer) note(format string, arguments ...any) {
	if n.flaw == nil {
		n.flaw = fmt.Errorf(format, arguments...)
	}
}

func (n *avroNormalizer) normalize(tree any, namespace string) any {
	switch node := tree.(type) {
	case string:
		if !slices.Contains(avroPrimitives, node) {
			return &avroUse{namespace, node, !n.complete[node]}
		}
	case []any:
		seen := map[string]bool{}
		for i := range node {
			node[i] = n.normalize(node[i], namespace)
			if use, ok := node[i].(*avroUse); ok {
				name := n.resolve(use)
				if seen[name] {
					n.note("a union has the type %q twice", name)
				}
				seen[name] = true
			}
		}
	case map[string]any:
		return n.normalizeObject(node, namespace)
	}
	return tree
}

// resolve returns a use's full name. A short name may also stand for a type without a namespace.
func (n *avroNormalizer) resolve(use *avroUse) string {
	name := formats.AvroName(use.namespace, use.name)
	if n.definitions[name] == nil && n.definitions[use.name] != nil {
		if use.isEarly && name != use.name {
			n.note("the type %q has no namespace, so the namespace %q cannot use it before its end; give it a namespace", use.name, use.namespace)
		}
		return use.name
	}
	return name
}

func (n *avroNormalizer) normalizeObject(node map[string]any, namespace string) any {
	kind, _ := node["type"].(string)
	content := avroContents[kind]
	switch {
	case content == "items" || content == "values":
		node[content] = n.normalize(node[content], namespace)
	case content != "":
		return n.define(node, content, namespace)
	case !slices.Contains(avroPrimitives, kind):
		n.hidesFlaw = true
		if kind == "" {
			n.note(`the "type" in a type's object must be a string; write the inner type without the object`)
		} else {
			n.note("it uses the type %.200q in an object; write only its name", kind)
		}
		return n.normalize(node["type"], namespace)
	}
	if dropReserved(node, content); len(node) == 1 {
		return kind
	}
	normalizeNumbers(node)
	return node
}

func dropReserved(node map[string]any, kept ...string) {
	for _, attribute := range avroReserved {
		if !slices.Contains(kept, attribute) {
			delete(node, attribute)
		}
	}
}

// define notes a named type, and returns a use of it.
func (n *avroNormalizer) define(node map[string]any, content, namespace string) *avroUse {
	if own, ok := node["namespace"].(string); ok {
		namespace = own
	}
	name, _ := node["name"].(string)
	n.checkName(fmt.Sprint("a type of the kind ", node["type"]), shortName(name))
	name = formats.AvroName(namespace, name)
	if namespace = formats.AvroNamespace(name); namespace != "" {
		for part := range strings.SplitSeq(namespace, ".") {
			n.checkName(fmt.Sprintf("a part of the namespace %.200q", namespace), part)
		}
	}
	if n.own[name] && content == "fields" {
		n.hidesFlaw = true
		n.note("it defines the record %q twice; write only its name the second time", name)
	}
	n.definitions[name], n.own[name] = node, true
	dropReserved(node, content, "doc", "aliases")
	n.normalizeDescription(node, func(alias string) string {
		n.checkName(fmt.Sprintf("an alias of %.200q", name), shortName(alias))
		return formats.AvroName(namespace, alias)
	})
	symbols, _ := node["symbols"].([]any)
	for _, symbol := range symbols {
		n.checkName(fmt.Sprintf("a symbol of %.200q", name), fmt.Sprint(symbol))
	}
	if value, isText := node["default"].(string); content == "symbols" && !isText {
		delete(node, "default")
	} else if content == "symbols" && !slices.Contains(symbols, any(value)) {
		n.note("the default %.200q of the enum %q is not one of its symbols", value, name)
	}
	if _, isNumber := node["size"].(json.Number); content == "size" && !isNumber {
		n.note("the size of %q must be a number", name)
	}
	fields, isList := node["fields"].([]any)
	if content == "fields" && !isList {
		n.note(`the record %q needs a list of "fields"`, name)
	}
	delete(node, "fields") // Each field normalizes its own numbers.
	normalizeNumbers(node)
	for _, field := range fields {
		if field, ok := field.(map[string]any); ok {
			n.normalizeField(field, name)
		}
	}
	node["fields"], n.complete[name] = fields, true
	return &avroUse{name: name}
}

func (n *avroNormalizer) normalizeField(field map[string]any, record string) {
	name, _ := field["name"].(string)
	n.checkName(fmt.Sprintf("a field of %.200q", record), name)
	kind := field["type"]
	if text, _ := kind.(string); avroContents[text] != "" && field[avroContents[text]] != nil { // Some libraries for Go accept that.
		n.note(`the field %q needs an object as its type, as in "type": {"type": %q, %q: ...}`, name, kind, avroContents[text])
	}
	if order, ok := field["order"]; ok {
		switch field["order"] = strings.ToLower(fmt.Sprint(order)); field["order"] {
		case "ascending":
			delete(field, "order")
		case "descending", "ignore":
		default:
			n.note("the order of the field %q must be ascending, descending or ignore", name)
		}
	}
	n.normalizeDescription(field, func(alias string) string { return alias })
	delete(field, "type")
	normalizeNumbers(field)
	field["type"] = n.normalize(kind, formats.AvroNamespace(record))
	if object, ok := field["type"].(map[string]any); ok {
		kind = object["type"]
	} else {
		kind = field["type"]
	}
	// Java takes such a default for a number even if it is a string, and may round it to the field's type.
	if bits := map[string]int{"float": 32, "double": 64}[fmt.Sprint(kind)]; bits != 0 {
		if number, err := strconv.ParseFloat(fmt.Sprint(field["default"]), bits); err == nil {
			field["default"] = spellFloat(number)
		}
	}
}

// normalizeDescription normalizes the doc and the aliases of a named type or a field.
func (n *avroNormalizer) normalizeDescription(node map[string]any, fullName func(alias string) string) {
	if doc, _ := node["doc"].(string); doc == "" {
		delete(node, "doc")
	}
	value, hasAliases := node["aliases"]
	aliases, isValid := value.([]any)
	var names []string
	for _, alias := range aliases {
		name, isText := alias.(string)
		names, isValid = append(names, fullName(name)), isValid && isText
	}
	if hasAliases && !isValid {
		n.hidesFlaw = true
		n.note(`"aliases" must be a list of strings`)
	}
	if delete(node, "aliases"); names != nil {
		slices.Sort(names)
		node["aliases"] = slices.Compact(names)
	}
}

func (n *avroNormalizer) checkName(what, name string) {
	if name == "" {
		n.note("%s has no name", what)
	} else if !avroName.MatchString(name) {
		n.note("%s is named %.200q; use letters, digits and _, and start with no digit", what, name)
	}
}

// normalizeNumbers rounds the fractions in a tree to doubles, as Java does.
func normalizeNumbers(tree any) any {
	return mapNumbers(tree, func(number json.Number) any {
		if !strings.ContainsAny(string(number), ".eE") && number != "-0" {
			return number
		}
		value, _ := number.Float64()
		return spellFloat(value)
	})
}

func spellFloat(value float64) any {
	switch {
	case math.IsInf(value, 0) || math.IsNaN(value):
		return strings.NewReplacer("+Inf", "Infinity", "-Inf", "-Infinity").Replace(fmt.Sprint(value))
	case value == 0:
		return 0 // also for -0
	}
	return value
}

// used returns the definitions of the named types that a normalized type needs, and gives all uses their full names.
func (n *avroNormalizer) used(tree any) map[string]any {
	used := map[string]any{}
	for pending := []any{tree}; len(pending) > 0; pending = pending[1:] {
		switch node := pending[0].(type) {
		case *avroUse:
			if *node = (avroUse{name: n.resolve(node)}); used[node.name] == nil {
				used[node.name], pending = n.definitions[node.name], append(pending, n.definitions[node.name]["fields"])
			}
		case []any:
			pending = append(pending, node...)
		case map[string]any:
			pending = append(pending, node["type"], node["items"], node["values"])
		}
	}
	return used
}

// words returns the names of the present source's types and fields.
func (n *avroNormalizer) words() (words []string) {
	for name := range n.own {
		words = append(words, shortName(name))
		fields, _ := n.definitions[name]["fields"].([]any)
		for _, field := range fields {
			if field, ok := field.(map[string]any); ok {
				words = append(words, fmt.Sprint(field["name"]))
			}
		}
	}
	return words
}
