package jsonmembers

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/client/personal"
)

// A Layout describes the JSON that a Go type reads. It never changes once Of has returned it. A nil Layout fits any JSON.
type Layout struct {
	fields []field // of a struct
	// element is the layout of the values in a list or a map, and step is "[]" or "{}", their part of a path.
	element *Layout
	step    string
	// isScalar says that the type has no value that stands for null, so it would read null as zero.
	isScalar bool
	// isPersonal says that the value is personal, or that it decodes itself and has a personal part.
	isPersonal bool
}

type field struct {
	name                string
	layout              *Layout
	depth               int  // of embedded structs; as in Go, the shallowest field hides others of its name
	isTagged, isPointer bool // Either makes the member optional.
	isWritten           bool // The JSON has the member even if it is zero.
	// zero is the result of WithoutZeros that the field reads like a missing member, or "" if there is none.
	zero string
}

func (f *field) isRequired() bool { return !f.isTagged && !f.isPointer }

// Of returns the layout of a type.
func Of(t reflect.Type) *Layout { return builder{}.layoutOf(t) }

// A builder has the layouts that it has begun, because a type may contain itself.
type builder map[reflect.Type]*Layout

func (b builder) layoutOf(t reflect.Type) *Layout {
	if l := b[t]; l != nil {
		return l
	}
	l := &Layout{}
	b[t] = l
	switch {
	case decodesItself(t):
		marking, _ := personal.Inspect(t) // The declaration has reported the error.
		l.isPersonal = marking.Personal
	case t.Kind() == reflect.Pointer:
		l = b.layoutOf(t.Elem())
		b[t] = l
	case t.Kind() == reflect.Slice, t.Kind() == reflect.Array:
		l.element, l.step = b.layoutOf(t.Elem()), "[]"
	case t.Kind() == reflect.Map:
		l.element, l.step = b.layoutOf(t.Elem()), "{}"
	case t.Kind() == reflect.Struct:
		l.isScalar = true
		b.addFields(l, []reflect.Type{t}, false)
	default:
		l.isScalar = t.Kind() != reflect.Interface
	}
	return l
}

// addFields adds the fields of the last of some structs, each of which is embedded in the previous one.
func (b builder) addFields(l *Layout, structs []reflect.Type, behindPointer bool) {
	for f := range structs[len(structs)-1].Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		t, isPointer := f.Type, f.Type.Kind() == reflect.Pointer
		if isPointer {
			t = t.Elem()
		}
		switch isEmbedded := f.Anonymous && t.Kind() == reflect.Struct; {
		case f.Tag.Get("json") == "-", !f.IsExported() && !isEmbedded:
		case isEmbedded && name == "":
			if !slices.Contains(structs, t) {
				b.addFields(l, append(structs, t), behindPointer || isPointer)
			}
		default:
			added := field{
				name: cmp.Or(name, f.Name), layout: b.layoutOf(t), depth: len(structs),
				isTagged: strings.Contains(options, "omit"), isPointer: behindPointer || isPointer, isWritten: !behindPointer && !omitsZero(f.Type, options),
			}
			if !behindPointer { // Any such member sets the embedded pointer.
				added.zero = zeroOf(f.Type, added.layout)
			}
			if i := slices.IndexFunc(l.fields, func(other field) bool { return other.name == added.name }); i < 0 {
				l.fields = append(l.fields, added)
			} else if added.depth < l.fields[i].depth {
				l.fields[i] = added
			}
		}
	}
}

// zeroOf returns field.zero for a type with its layout.
func zeroOf(t reflect.Type, l *Layout) string {
	switch kind := t.Kind(); {
	case t == reflect.TypeFor[time.Time]():
		return `"0001-01-01T00:00:00Z"`
	case kind == reflect.Pointer, l.isPersonal:
		return "null"
	case decodesItself(t), kind == reflect.Array: // The former may tell any value from a missing one, even null.
		return ""
	case kind == reflect.Slice, kind == reflect.Map, kind == reflect.Interface:
		return "null"
	case kind == reflect.Struct:
		return "{}"
	case kind == reflect.String:
		return `""`
	case kind == reflect.Bool:
		return "false"
	}
	return "0"
}

func decodesItself(t reflect.Type) bool {
	pointer := reflect.PointerTo(t)
	return pointer.Implements(reflect.TypeFor[json.Unmarshaler]()) || pointer.Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

// omitsZero reports whether the options of a field leave out its zero value. No struct or array counts as empty.
func omitsZero(t reflect.Type, options string) bool {
	return strings.Contains(options, "omitzero") || strings.Contains(options, "omitempty") && t.Kind() != reflect.Struct && t.Kind() != reflect.Array
}

// member returns the layout of an object's member, and the index of its field or -1. Like JSON's decoder, it
// ignores the case of a name unless a field has the exact one.
func (l *Layout) member(name []byte) (*Layout, int) {
	if l == nil {
		return nil, -1
	}
	i := slices.IndexFunc(l.fields, func(f field) bool { return f.name == string(name) })
	if i < 0 {
		i = slices.IndexFunc(l.fields, func(f field) bool { return bytes.EqualFold([]byte(f.name), name) })
	}
	if i < 0 {
		return l.element, -1
	}
	return l.fields[i].layout, i
}

// item returns the layout of a list's values.
func (l *Layout) item() *Layout {
	if l == nil {
		return nil
	}
	return l.element
}

// Required returns the paths of the members that are not optional, such as "lines[].sku". A member is optional if its
// field is a pointer, or has the tag omitempty or omitzero.
func (l *Layout) Required() []string { return l.paths("", nil, (*field).isRequired) }

// Pointers returns the paths of the members that are optional without a tag.
func (l *Layout) Pointers() []string {
	return l.paths("", nil, func(f *field) bool { return f.isPointer && !f.isTagged })
}

// Written returns the paths of the members that an encoded object has even if they are zero.
func (l *Layout) Written() []string {
	return l.paths("", nil, func(f *field) bool { return f.isWritten })
}

func (l *Layout) paths(path string, parents []*Layout, wanted func(*field) bool) (paths []string) {
	if l == nil || slices.Contains(parents, l) {
		return nil
	}
	parents = append(parents, l)
	for _, f := range l.fields {
		if wanted(&f) {
			paths = append(paths, join(path, f.name))
		}
		paths = append(paths, f.layout.paths(join(path, f.name), parents, wanted)...)
	}
	return append(paths, l.element.paths(path+l.step, parents, wanted)...)
}

func join(path, name string) string { return strings.TrimPrefix(path+"."+name, ".") }
