package deploy

import (
	"encoding/json"
	"slices"
	"strings"
)

// Members has the path, the Go kind and the JSON options of each value in a type's JSON, such as
// ".lines[].sku string omitempty". Paths are compared without regard to case, as JSON is decoded.
type Members []string

func pathOf(member string) string {
	path, _, _ := strings.Cut(member, " ")
	return path
}

// nameOf returns a member's path as messages and declarations spell it.
func nameOf(member string) string { return strings.TrimPrefix(pathOf(member), ".") }

func isOptional(member string) bool {
	return strings.Contains(strings.TrimPrefix(member, pathOf(member)), "omit")
}

// isWithin reports whether a path is that of parent, or of a value inside it.
func isWithin(path, parent string) bool {
	rest, found := strings.CutPrefix(strings.ToLower(path), strings.ToLower(parent))
	return found && (rest == "" || strings.IndexAny(rest, ".[{") == 0)
}

// Has reports whether a member with this name exists, as a value or with members of its own.
func (m Members) Has(name string) bool {
	return slices.ContainsFunc(m, func(member string) bool { return isWithin(nameOf(member), name) })
}

// without returns the members for which other has no place.
func (m Members) without(other Members) Members {
	return slices.DeleteFunc(slices.Clone(m), func(member string) bool {
		return slices.ContainsFunc(other, func(place string) bool {
			return isWithin(pathOf(member), pathOf(place)) || isWithin(pathOf(place), pathOf(member))
		})
	})
}

// retyped returns the name of a member that other has with another type.
func (m Members) retyped(other Members) (string, bool) {
	gone := m.without(other)
	options := strings.NewReplacer("omitempty", "", "omitzero", "", ",", "", " ", "")
	for _, member := range m {
		isSame := func(now string) bool { return strings.EqualFold(options.Replace(member), options.Replace(now)) }
		if !slices.Contains(gone, member) && !slices.ContainsFunc(other, isSame) {
			return nameOf(member), true
		}
	}
	return "", false
}

// anyIn reports whether a JSON value has one of the members.
func (m Members) anyIn(data []byte) bool {
	var value any
	return json.Unmarshal(data, &value) == nil &&
		slices.ContainsFunc(m, func(member string) bool { return contains(value, strings.ToLower(pathOf(member))) })
}

func contains(value any, path string) bool {
	below := func(step string, child any) bool {
		rest, found := strings.CutPrefix(path, step)
		return found && contains(child, rest)
	}
	switch value := value.(type) {
	case []any:
		if slices.ContainsFunc(value, func(child any) bool { return below("[]", child) }) {
			return true
		}
	case map[string]any:
		for name, child := range value {
			if below("."+strings.ToLower(name), child) || below("{}", child) {
				return true
			}
		}
	}
	return path == ""
}
