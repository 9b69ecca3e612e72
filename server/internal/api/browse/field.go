package browse

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/tidwall/gjson"
)

// maxFieldDepth bounds the levels that a search enters, because each level reads its text again.
const maxFieldDepth = 16

// maxSampleRunes bounds what a hint quotes.
const maxSampleRunes = 80

// A Field is a condition on JSON: a path has a value, or exists. It serves one read, in one goroutine.
type Field struct {
	inKey bool
	path  string      // each name follows a dot; empty for the whole key
	value *fieldValue // nil if the path only has to exist

	// These are what the read has seen, for Hint.
	hasLooked, hasMatched bool
	sample                string // the first other value at the path
}

var secondCondition = regexp.MustCompile(`(?i)(&&|\|\||\s(and|or)\s)\s*[\pL\pN_.@$"'-]+\s*(!?=|<|>)`)

// ParseField parses PATH or PATH=VALUE, and returns nil for an empty text. A path has names or indexes
// between dots, and starts with @key to look into the key.
func ParseField(text string) (*Field, error) {
	if text == "" {
		return nil, nil
	}
	path, value, hasValue := strings.Cut(text, "=")
	if trimmed := strings.TrimSpace(value); strings.Contains(path, "&&") || unquote(trimmed) == trimmed && secondCondition.MatchString(value) {
		return nil, errors.New("a search takes one field; look for the second value with a text search, or put quotes around a value that has these signs")
	}
	path = "." + strings.TrimPrefix(strings.TrimPrefix(unquote(strings.TrimSpace(path)), "$."), ".")
	if strings.Contains(path+".", "..") || strings.ContainsAny(path, "<>![]*") || strings.HasPrefix(value, "=") {
		return nil, errors.New("write a path, or a path and the value that it equals, as in customer.name=Ada or items.0.count=2")
	}
	if strings.Count(path, ".") > maxFieldDepth {
		return nil, errors.New("the path is too long; search for a text instead")
	}
	f := &Field{path: path}
	if hasValue {
		f.value = parseFieldValue(value)
	}
	if strings.HasPrefix(path+".", ".@key.") {
		f.path, f.inKey = strings.CutPrefix(path, ".@key")
	}
	return f, nil
}

// Hint says what the examined records have instead, if none of them has met the condition. That shows a
// wrong path or spelling, which the condition alone does not reveal. A nil Field has no hint.
func (f *Field) Hint() string {
	switch {
	case f == nil || !f.hasLooked || f.hasMatched:
		return ""
	case f.sample == "":
		return fmt.Sprintf("no examined record has a field named %.*q; write a path and a value, as in customer.name=Ada", maxSampleRunes, strings.TrimPrefix(f.path, "."))
	}
	return fmt.Sprintf("the whole field must equal %.*q, and it has values such as %s", maxSampleRunes, f.value.meant, f.sample)
}

// in reports whether valid JSON meets the condition.
func (f *Field) in(text []byte) bool {
	found := f.below(gjson.ParseBytes(text), f.path, 0)
	f.hasLooked, f.hasMatched = true, f.hasMatched || found
	return found
}

// below follows the rest of the path. An array matches if any of its elements does.
func (f *Field) below(node gjson.Result, path string, depth int) (found bool) {
	if path == "" && (f.value == nil || f.value.equals(node)) {
		return true
	}
	if path == "" && f.sample == "" {
		f.sample = strings.ToValidUTF8(fmt.Sprintf("%.*s", maxSampleRunes, node.Raw), "\ufffd")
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
