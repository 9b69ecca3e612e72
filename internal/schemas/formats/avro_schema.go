package formats

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/avro"

	"github.com/stela-db/stela/internal/schemas"
)

const (
	// The library allows one definition for each name, and references may bring several. It therefore parses
	// each source alone, with a marker for each use of a name. A marker has that name as its doc.
	markerPrefix = "@use."
	maxMarkers   = 50_000
	// A source may also repeat a definition. The library then sees the name with this suffix and a number.
	repeatSuffix = "@repeat"
	// Nested defaults take the library exponential time, so it sees only this property, which is an index into hidden.
	hiddenProperty = "@hidden"
)

var avroKinds = strings.Fields("null boolean int long float double bytes string record error enum fixed array map")

// avroNames has named types by their full names.
type avroNames map[string]*avro.SchemaNode

// An avroLinker joins the sources of a schema into one type, which may have cycles.
type avroLinker struct {
	defined     []avroNames               // by source
	first, last avroNames                 // the first and the last definition in any source
	uses        []*avro.SchemaNode        // the markers of the present source
	repeats     []*avro.SchemaNode        // the definitions in the present source that are not the first of their name
	shortNames  map[string]int            // counts the definitions in the present source by their names without a namespace
	unions      map[*avro.SchemaNode]bool // true for those that write the name of a record before its fields
	hidden      []avro.SchemaField        // the defaults and aliases of types and fields
	markers     int
	err         error
}

func newAvroLinker() *avroLinker {
	return &avroLinker{first: avroNames{}, last: avroNames{}, unions: map[*avro.SchemaNode]bool{}}
}

// LinkAvro returns the type of the last source. Each use of a named type is a shallow copy of its definition, so the
// result may have cycles. Names and aliases of types are full names. Defaults are unchecked JSON, with json.Number.
func LinkAvro(sources []schemas.Source) (*avro.SchemaNode, error) {
	return newAvroLinker().parse(sources)
}

// parse returns the type of the last source.
func (l *avroLinker) parse(sources []schemas.Source) (root *avro.SchemaNode, _ error) {
	for i, source := range sources {
		var tree any
		decoder := json.NewDecoder(strings.NewReader(source.Text))
		decoder.UseNumber()
		if err := decoder.Decode(&tree); err != nil {
			return nil, err
		}
		l.shortNames = map[string]int{}
		text, err := json.Marshal(l.normalize(tree))
		if err := cmp.Or(l.err, err); err != nil {
			return nil, err
		}
		// Registries accept names that the specification does not, such as those with dashes.
		schema, err := avro.Parse(string(text), avro.WithLaxNames(func(string) error { return nil }))
		if err != nil {
			return nil, err
		}
		root, l.defined, l.uses, l.repeats = schema.Root(), append(l.defined, avroNames{}), nil, nil
		l.collect(root, "")
		if err := l.link(l.scopes(sources, i)); err != nil {
			return nil, err
		}
	}
	for union := range l.unions {
		kinds := map[string]int{}
		for i := range union.Branches {
			kinds[union.Branches[i].Type]++
		}
		isOptional := len(union.Branches) == 2 && kinds["null"] == 1
		l.unions[union] = kinds["record"]+kinds["error"] > 1 || union == root && !isOptional
	}
	return root, nil
}

// normalize returns the JSON of a type in a form that the library accepts without other sources.
func (l *avroLinker) normalize(node any) any {
	switch node := node.(type) {
	case string:
		if slices.Contains(avroKinds, node) {
			break
		}
		if l.markers++; l.markers > maxMarkers {
			l.err = LimitError(fmt.Sprintf("it refers to types more than %d times", maxMarkers))
			break
		}
		return map[string]any{"type": "fixed", "size": 0, "name": fmt.Sprint(markerPrefix, l.markers), "doc": node}
	case []any:
		for i := range node {
			node[i] = l.normalize(node[i])
		}
	case map[string]any:
		if kind, _ := node["type"].(string); !slices.Contains(avroKinds, kind) {
			return l.normalize(node["type"])
		}
		l.prune(node)
		if name, ok := node["name"].(string); ok {
			short := name[strings.LastIndexByte(name, '.')+1:]
			if l.shortNames[short]++; l.shortNames[short] > 1 {
				node["name"] = fmt.Sprint(name, repeatSuffix, l.shortNames[short])
			}
		}
	}
	return node
}

// prune normalizes the attributes of a type or a field.
func (l *avroLinker) prune(object map[string]any) {
	l.hide(object)
	for key, child := range object {
		switch key {
		case "default", "aliases", "order":
			delete(object, key)
		case "name", "namespace":
			if name, isText := child.(string); !isText {
				delete(object, key)
			} else if len(name) > maxNameBytes {
				l.err = errLongName
			}
		case "type", "items", "values":
			object[key] = l.normalize(child)
		case "fields":
			fields, _ := child.([]any)
			for _, field := range fields {
				attributes, _ := field.(map[string]any)
				l.prune(attributes)
			}
		}
	}
	// The specification says to ignore an invalid decimal, but the library rejects the whole schema.
	decimal := avro.SchemaNode{Type: "bytes", Props: object}
	if size, err := strconv.Atoi(fmt.Sprint(object["size"])); err == nil && object["type"] == "fixed" {
		decimal.Type, decimal.Size = "fixed", size
	}
	if object["logicalType"] == "decimal" && !decimal.OkLogicalType() {
		delete(object, "logicalType")
	}
}

