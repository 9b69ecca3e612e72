package evolution

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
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
	return tree, d.checkLimits(tree, 0)
}

var errTooDeep = formats.LimitError(fmt.Sprintf("its JSON is nested more than %d levels deep", maxJSONDepth))

func (d *jsonDecoder) checkLimits(tree any, depth int) error {
	if depth > maxJSONDepth {
		return errTooDeep
	}
	if d.values++; d.values > maxJSONValues {
		return formats.LimitError(fmt.Sprintf("its JSON has more than %d values", maxJSONValues))
	}
	var children []any
	switch node := tree.(type) {
	case json.Number:
		_, exponent, _ := strings.Cut(strings.ToLower(string(node)), "e")
		if power, _ := strconv.Atoi(exponent); len(node) > maxDigits || power > maxDigits || power < -maxDigits {
			return formats.LimitError(fmt.Sprintf("the number %.20s has more than %d digits", node, maxDigits))
		}
	case []any:
		children = node
	case map[string]any:
		children = slices.Collect(maps.Values(node))
	}
	for _, child := range children {
		if err := d.checkLimits(child, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// mapNumbers replaces the numbers in a tree.
func mapNumbers(tree any, replace func(json.Number) any) any {
	switch node := tree.(type) {
	case json.Number:
		return replace(node)
	case []any:
		for i := range node {
			node[i] = mapNumbers(node[i], replace)
		}
	case map[string]any:
		for key := range node {
			node[key] = mapNumbers(node[key], replace)
		}
	}
	return tree
}

// spellExactly gives equal numbers one spelling, since JavaScript prints 1.0 as 1, and Java 0.0000001 as 1E-7.
func spellExactly(number json.Number) any {
	const maxZeros = 20
	mantissa, exponent, _ := strings.Cut(strings.ToLower(string(number)), "e")
	unsigned := strings.TrimPrefix(mantissa, "-")
	whole, fraction, _ := strings.Cut(unsigned, ".")
	padded := strings.TrimLeft(whole+fraction, "0")
	digits, sign := strings.TrimRight(padded, "0"), mantissa[:len(mantissa)-len(unsigned)]
	power, _ := strconv.Atoi(exponent)
	switch power += len(padded) - len(digits) - len(fraction); {
	case digits == "":
		return json.Number("0")
	case power >= 0 && power <= maxZeros:
		return json.Number(sign + digits + strings.Repeat("0", power))
	case power < 0 && -power < len(digits):
		return json.Number(sign + digits[:len(digits)+power] + "." + digits[len(digits)+power:])
	case power < 0 && -power <= maxZeros:
		return json.Number(sign + "0." + strings.Repeat("0", -power-len(digits)) + digits)
	}
	return json.Number(fmt.Sprint(sign, digits, "e", power))
}
