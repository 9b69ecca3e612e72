package strictjson

import (
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
)

// Explain rewords a decoder's error about a value of the wrong type, because the original names Go's types, which
// the writer of the JSON does not know. It returns any other error unchanged.
func Explain(err error) error {
	wrong, ok := errors.AsType[*json.UnmarshalTypeError](err)
	if !ok || wrong.Type == nil {
		return err
	}
	member := cmp.Or(wrong.Field, "the value")
	kind, literal, _ := strings.Cut(wrong.Value, " ")
	expected := expectationOf(wrong.Type)
	if kind == "number" && literal != "" && (expected == number || !strings.ContainsAny(literal, ".eE")) {
		return fmt.Errorf("%.80s: %.40s is out of range", member, literal)
	}
	return fmt.Errorf("%.80s: expected %s, not %.40s", member, expected, cmp.Or(literal, kindNames[kind], kind))
}

const number = "a number"

// kindNames has the words for the kinds of values in a json.UnmarshalTypeError.
var kindNames = map[string]string{
	"array": "a list", "bool": "true or false", "number": number, "object": "an object", "string": "a string",
}

// expectationOf names the JSON values that decode into a type.
func expectationOf(t reflect.Type) string {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	zero := reflect.Zero(t)
	switch kind := t.Kind(); {
	case t == reflect.TypeFor[json.Number](), zero.CanFloat():
		return number
	case kind == reflect.String, reflect.PointerTo(t).Implements(reflect.TypeFor[encoding.TextUnmarshaler]()):
		return kindNames["string"]
	case zero.CanInt(), zero.CanUint():
		return "a whole number"
	case kind == reflect.Bool:
		return kindNames["bool"]
	case kind == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return "a string in base64"
	case kind == reflect.Slice, kind == reflect.Array:
		return kindNames["array"]
	}
	return kindNames["object"]
}
