package deploy

import (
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

// mayOmit reports whether JSON may leave out a member. The options of a struct are stored with its last member.
func (m Members) mayOmit(member string) bool {
	outer := pathOf(member)
	if i := strings.IndexAny(outer[min(1, len(outer)):], ".[{"); i >= 0 {
		outer = outer[:i+1]
	}
	return slices.ContainsFunc(m, func(other string) bool { return isOptional(other) && isWithin(pathOf(other), outer) })
}

// lookUp reports whether a JSON value has a member, and whether an object on its path lacks it. Both can hold in a
// list, and neither holds in an empty one.
func lookUp(value any, path string) (found, missing bool) {
	visit := func(child any, rest string) {
		has, lacks := lookUp(child, rest)
		found, missing = found || has, missing || lacks
	}
	if path == "" {
		return true, false
	}
	switch value := value.(type) {
	case []any:
		for _, child := range value {
			if rest, isList := strings.CutPrefix(path, "[]"); isList {
				visit(child, rest)
			}
		}
	case map[string]any:
		rest, isMap := strings.CutPrefix(path, "{}")
		hasName := false
		for name, child := range value {
			if n := len(name) + 1; isMap {
				visit(child, rest)
			} else if len(path) >= n && strings.EqualFold(path[1:n], name) && (len(path) == n || strings.IndexByte(".[{", path[n]) >= 0) {
				hasName = true
				visit(child, path[n:])
			}
		}
		missing = missing || !isMap && !hasName
	}
	return found, missing
}
