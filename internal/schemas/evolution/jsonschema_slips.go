package evolution

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// A shape is what a keyword's value must look like in any draft.
type shape int

const (
	aText shape = iota
	aFlag
	aNumber
	aBound // a number, or a flag in draft 4
	aSize
	aList
	aNameList
	aSchema
	aSchemaList
	aSchemaOrList
	aSchemaMap
)

// anyType marks a keyword that restricts values of all types, and noType one that restricts none.
const anyType, noType = "any", ""

type keyword struct {
	shape     shape
	restricts string // the type of the values
}

var keywords = func() map[string]keyword {
	table := map[string]keyword{}
	for k, names := range map[keyword]string{
		{aText, noType}:          "title description $comment $id id $anchor contentEncoding contentMediaType",
		{aFlag, noType}:          "deprecated readOnly writeOnly",
		{aList, noType}:          "examples",
		{aSchema, noType}:        "contentSchema",
		{aSchemaMap, noType}:     "definitions $defs",
		{aText, anyType}:         "$ref",
		{aList, anyType}:         "enum",
		{aSchema, anyType}:       "not if then else",
		{aSchemaList, anyType}:   "allOf anyOf oneOf",
		{aText, "string"}:        "pattern format",
		{aSize, "string"}:        "minLength maxLength",
		{aNumber, "number"}:      "minimum maximum multipleOf",
		{aBound, "number"}:       "exclusiveMinimum exclusiveMaximum",
		{aFlag, "array"}:         "uniqueItems",
		{aSize, "array"}:         "minItems maxItems minContains maxContains",
		{aSchema, "array"}:       "additionalItems contains unevaluatedItems",
		{aSchemaList, "array"}:   "prefixItems",
		{aSchemaOrList, "array"}: "items",
		{aSize, "object"}:        "minProperties maxProperties",
		{aNameList, "object"}:    "required",
		{aSchema, "object"}:      "additionalProperties propertyNames unevaluatedProperties",
		{aSchemaMap, "object"}:   "properties patternProperties dependencies dependentSchemas",
	} {
		for name := range strings.FieldsSeq(names) {
			table[name] = k
		}
	}
	return table
}()

var jsonTypes = []any{"object", "array", "string", "integer", "number", "boolean", "null"}

// A mender removes from one source what the metaschemas forbid, because other registries hold such schemas. Most slips
// change nothing for a validator, such as a repeated name in required. The others are flaws, which bar only a new schema.
type mender struct {
	targets  map[string]bool // the last parts of the pointers in the source's references
	ids      map[string]bool
	isDraft4 bool // That draft has no boolean schemas.
	flaw     error
}

var pointerEnd = regexp.MustCompile(`"\$ref":"[^"]*[/#]([^"/#]*)"`)

// mendSource returns a valid form of a source's tree, and its first flaw. The text is the tree's, without white space.
func mendSource(tree any, text []byte) (_ any, flaw error) {
	m := mender{targets: map[string]bool{}, ids: map[string]bool{}}
	root, _ := tree.(map[string]any)
	m.isDraft4 = strings.Contains(fmt.Sprint(root["$schema"]), "draft-04")
	for _, match := range pointerEnd.FindAllSubmatch(text, -1) {
		m.targets[string(match[1])] = true
	}
	tree = m.mend(tree, "", true)
	return tree, m.flaw
}

// mend returns a valid schema. A flaw counts only if the schema is used.
func (m *mender) mend(tree any, path string, isUsed bool) any {
	object, isObject := tree.(map[string]any)
	if !isObject {
		allows, isFlag := tree.(bool)
		m.note(isUsed && !isFlag, path, "a schema must be an object or a boolean")
		switch {
		case isFlag && (!m.isDraft4 || strings.HasSuffix(path, "/additionalProperties") || strings.HasSuffix(path, "/additionalItems")):
			return tree
		case isFlag && !allows:
			return map[string]any{"not": map[string]any{}}
		}
		return map[string]any{}
	}
	types := m.mendTypes(object, path, isUsed)
	for _, name := range slices.Sorted(maps.Keys(object)) {
		k, isKnown := keywords[name]
		if !isKnown {
			if name != "const" && name != "default" {
				m.mendTargets(object, name, path)
			}
			continue
		}
		applies := k.restricts == anyType || k.restricts != noType && (types == nil || slices.Contains(types, any(k.restricts)) ||
			k.restricts == "number" && slices.Contains(types, "integer"))
		counts := isUsed && applies && (name == "$ref" || object["$ref"] == nil)
		if !k.shape.fits(object[name]) {
			m.note(counts, path+"/"+name, "the value has the wrong type")
			delete(object, name)
		} else if object[name] = m.mendValue(name, object[name], path+"/"+name, counts); object[name] == nil {
			delete(object, name)
		}
	}
	for flag, bound := range map[string]string{"exclusiveMinimum": "minimum", "exclusiveMaximum": "maximum"} {
		if aFlag.fits(object[flag]) && object[bound] == nil {
			delete(object, flag)
		}
	}
	for _, name := range []string{"enum", "anyOf", "oneOf"} {
		if list, ok := object[name].([]any); ok && len(list) == 0 {
			delete(object, name)
			object["not"] = map[string]any{} // No value fits.
		}
	}
	return object
}

