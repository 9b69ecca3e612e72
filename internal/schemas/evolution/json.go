package evolution

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/stela-db/stela/internal/schemas/formats"
)

const (
	maxJSONDepth = 200
	// maxDigits bounds the length and the exponent of a number, because numbers are compared exactly.
	maxDigits = 400
)

// decodeJSON returns the tree of an Avro or JSON schema. Its numbers are json.Numbers.
func decodeJSON(text string) (any, error) {
	var tree any
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&tree); err != nil {
		if strings.Contains(err.Error(), "exceeded max depth") {
			return nil, errTooDeep
		}
		return nil, fmt.Errorf("it is not JSON: %w", err)
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("it has more text after its JSON, at byte %d", decoder.InputOffset())
	}
	return normalizeJSON(tree, 0)
}

var errTooDeep = formats.LimitError(fmt.Sprintf("its JSON is nested more than %d levels deep", maxJSONDepth))

// normalizeJSON checks the limits, and turns 1.0 into 1, as clients in JavaScript do.
func normalizeJSON(tree any, depth int) (_ any, err error) {
	if depth > maxJSONDepth {
		return nil, errTooDeep
	}
	switch node := tree.(type) {
	case json.Number:
		digits, exponent, _ := strings.Cut(strings.ToLower(string(node)), "e")
		if power, _ := strconv.Atoi(exponent); len(node) > maxDigits || power > maxDigits || power < -maxDigits {
			return nil, formats.LimitError(fmt.Sprintf("the number %.20s has more than %d digits", node, maxDigits))
		}
		if exponent == "" && strings.Contains(digits, ".") {
			return json.Number(strings.TrimSuffix(strings.TrimRight(digits, "0"), ".")), nil
		}
	case []any:
		for i := range node {
			if node[i], err = normalizeJSON(node[i], depth+1); err != nil {
				return nil, err
			}
		}
	case map[string]any:
		for key := range node {
			if node[key], err = normalizeJSON(node[key], depth+1); err != nil {
				return nil, err
			}
		}
	}
	return tree, nil
}
