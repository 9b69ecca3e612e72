package personal

import (
	"cmp"
	"fmt"
	"reflect"
)

const (
	tagName   = "personal"
	streamTag = "stream"
)

// marked is implemented by every *Value.
type marked interface {
	untyped() *content
	plainType() reflect.Type
}

// isValue reports whether t is a Value, or a type that is defined as one.
func isValue(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t.NumField() == 1 && t.Field(0).Type == reflect.TypeFor[content]()
}

// A Marking describes the personal fields of a type. Values behind an interface are not found, and
// encoding their plaintext fails.
type Marking struct {
	// Personal says that the type contains a Value.
	Personal bool
	// Unowned names a Value for which no tag says whose it is, or is "". Such a field can hold an
	// encrypted value, but Keys.Marshal cannot encrypt it.
	Unowned string
}

// Inspect returns the marking of a type, or an error that says how to correct it.
func Inspect(t reflect.Type) (Marking, error) {
	m := Marking{Personal: contains(t, map[reflect.Type]bool{})}
	err := m.check(place{t, false}, t.String(), map[place]bool{})
	return m, err
}

func contains(t reflect.Type, seen map[reflect.Type]bool) bool {
	if isValue(t) || seen[t] {
		return isValue(t)
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return contains(t.Elem(), seen)
	case reflect.Struct:
		for field := range t.Fields() {
			if contains(field.Type, seen) {
				return true
			}
		}
	default:
	}
	return false
}

// A place is a type, and whether a tag around it names a person.
type place struct {
	reflect.Type
	owned bool
}

func (m *Marking) check(p place, name string, seen map[place]bool) error {
	if seen[p] {
		return nil
	}
	seen[p] = true
	if isValue(p.Type) {
		if !p.owned {
			m.Unowned = cmp.Or(m.Unowned, name)
		}
		return checkValue(p.Type, name)
	}
	switch p.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return m.check(place{p.Elem(), p.owned}, name, seen)
	case reflect.Struct:
		for field := range p.Fields() {
			name := fmt.Sprintf("field %s of %s", field.Name, p.Type)
			if problem := checkField(p.Type, field); problem != "" {
				return fmt.Errorf("%s %s", name, problem)
			}
			if err := m.check(place{field.Type, p.owned || field.Tag.Get(tagName) != ""}, name, seen); err != nil {
				return err
			}
		}
	default:
	}
	return nil
}

func checkValue(t reflect.Type, name string) error {
	value, ok := reflect.TypeAssert[marked](reflect.New(t))
	switch {
	case !ok:
		return fmt.Errorf("%s has the type %s, which lacks the methods of personal.Value: declare it as an alias, with =", name, t)
	case contains(value.plainType(), map[reflect.Type]bool{}):
		return fmt.Errorf("%s has a personal.Value inside a personal.Value: keep only one of them", name)
	}
	return nil
}

// checkField returns what is wrong with the marking of a field, or "".
func checkField(parent reflect.Type, field reflect.StructField) string {
	tag, tagged := field.Tag.Lookup(tagName)
	personal := contains(field.Type, map[reflect.Type]bool{})
	switch {
	case tagged && !personal:
		return fmt.Sprintf("has the tag personal, but would be stored in plaintext: change its type to personal.Value[%s]", field.Type)
	case field.Anonymous && (isValue(field.Type) || field.Type.Kind() == reflect.Pointer && isValue(field.Type.Elem())):
		return "embeds a personal.Value: give the field a name"
	case personal && !field.IsExported() && (!field.Anonymous || field.Type.Kind() != reflect.Struct):
		return "holds personal data: export it"
	case tagged && tag != streamTag:
		if id, found := parent.FieldByName(tag); !found || id.Type.Kind() != reflect.String {
			return fmt.Sprintf(`has the tag personal:%q: name a string field of that struct with the person's id, or "stream"`, tag)
		}
	}
	return ""
}
