package browse

import (
	"encoding/json"
	"errors"
	"strconv"
	"strings"

	"github.com/tidwall/gjson"
)

// maxFieldDepth bounds the levels that a search enters, because each level reads its text again.
const maxFieldDepth = 16

// A Field is a condition on JSON: a path has a value, or exists.
type Field struct {
	inKey    bool
	path     string // each name follows a dot; empty for the whole key
	value    string
	number   string // canonicalNumber of value
	hasValue bool
}

// ParseField parses PATH or PATH=VALUE, and returns nil for an empty text. A path has names or indexes
// between dots, and starts with @key to look into the key.
func ParseField(text string) (*Field, error) {
	if text == "" {
		return nil, nil
	}
	path, value, hasValue := strings.Cut(text, "=")
	if spaced := strings.TrimRight(path, " "); spaced != path {
		path, value = spaced, strings.TrimLeft(value, " ")
	}
	path = "." + strings.TrimPrefix(strings.TrimPrefix(path, "$."), ".")
	if strings.Contains(path+".", "..") || strings.ContainsAny(path, "<>![]*") || strings.HasPrefix(value, "=") {
		return nil, errors.New("write a path, or a path and the value that it equals, as in customer.name=Ada or items.0.count=2")
	}
	if strings.Count(path, ".") > maxFieldDepth {
		return nil, errors.New("the path is too long; search for a text instead")
	}
	f := &Field{path: path, value: value, number: canonicalNumber(value), hasValue: hasValue}
	if strings.HasPrefix(path+".", ".@key.") {
		f.path, f.inKey = strings.CutPrefix(path, ".@key")
	}
	return f, nil
}

func (f *Field) in(text []byte) bool {
	return f.below(gjson.ParseBytes(text), f.path, 0) && json.Valid(text)
}

// below follows the rest of the path. An array matches if any of its elements does.
func (f *Field) below(node gjson.Result, path string, depth int) (found bool) {
	if path == "" && (!f.hasValue || f.equals(node)) {
		return true
	}
	if node.Type != gjson.JSON || depth == maxFieldDepth {
		return false
	}
	index := 0
	node.ForEach(func(key, child gjson.Result) bool {
		name := key.Str
		if node.IsArray() {
			name, index = strconv.Itoa(index), index+1
		}
		// A name may have dots itself.
		if rest, ok := strings.CutPrefix(path, "."+name); ok && (rest == "" || rest[0] == '.') {
			found = f.below(child, rest, depth+1)
		} else if node.IsArray() {
			found = f.below(child, path, depth+1)
		}
		return !found
	})
	return found
}

func (f *Field) equals(node gjson.Result) bool {
	return node.Raw == f.value || node.Type == gjson.String && node.Str == f.value ||
		node.Type == gjson.Number && f.number != "" && canonicalNumber(node.Raw) == f.number
}

// canonicalNumber returns one text for all spellings of a number, without rounding, or "" for other texts.
func canonicalNumber(text string) string {
	mantissa, power, hasPower := strings.Cut(strings.ToLower(text), "e")
	exponent, err := strconv.ParseInt(power, 10, 32)
	unsigned := strings.TrimPrefix(mantissa, "-")
	whole, fraction, _ := strings.Cut(unsigned, ".")
	digits := whole + fraction
	if hasPower && err != nil || digits == "" || strings.Trim(digits, "0123456789") != "" {
		return ""
	}
	if digits = strings.TrimRight(digits, "0"); digits == "" {
		return "0"
	}
	sign := mantissa[:len(mantissa)-len(unsigned)]
	return sign + strings.TrimLeft(digits, "0") + "e" + strconv.Itoa(int(exponent)+len(whole)-len(digits))
}
