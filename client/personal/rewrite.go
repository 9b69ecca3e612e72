package personal

import (
	"errors"
	"reflect"
)

// maxDepth ends the walk through a value that contains itself.
const maxDepth = 1000

// rewrite returns a copy of v in which change was applied to each Value, with the person that the
// tags name. It copies whatever leads to a Value, so v stays as it is.
func rewrite(v any, stream string, change func(c *content, person string) error) (any, error) {
	if v == nil {
		return v, nil
	}
	if marking, err := Inspect(reflect.TypeOf(v)); err != nil || !marking.Personal {
		return v, err
	}
	root := pointerToCopy(reflect.ValueOf(v)).Elem()
	err := rewriter{stream: stream, change: change, personal: map[reflect.Type]bool{}}.walk(root)
	return root.Interface(), err
}

func pointerToCopy(v reflect.Value) reflect.Value {
	pointer := reflect.New(v.Type())
	pointer.Elem().Set(v)
	return pointer
}

// A rewriter is passed by value, so its person and depth are those of one place in the walk.
type rewriter struct {
	stream, person string
	depth          int
	personal       map[reflect.Type]bool // whether a type contains a Value
	change         func(c *content, person string) error
}

func (r rewriter) walk(v reflect.Value) error {
	if _, known := r.personal[v.Type()]; !known {
		r.personal[v.Type()] = contains(v.Type(), map[reflect.Type]bool{})
	}
	if !r.personal[v.Type()] || v.IsZero() {
		return nil
	}
	if r.depth++; r.depth > maxDepth {
		return errors.New("the value contains itself or is nested too deeply")
	}
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(pointerToCopy(v.Elem()))
		return r.walk(v.Elem())
	case reflect.Map:
		return r.walkMap(v)
	case reflect.Struct:
		return r.walkStruct(v)
	case reflect.Slice:
		v.Set(reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), v))
	default:
	}
	for i := range v.Len() {
		if err := r.walk(v.Index(i)); err != nil {
			return err
		}
	}
	return nil
}

func (r rewriter) walkMap(v reflect.Value) error {
	copied := reflect.MakeMapWithSize(v.Type(), v.Len())
	for key, element := range v.Seq2() {
		element = pointerToCopy(element).Elem()
		if err := r.walk(element); err != nil {
			return err
		}
		copied.SetMapIndex(key, element)
	}
	v.Set(copied)
	return nil
}

func (r rewriter) walkStruct(v reflect.Value) error {
	if isValue(v.Type()) {
		return r.change(v.Addr().Interface().(marked).untyped(), r.person)
	}
	for field, value := range v.Fields() {
		inner := r
		if tag := field.Tag.Get(tagName); tag == streamTag {
			inner.person = r.stream
		} else if tag != "" {
			inner.person = ""
			named, _ := v.Type().FieldByName(tag)
			if id, err := v.FieldByIndexErr(named.Index); err == nil { // It may be behind a nil pointer.
				inner.person = id.String()
			}
		}
		if err := inner.walk(value); err != nil {
			return err
		}
	}
	return nil
}
