package framework

import (
	"bytes"
	"encoding/json"
	"reflect"

	"github.com/stela-db/stela/client/personal"
	"github.com/stela-db/stela/services/internal/fastjson"
)

// firstLoss compares a value with what its JSON has decoded to, and returns the path of the first
// difference. Nil equals empty, and types that encode themselves are compared by their JSON.
func firstLoss(written, read reflect.Value) (path string, lost bool) {
	switch t := written.Type(); {
	case written.CanInterface() && reflect.DeepEqual(written.Interface(), read.Interface()):
		return "", false
	case written.CanInterface() && (t.Kind() == reflect.Interface || t.PkgPath() != "" && hasOwnJSON(t)):
		isPersonal := t.PkgPath() == reflect.TypeFor[personal.Keys]().PkgPath() // It is read back encrypted.
		return "", !isPersonal && !haveSameJSON(written.Interface(), read.Interface())
	case t.Kind() == reflect.Struct:
		for i := range t.NumField() {
			if path, lost := firstLoss(written.Field(i), read.Field(i)); lost && t.Field(i).Tag.Get("json") != "-" {
				return "." + t.Field(i).Name + path, true
			}
		}
		return "", false
	case t.Kind() == reflect.Pointer && !written.IsNil() && !read.IsNil():
		return firstLoss(written.Elem(), read.Elem())
	case t.Kind() == reflect.Slice || t.Kind() == reflect.Array:
		lost = written.Len() != read.Len()
		for i := 0; !lost && i < written.Len(); i++ {
			path, lost = firstLoss(written.Index(i), read.Index(i))
		}
		return path, lost
	case t.Kind() == reflect.Map:
		lost = written.Len() != read.Len()
		for entry := written.MapRange(); !lost && entry.Next(); {
			if value := read.MapIndex(entry.Key()); value.IsValid() {
				path, lost = firstLoss(entry.Value(), value)
			} else {
				lost = !hasOwnJSON(t.Key())
			}
		}
		return path, lost
	}
	return "", written.Comparable() && !written.Equal(read)
}

// haveSameJSON ignores the order of members, since a struct in an interface is read back as a map.
func haveSameJSON(a, b any) bool {
	var decoded [2]any
	for i, value := range [...]any{a, b} {
		data, err := json.Marshal(fastjson.Addressable(value))
		decoder := json.NewDecoder(bytes.NewReader(data))
		if decoder.UseNumber(); err != nil || decoder.Decode(&decoded[i]) != nil {
			return false
		}
	}
	return reflect.DeepEqual(decoded[0], decoded[1])
}
