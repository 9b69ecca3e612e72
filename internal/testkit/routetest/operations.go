package routetest

import (
	"cmp"
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// An operation is a route with one of its media types.
type operation struct {
	route, media    string
	target, example string
	shapes          []shape
}

func (o *operation) isRead() bool {
	return strings.HasPrefix(o.route, "GET ") || strings.HasPrefix(o.route, "HEAD ")
}

// An object is a part of an OpenAPI file, or of an example.
type object = map[string]any

// at returns the object at a path of keys, or nil.
func at(from any, keys ...string) object {
	found, _ := from.(object)
	if len(keys) == 0 {
		return found
	}
	return at(found[keys[0]], keys[1:]...)
}

func sortedKeys(o object) []string { return slices.Sorted(maps.Keys(o)) }

func readOperations(t *testing.T, s *Server) (operations []*operation) {
	t.Helper()
	var spec object
	text, err := os.ReadFile(s.Spec)
	if err = cmp.Or(err, yaml.Unmarshal(text, &spec)); err != nil || len(at(spec, "paths")) == 0 {
		t.Fatalf("%s has no paths: %v", s.Spec, err)
	}
	for _, path := range sortedKeys(at(spec, "paths")) {
		for _, method := range sortedKeys(at(spec, "paths", path)) {
			described := at(spec, "paths", path, method)
			if described == nil { // The parameters of a path are a list.
				continue
			}
			content := at(described, "requestBody", "content")
			if content == nil {
				content = object{"application/json": nil}
			}
			for _, media := range sortedKeys(content) {
				o := &operation{route: strings.ToUpper(method) + " " + path, media: media}
				target, body := s.Example(o.route)
				o.target, o.example = cmp.Or(target, path), cmp.Or(body, "{}")
				schema := at(content, media, "schema")
				if media == "application/jsonl" {
					schema = at(spec, "components", "schemas", s.LineSchema)
					o.shapes = []shape{{unit: o.example, separator: "\n"}}
				}
				var example any
				_ = json.Unmarshal([]byte(o.example), &example) // Other text gives the shapes no members.
				o.shapes = append(o.shapes, shapesOf(spec, schema, example, "", "")...)
				operations = append(operations, o)
			}
		}
	}
	return operations
}

// A shape is a body in which one part is repeated. A # in the unit becomes a counter.
type shape struct{ before, unit, separator, after string }

func (s shape) String() string { return s.before + s.unit + s.separator + "..." + s.after }

// fill returns the longest body of at most size bytes.
func (s shape) fill(size int) []byte {
	const counterBytes = 8
	body := append(make([]byte, 0, size), s.before...)
	head, tail, counted := strings.Cut(s.unit, "#")
	for i := int64(0); len(body)+len(s.unit)+counterBytes+len(s.after) < size; i++ {
		if body = append(body, head...); counted {
			body = append(strconv.AppendInt(body, i, 36), tail...)
		}
		body = append(body, s.separator...)
	}
	return append(body[:len(body)-len(s.separator)], s.after...)
}

// shapesOf inflates each array, object and string of a schema in turn. The other members come from
// the example, so that the body passes as many checks as possible.
func shapesOf(spec, schema object, example any, before, after string) (shapes []shape) {
	if reference, ok := schema["$ref"].(string); ok {
		return shapesOf(spec, at(spec, strings.Split(reference, "/")[1:]...), example, before, after)
	}
	for _, keyword := range []string{"allOf", "anyOf", "oneOf"} {
		parts, _ := schema[keyword].([]any)
		for _, part := range parts {
			shapes = append(shapes, shapesOf(spec, at(part), example, before, after)...)
		}
	}
	switch properties := at(schema, "properties"); {
	case schema["items"] != nil:
		shapes = append(shapes, shape{before + "[", "0", ",", "]" + after})
		if !testing.Short() {
			shapes = append(shapes, shape{before + "[", "{}", ",", "]" + after}, shape{before + "[", `"#"`, ",", "]" + after})
		}
		if list, _ := example.([]any); len(list) > 0 {
			example = list[0]
		}
		shapes = append(shapes, shapesOf(spec, at(schema, "items"), example, before+"[", "]"+after)...)
	case schema["type"] == "object" || properties != nil:
		if properties == nil || !testing.Short() {
			shapes = append(shapes, shape{before + openObject(example, ""), `"x#":0`, ",", "}" + after})
		}
		for _, name := range sortedKeys(properties) {
			opened := before + openObject(example, name) + strconv.Quote(name) + ":"
			shapes = append(shapes, shapesOf(spec, at(properties, name), at(example)[name], opened, "}"+after)...)
		}
	case schema != nil && !testing.Short():
		shapes = append(shapes, shape{before + `"`, strings.Repeat("a", 16), "", `"` + after})
	}
	return shapes
}

// openObject returns the start of an object with all members of the example but one.
func openObject(example any, without string) string {
	text := []byte("{")
	for _, name := range sortedKeys(at(example)) {
		if name != without {
			value, _ := json.Marshal(at(example)[name]) // It was parsed from JSON.
			text = append(text, strconv.Quote(name)+":"+string(value)+","...)
		}
	}
	return string(text)
}
