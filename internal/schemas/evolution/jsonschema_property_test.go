package evolution

import (
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"pgregory.net/rapid"
)

func TestCompatibleJSONSchemaReadsValues(t *testing.T) {
	checkPairs(t, "JSON", generateJSONSchema, func(t *rapid.T, reader, writer string, random *rand.Rand) string {
		read, written := validator(t, reader), validator(t, writer)
		for range 200 {
			if value := generateJSON(random, 3); written.Validate(value) == nil && read.Validate(value) != nil {
				text, _ := json.Marshal(value)
				return string(text)
			}
		}
		return ""
	})
}

func validator(t *rapid.T, text string) *jsonschema.Schema {
	document, err := jsonschema.UnmarshalJSON(strings.NewReader(text))
	compiler := jsonschema.NewCompiler()
	if err != nil || compiler.AddResource("test:///schema", document) != nil {
		t.Fatalf("read %s: %v", text, err)
	}
	return compiler.MustCompile("test:///schema")
}

// The names and values are few, so that random values often tell two schemas apart.
var (
	jsonNames   = []string{"a", "b", "ab"}
	jsonScalars = []any{nil, true, -1.0, 0.0, 0.5, 1.0, 1.5, 2.0, 3.0, 4.0, "", "a", "b", "ab", "abc"}
)

func generateJSON(random *rand.Rand, depth int) any {
	switch choice := random.IntN(2 + 2*depth); {
	case choice < 2 || depth < 3 && choice%2 == 0:
		return jsonScalars[random.IntN(len(jsonScalars))]
	case choice < 4:
		items := []any{}
		for range random.IntN(4) {
			items = append(items, generateJSON(random, depth-1))
		}
		return items
	}
	object := map[string]any{}
	for range random.IntN(4) {
		object[append(jsonNames, "c", "ac")[random.IntN(5)]] = generateJSON(random, depth-1)
	}
	return object
}

func generateJSONSchema(d dice) string {
	root := generateKeywords(d.at(1), 2, false)
	root["$defs"] = map[string]any{"x": generateKeywords(d.at(2), 1, false)}
	text, _ := json.Marshal(root)
	return string(text)
}

// generateKeywords writes a $ref only within a part of the value, where it cannot loop.
func generateKeywords(d dice, depth int, isPart bool) map[string]any {
	s := map[string]any{}
	child := func(part int, isPart bool) any {
		if choice := d.roll(part+1000, 10); choice < 2 {
			return choice == 0
		}
		return generateKeywords(d.at(part), depth-1, isPart)
	}
	maybe := func(part, odds int, keyword string, value func() any) {
		if d.roll(part+2000, odds) == 0 {
			s[keyword] = value()
		}
	}
	among := func(part, odds int, keyword string, values ...any) {
		maybe(part, odds, keyword, func() any { return pick(d, part, values...) })
	}
	group := d.roll(0, 3+4*min(depth, 1))
	switch group {
	case 0:
		among(1, 2, "type", "integer", "number", []string{"integer", "null"}, []string{"number", "string"})
		for i, keyword := range []string{"minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"} {
			among(2+i, 5, keyword, 0.5, 1, 1.5, 2, 3)
		}
	case 1:
		among(1, 2, "type", "string", "boolean", "null", []string{"string", "null"})
		among(2, 4, "minLength", 1, 2)
		among(3, 4, "maxLength", 1, 2)
		among(4, 4, "pattern", "^a", "b$")
	case 2:
		among(1, 2, "enum", []any{"a", "b"}, []any{"a", 1, nil}, []any{1, 1.5, 2}, []any{[]any{}, []any{1}, map[string]any{}, map[string]any{"a": 1}})
		among(2, 4, "const", "a", 1, true, []any{})
	case 3:
		among(1, 2, "type", "array")
		maybe(2, 2, "items", func() any { return child(2, true) })
		maybe(3, 3, "prefixItems", func() any { return []any{child(3, true), child(4, true)}[:1+d.roll(4, 2)] })
		among(5, 4, "minItems", 1, 2)
		among(6, 4, "maxItems", 0, 1, 2)
		among(7, 5, "uniqueItems", true)
		maybe(8, 8, "contains", func() any { return child(8, true) })
		among(9, 8, "minContains", 0, 2)
		among(10, 6, "unevaluatedItems", false, map[string]any{"type": "string"})
	case 4, 5:
		among(1, 2, "type", "object")
		properties, patterns := map[string]any{}, map[string]any{}
		for i, name := range jsonNames {
			if d.roll(20+i, 2) == 0 {
				properties[name] = child(20+i, true)
			}
			if d.roll(30+i, 10) == 0 {
				patterns["^"+name] = child(30+i, true)
			}
		}
		s["properties"], s["patternProperties"] = properties, patterns
		maybe(2, 2, "additionalProperties", func() any { return pick(d, 2, false, child(2, true)) })
		among(3, 3, "required", []string{"a"}, []string{"b"}, []string{"b", "a"})
		among(4, 10, "minProperties", 1, 2)
		among(5, 10, "maxProperties", 1, 2)
		among(6, 10, "dependentRequired", map[string]any{"a": []string{"b"}}, map[string]any{"b": []string{"ab", "a"}})
		maybe(7, 10, "dependentSchemas", func() any { return map[string]any{"a": child(7, isPart)} })
		maybe(8, 10, "propertyNames", func() any { return child(8, true) })
		among(9, 10, "unevaluatedProperties", false)
	}
	if odds := 12; depth > 0 {
		if group == 6 {
			odds = 3
		}
		for i, keyword := range []string{"allOf", "anyOf", "oneOf"} {
			maybe(40+i, odds, keyword, func() any { return []any{child(43, isPart), child(44, isPart), child(45, isPart)}[:1+d.roll(40+i, 3)] })
		}
		maybe(50, 2*odds, "not", func() any { return child(50, isPart) })
		if maybe(51, 2*odds, "if", func() any { return child(51, isPart) }); s["if"] != nil {
			s["then"], s["else"] = child(52, isPart), child(53, isPart)
		}
	}
	if isPart {
		among(60, 8, "$ref", "#", "#/$defs/x")
	}
	return s
}
