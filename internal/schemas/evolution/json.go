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
	maxJSONDepth  = 200
	maxJSONValues = 100_000
	// maxDigits bounds the length and the exponent of a number, because numbers are compared exactly.
	maxDigits = 400
)

// A jsonDecoder decodes the sources of an Avro or JSON schema, and counts their values.
type jsonDecoder struct{ values int }

// decode returns a tree whose numbers are json.Numbers.
func (d *jsonDecoder) decode(text string) (any, error) {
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
	return d.normalize(tree, 0)
}

var errTooDeep = formats.LimitError(fmt.Sprintf("its JSON is nested more than %d levels deep", maxJSONDepth))

// normalize checks the limits, and turns 1.0 into 1, as clients in JavaScript do.
func (d *jsonDecoder) normalize(tree any, depth int) (_ any, err error) {
	if depth > maxJSONDepth {
		return nil, errTooDeep
	}
	if d.values++; d.values > maxJSONValues {
		return nil, formats.LimitError(fmt.Sprintf("its JSON has more than %d values", maxJSONValues))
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
			if node[i], err = d.normalize(node[i], depth+1); err != nil {
				return nil, err
			}
		}
	case map[string]any:
		for key := range node {
			if node[key], err = d.normalize(node[key], depth+1); err != nil {
				return nil, err
			}
		}
	}
	return tree, nil
}
