package evolution

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/avro"

	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/internal/schemas/formats"
)

type avroModel struct{ root *avro.SchemaNode }

func parseAvro(sources []schemas.Source) (_ model, canonical []byte, err error) {
	var tree any
	var decoder jsonDecoder
	for i, source := range sources {
		if tree, err = decoder.decode(source.Text); err != nil {
			return nil, nil, inSource(sources, i, err)
		}
	}
	root, err := formats.LinkAvro(sources)
	if err != nil {
		return nil, nil, err
	}
	var n avroNormalizer
	canonical, err = json.Marshal(n.normalize(tree, ""))
	return avroModel{root}, canonical, cmp.Or(n.err, err)
}

var avroPrimitives = strings.Fields("null boolean int long float double bytes string")

// An avroNormalizer gives a valid schema one spelling. Unlike Avro's Parsing Canonical Form, that keeps defaults,
// docs, logical types and custom properties.
type avroNormalizer struct {
	err error // a fault that the linker accepts or cannot see
}

func (n *avroNormalizer) normalize(tree any, namespace string) any {
	switch node := tree.(type) {
	case string:
		if !slices.Contains(avroPrimitives, node) {
			return formats.AvroName(namespace, node)
		}
	case []any:
		seen := map[string]bool{}
		for i := range node {
			node[i] = n.normalize(node[i], namespace)
			name, _ := node[i].(string)
			if definition, ok := node[i].(map[string]any); ok && isNamedKind(definition["type"]) {
				name, _ = definition["name"].(string)
			}
			if name != "" && seen[name] {
				n.err = fmt.Errorf("a union has the type %q twice", name)
			}
			seen[name] = true
		}
	case map[string]any:
		return n.normalizeObject(node, namespace)
	}
	return tree
}

func isNamedKind(kind any) bool {
	return kind == "record" || kind == "error" || kind == "enum" || kind == "fixed"
}

func (n *avroNormalizer) normalizeObject(node map[string]any, namespace string) any {
	dropImplied(node)
	switch kind := node["type"]; {
	case kind == "array":
		node["items"] = n.normalize(node["items"], namespace)
	case kind == "map":
		node["values"] = n.normalize(node["values"], namespace)
	case isNamedKind(kind):
		if own, ok := node["namespace"].(string); ok {
			namespace = own
		}
		name, _ := node["name"].(string)
		name = formats.AvroName(namespace, name)
		node["name"], namespace = name, formats.AvroNamespace(name)
		delete(node, "namespace")
		normalizeAliases(node, namespace)
		fields, _ := node["fields"].([]any)
		for _, field := range fields {
			if field, ok := field.(map[string]any); ok {
				n.checkNotFlat(field)
				dropImplied(field)
				normalizeAliases(field, "")
				field["type"] = n.normalize(field["type"], namespace)
			}
		}
	default:
		if node["type"] = n.normalize(kind, namespace); len(node) == 1 {
			return node["type"]
		}
	}
	return node
}

// avroContents has the attribute that defines each complex type.
var avroContents = map[string]string{"array": "items", "map": "values", "enum": "symbols", "fixed": "size", "record": "fields", "error": "fields"}

// checkNotFlat rejects a field that has the attributes of its complex type. Some libraries for Go accept that, but
// consumers in Java and Python could not parse the schema.
func (n *avroNormalizer) checkNotFlat(field map[string]any) {
	kind, _ := field["type"].(string)
	if attribute, ok := avroContents[kind]; ok && field[attribute] != nil {
		n.err = fmt.Errorf(`the field %q needs an object as its type, as in "type": {"type": %q, %q: ...}`, field["name"], kind, attribute)
	}
}

// dropImplied removes the attributes that libraries leave out when they print a schema.
func dropImplied(node map[string]any) {
	if node["doc"] == nil {
		delete(node, "doc")
	}
	if node["order"] == "ascending" {
		delete(node, "order")
	}
}

func normalizeAliases(node map[string]any, namespace string) {
	aliases, _ := node["aliases"].([]any)
	var names []string
	for _, alias := range aliases {
		names = append(names, formats.AvroName(namespace, fmt.Sprint(alias)))
	}
	if delete(node, "aliases"); names != nil {
		slices.Sort(names)
		node["aliases"] = names
	}
}
