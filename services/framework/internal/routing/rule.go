package routing

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"github.com/stela-db/stela/services/internal/fastjson"
)

// ErrNoKey says that a record lacks the key that should name its stream.
var ErrNoKey = errors.New("the record has no key: declare a function that takes the stream from the value")

// A Rule chooses one stream without any code of the service. At most one field is set, and the zero
// value stands for a function.
type Rule struct {
	Key    bool   `json:"key,omitempty"`
	Member string `json:"member,omitempty"` // of the value's JSON
	Stream string `json:"stream,omitempty"`
}

func (r Rule) isFunction() bool { return r == Rule{} }

// A Chooser returns the stream of a record. It never skips one, so that a later release can still route
// any record on which it fails.
type Chooser func(key string, value []byte) (string, error)

// Chooser returns the function that applies the rule. Its results must never change, because releases
// rely on that in place of stored routes.
func (r Rule) Chooser() Chooser {
	if r.Member != "" {
		return byMember(r.Member)
	}
	return func(key string, _ []byte) (string, error) {
		switch {
		case !r.Key:
			return r.Stream, nil
		case key == "":
			return "", ErrNoKey
		}
		return key, nil
	}
}

// byMember decodes into a struct, so that it picks the member that the handler sees, whatever its case
// and however often it appears.
func byMember(name string) Chooser {
	holder := reflect.StructOf([]reflect.StructField{
		{Name: "Member", Type: reflect.TypeFor[memberText](), Tag: reflect.StructTag(fmt.Sprintf("json:%q", name))},
	})
	return func(_ string, value []byte) (string, error) {
		decoded := reflect.New(holder)
		if err := fastjson.Unmarshal(value, decoded.Interface()); err != nil && len(value) > 0 {
			return "", fmt.Errorf("member %s names no stream: %w", name, err)
		}
		if stream := decoded.Elem().Field(0).String(); stream != "" {
			return stream, nil
		}
		return "", fmt.Errorf("member %s is missing or empty: drop the input, or declare a function that chooses its stream", name)
	}
}

// A memberText is a string, or a number as it is spelled.
type memberText string

// UnmarshalJSON implements json.Unmarshaler.
func (m *memberText) UnmarshalJSON(text []byte) error {
	if text[0] == '"' {
		return fastjson.Unmarshal(text, (*string)(m))
	}
	return json.Unmarshal(text, (*json.Number)(m))
}