// mendTargets mends the schemas in a member that is no keyword, such as OpenAPI's components, to which a $ref points.
func (m *mender) mendTargets(parent map[string]any, name, path string) {
	member, isObject := parent[name].(map[string]any)
	if isObject && m.targets[name] {
		m.mend(member, path+"/"+name, false)
		return
	}
	for _, key := range slices.Sorted(maps.Keys(member)) {
		m.mendTargets(member, key, path+"/"+name)
	}
}

func (m *mender) note(counts bool, path, problem string) {
	if counts && m.flaw == nil {
		m.flaw = fmt.Errorf("at '%.400s': %s", path, problem)
	}
}

// mendTypes returns the types that a schema names, or nil.
func (m *mender) mendTypes(object map[string]any, path string, isUsed bool) []any {
	value, hasType := object["type"]
	types, isList := value.([]any)
	if !isList {
		types = []any{value}
	}
	types = distinct(types)
	if len(types) == 0 || slices.ContainsFunc(types, func(t any) bool { return !aText.fits(t) || !slices.Contains(jsonTypes, t) }) {
		m.note(hasType && isUsed && len(types) > 0 && object["$ref"] == nil, path+"/type", fmt.Sprintf("a type must be one of %v", jsonTypes))
		delete(object, "type")
		return nil
	}
	if isList {
		object["type"] = types
	}
	return types
}

func (s shape) fits(value any) bool {
	switch value := value.(type) {
	case string:
		return s == aText
	case bool:
		return s == aFlag || s == aBound || s == aSchema || s == aSchemaOrList
	case json.Number:
		return s == aNumber || s == aBound || s == aSize && !strings.Contains(string(value), ".") && !strings.Contains(string(value), "e-")
	case []any:
		return s == aList || s == aSchemaList || s == aSchemaOrList || s == aNameList && !slices.ContainsFunc(value, func(v any) bool { return !aText.fits(v) })
	case map[string]any:
		return s == aSchema || s == aSchemaOrList || s == aSchemaMap
	}
	return false
}

// mendValue returns the valid form of a keyword's value, which has the right shape, or nil to remove the keyword.
func (m *mender) mendValue(name string, value any, path string, isUsed bool) any {
	k := keywords[name]
	switch value := value.(type) {
	case string:
		// Generators repeat ids, or make them from names with any characters, or from pointers.
		if name == "$id" || name == "id" {
			id, err := url.Parse(value)
			if err != nil || m.ids[name+value] || strings.Trim(value, "#") == "" || value[0] == '#' && !m.targets[id.Fragment] {
				return nil
			}
			m.ids[name+value] = true
		}
	case bool:
		if k.shape == aSchema || k.shape == aSchemaOrList {
			return m.mend(value, path, isUsed)
		}
	case json.Number:
		if isNegative := value[0] == '-'; k.shape == aSize && isNegative || name == "multipleOf" && (isNegative || value == "0") {
			return nil
		}
	case []any:
		switch {
		case len(value) == 0 && name != "enum" && name != "anyOf" && name != "oneOf":
			return nil
		case k.shape == aList || k.shape == aNameList:
			return distinct(value)
		}
		for i := range value {
			value[i] = m.mend(value[i], fmt.Sprint(path, "/", i), isUsed)
		}
	case map[string]any:
		if k.shape != aSchemaMap {
			return m.mend(value, path, isUsed)
		}
		for _, key := range slices.Sorted(maps.Keys(value)) {
			if names, isList := value[key].([]any); isList && name == "dependencies" {
				value[key] = map[string]any{"required": names}
			}
			value[key] = m.mend(value[key], path+"/"+key, isUsed || k.restricts == noType && m.targets[key])
		}
	}
	return value
}

func distinct(list []any) []any {
	seen := map[string]bool{}
	return slices.DeleteFunc(list, func(item any) bool {
		text, _ := json.Marshal(item) // The item has been decoded from JSON.
		isRepeat := seen[string(text)]
		seen[string(text)] = true
		return isRepeat
	})
}
