// Package fastjson encodes and decodes JSON like encoding/json, several times as fast. It is for
// events and rows, whose JSON would otherwise take most of a service's time.
package fastjson

import (
	"bytes"
	"encoding/json"
	"reflect"

	fast "github.com/goccy/go-json"
)

// Marshal returns the same bytes as encoding/json, because digests of states depend on them.
func Marshal(value any) ([]byte, error) {
	data, err := fast.Marshal(value)
	// The two libraries may spell the replacement for invalid UTF-8 differently.
	if err != nil || bytes.Contains(data, []byte("\uFFFD")) {
		return json.Marshal(value)
	}
	return data, nil
}

// Unmarshal decodes data into what pointer points to. Its errors are those of encoding/json.
func Unmarshal(data []byte, pointer any) error {
	if fast.Unmarshal(data, pointer) == nil {
		return nil
	}
	return json.Unmarshal(data, pointer)
}

// Addressable returns a pointer to a copy of a value. Without an address, JSON ignores the methods
// with which types such as big.Int encode themselves.
func Addressable(value any) any {
	if value == nil {
		return nil
	}
	pointer := reflect.New(reflect.TypeOf(value))
	pointer.Elem().Set(reflect.ValueOf(value))
	return pointer.Interface()
}