// hide sets aside the default and the aliases of a type or a field.
func (l *avroLinker) hide(object map[string]any) {
	var hidden avro.SchemaField
	hidden.Default, hidden.HasDefault = object["default"]
	aliases, _ := object["aliases"].([]any)
	for _, alias := range aliases {
		if alias, ok := alias.(string); ok {
			hidden.Aliases = append(hidden.Aliases, alias)
		}
	}
	if delete(object, hiddenProperty); hidden.HasDefault || hidden.Aliases != nil {
		object[hiddenProperty], l.hidden = strconv.Itoa(len(l.hidden)), append(l.hidden, hidden)
	}
}

// reveal returns what hide has set aside.
func (l *avroLinker) reveal(properties map[string]any) avro.SchemaField {
	text, _ := properties[hiddenProperty].(string)
	if i, err := strconv.Atoi(text); err == nil {
		return l.hidden[i]
	}
	return avro.SchemaField{}
}

// collect notes the definitions, markers and unions in a type, and removes invalid logical types.
func (l *avroLinker) collect(node *avro.SchemaNode, namespace string) {
	if !node.OkLogicalType() {
		node.LogicalType = ""
	}
	name, _, _ := strings.Cut(AvroName(node.Namespace, node.Name), repeatSuffix)
	switch node.Name = ""; node.Type {
	case "record", "error", "enum", "fixed":
		if strings.HasPrefix(name, markerPrefix) {
			node.Namespace, l.uses = namespace, append(l.uses, node)
			return
		}
		hidden := l.reveal(node.Props)
		node.Name, namespace = name, AvroNamespace(name)
		node.EnumDefault, node.HasEnumDefault = hidden.Default.(string)
		for _, alias := range hidden.Aliases {
			node.Aliases = append(node.Aliases, AvroName(namespace, alias))
		}
		if defined := l.defined[len(l.defined)-1]; defined[name] != nil {
			l.repeats = append(l.repeats, node)
		} else {
			defined[name], l.first[name], l.last[name] = node, cmp.Or(l.first[name], node), node
		}
		for i := range node.Fields {
			field := &node.Fields[i]
			hidden = l.reveal(field.Props)
			field.Default, field.HasDefault, field.Aliases = hidden.Default, hidden.HasDefault, hidden.Aliases
			l.collect(&field.Type, namespace)
		}
	case "array":
		l.collect(node.Items, namespace)
	case "map":
		l.collect(node.Values, namespace)
	case "union":
		l.unions[node] = false
		for i := range node.Branches {
			l.collect(&node.Branches[i], namespace)
		}
	}
}

// scopes returns where a source finds names. Its nearest references come first, because others may have
// another version of a type.
func (l *avroLinker) scopes(sources []schemas.Source, source int) (scopes []avroNames) {
	for order := []int{source}; len(scopes) < len(order); {
		next := order[len(scopes)]
		scopes = append(scopes, l.defined[next])
		for _, i := range sources[next].References {
			if !slices.Contains(order, i) {
				order = append(order, i)
			}
		}
	}
	return append(scopes, l.last)
}

func (l *avroLinker) link(scopes []avroNames) error {
	for _, use := range l.uses {
		name := AvroName(use.Namespace, use.Doc)
		if l.last[name] == nil {
			name = use.Doc
		}
		i := slices.IndexFunc(scopes, func(names avroNames) bool { return names[name] != nil })
		if i < 0 {
			return fmt.Errorf("it does not define the type %q", use.Doc)
		}
		*use = *scopes[i][name]
	}
	for _, repeat := range l.repeats {
		if !decodeAlike(repeat, scopes[0][repeat.Name]) {
			return fmt.Errorf("it has different definitions of the type %q", repeat.Name)
		}
	}
	return nil
}

// decodeAlike compares two types. It compares the named types within them only by name, since their own
// repeats are checked too.
func decodeAlike(a, b *avro.SchemaNode) bool {
	inner := func(a, b *avro.SchemaNode) bool {
		return a == b || a != nil && b != nil && a.Name == b.Name && (a.Name != "" || decodeAlike(a, b))
	}
	return a.Type == b.Type && a.LogicalType == b.LogicalType && a.Scale == b.Scale && a.Size == b.Size &&
		slices.Equal(a.Symbols, b.Symbols) && inner(a.Items, b.Items) && inner(a.Values, b.Values) &&
		slices.EqualFunc(a.Branches, b.Branches, func(a, b avro.SchemaNode) bool { return inner(&a, &b) }) &&
		slices.EqualFunc(a.Fields, b.Fields, func(a, b avro.SchemaField) bool { return a.Name == b.Name && inner(&a.Type, &b.Type) })
}

// AvroName returns the full name for which a name stands within a namespace.
func AvroName(namespace, name string) string {
	if !strings.Contains(name, ".") {
		name = namespace + "." + name
	}
	return strings.TrimPrefix(name, ".")
}

// AvroNamespace returns the namespace in a full name.
func AvroNamespace(name string) string { return name[:max(0, strings.LastIndexByte(name, '.'))] }
