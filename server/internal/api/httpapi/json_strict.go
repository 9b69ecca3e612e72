package httpapi

import (
	"fmt"
	"slices"
	"strings"
)

// namedMembers returns the values of a valid JSON object in the order of names, with nil for those
// that are absent or null. It rejects other members and repeated ones, because a misspelled
// condition must not make an append unconditional.
func namedMembers(what string, object []byte, names ...string) ([][]byte, error) {
	if object[skipSpace(object, 0)] != '{' {
		return nil, fmt.Errorf("%s must be a json object with %s", what, strings.Join(names, ", "))
	}
	values := make([][]byte, len(names))
	for quoted, value := range objectMembers(object) {
		name := textOf(quoted)
		switch i := slices.Index(names, name); {
		case i < 0:
			return nil, fmt.Errorf("%s has the member %q; it may have only %s", what, truncate(name), strings.Join(names, ", "))
		case values[i] != nil:
			return nil, fmt.Errorf("%s has the member %s twice", what, name)
		default:
			values[i] = value
		}
	}
	for i := range values {
		if string(values[i]) == "null" {
			values[i] = nil
		}
	}
	return values, nil
}

// parseArray parses the elements of a valid JSON array, which may be nil.
func parseArray[T any](name string, array []byte, limit int, parse func([]byte) (T, error)) (list []T, _ error) {
	if array == nil {
		return nil, nil
	}
	if array[0] != '[' {
		return nil, fmt.Errorf("%s must be a json array", name)
	}
	for element := range elements(array) {
		if len(list) == limit {
			return nil, fmt.Errorf("more than %d %s in one list", limit, name)
		}
		parsed, err := parse(element)
		if err != nil {
			return nil, err
		}
		list = append(list, parsed)
	}
	return list, nil
}
