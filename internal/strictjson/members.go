package strictjson

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

const (
	// maxDecodedBytes is what a megabyte of one-digit numbers takes as a []any.
	maxDecodedBytes = 8 << 20
	// maxDepth is the nesting beyond which encoding/json rejects a value.
	maxDepth = 10_000
)

// CheckMembers returns an error if decoding the first JSON value of text into a Go value would drop
// a member because another one has the same name, or would fill slices and maps with more than 8 MiB.
// It leaves syntax errors to the decoder, and does not look into types that decode themselves, such
// as json.RawMessage.
func CheckMembers(text []byte, into any) error {
	return CheckMembersWithin(text, into, maxDecodedBytes)
}

// CheckMembersWithin is CheckMembers with another limit, in bytes.
func CheckMembersWithin(text []byte, into any, limit int) error {
	w := walker{rest: text, room: limit}
	return w.value(w.token(), reflect.TypeOf(into), "the value", 0)
}

// A walker follows JSON text and a Go type in step, as encoding/json would.
type walker struct {
	rest []byte // not read yet
	room int    // bytes that further elements of slices and maps may take

	structs map[reflect.Type][]member // the members of the types seen so far
}

// token returns the next bracket, string or literal. At the end of the text it returns closing brackets.
func (w *walker) token() []byte {
	const separators = " \t\r\n,:"
	text, end := bytes.TrimLeft(w.rest, separators), 1
	switch {
	case len(text) == 0:
		w.rest = nil
		return []byte("]")
	case text[0] == '"':
		for ; end < len(text) && text[end] != '"'; end++ {
			if text[end] == '\\' {
				end++
			}
		}
		end = min(end+1, len(text))
	case !opens(text) && !closes(text):
		for end < len(text) && strings.IndexByte(separators+"]}", text[end]) < 0 {
			end++
		}
	}
	w.rest = text[end:]
	return text[:end]
}

func opens(token []byte) bool { return token[0] == '[' || token[0] == '{' }

func closes(token []byte) bool { return token[0] == ']' || token[0] == '}' }

// value walks the value that starts with a token. t is nil if the decoder ignores the value.
func (w *walker) value(first []byte, t reflect.Type, name string, depth int) error {
	if !opens(first) {
		return nil
	}
	for t != nil && t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch isArray := first[0] == '['; {
	case t == nil || depth > maxDepth || reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]()):
	case isArray && t.Kind() == reflect.Interface:
		return w.array(t, name, depth+1)
	case isArray && (t.Kind() == reflect.Slice || t.Kind() == reflect.Array):
		return w.array(t.Elem(), name, depth+1)
	case !isArray && t.Kind() == reflect.Interface:
		return w.object(reflect.TypeFor[map[string]any](), name, depth+1)
	case !isArray && (t.Kind() == reflect.Map || t.Kind() == reflect.Struct):
		return w.object(t, name, depth+1)
	}
	for open := 1; open > 0; {
		if token := w.token(); opens(token) {
			open++
		} else if closes(token) {
			open--
		}
	}
	return nil
}

func (w *walker) array(element reflect.Type, name string, depth int) error {
	for token := w.token(); !closes(token); token = w.token() {
		if err := cmp.Or(w.allocate(element, name), w.value(token, element, name, depth)); err != nil {
			return err
		}
	}
	return nil
}

func (w *walker) object(t reflect.Type, name string, depth int) error {
	seen := map[string]bool{}
	for token := w.token(); !closes(token); token = w.token() {
		m := member{name: unquote(token)}
		if t.Kind() == reflect.Struct {
			m = w.fieldOf(t, m.name)
		} else {
			m.target = t.Elem()
			if err := cmp.Or(w.allocate(t.Key(), name), w.allocate(m.target, name)); err != nil {
				return err
			}
		}
		if m.target != nil && seen[m.name] {
			return fmt.Errorf("the member %.100q is given twice; remove one", unquote(token))
		}
		seen[m.name] = true
		if err := w.value(w.token(), m.target, m.name, depth); err != nil {
			return err
		}
	}
	return nil
}

// allocate counts one element of the slice or map with that name.
func (w *walker) allocate(t reflect.Type, name string) error {
	if w.room -= int(t.Size()); w.room < 0 {
		return fmt.Errorf("%.100s has too many elements; send fewer", strings.ToLower(name))
	}
	if t.Kind() == reflect.Pointer {
		return w.allocate(t.Elem(), name)
	}
	return nil
}

func unquote(token []byte) string {
	if bytes.IndexByte(token, '\\') < 0 {
		return string(bytes.Trim(token, `"`))
	}
	var text string
	_ = json.Unmarshal(token, &text) // The decoder reports a malformed string.
	return text
}

// A member is a name in JSON and the type into which its value is decoded.
type member struct {
	name   string
	target reflect.Type
}

// fieldOf returns the field that receives a member, or the zero member. Like encoding/json, it
// ignores the case unless a name matches exactly.
func (w *walker) fieldOf(t reflect.Type, name string) (found member) {
	if w.structs == nil {
		w.structs = map[reflect.Type][]member{}
	}
	if _, known := w.structs[t]; !known {
		w.structs[t] = membersOf(t)
	}
	for _, m := range w.structs[t] {
		if m.name == name {
			return m
		}
		if found.target == nil && strings.EqualFold(m.name, name) {
			found = m
		}
	}
	return found
}

// membersOf lists a struct's own fields before those of embedded structs, which they hide.
func membersOf(t reflect.Type) (members []member) {
	fields := slices.AppendSeq(make([]reflect.StructField, 0, t.NumField()), t.Fields())
	if slices.ContainsFunc(fields, func(f reflect.StructField) bool { return f.Anonymous }) { // The search takes longer than the decoding.
		fields = reflect.VisibleFields(t)
		slices.SortStableFunc(fields, func(a, b reflect.StructField) int { return len(a.Index) - len(b.Index) })
	}
	members = make([]member, 0, len(fields))
	for _, f := range fields {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.IsExported() && name != "-" && (name != "" || !f.Anonymous) {
			members = append(members, member{cmp.Or(name, f.Name), f.Type})
		}
	}
	return members
}
