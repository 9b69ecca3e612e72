package outbox

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/stela-db/stela/services/internal/fastjson"
)

// Read decodes a request or a payload. It fails if T has no member for one of its values, as when another release has
// written it. A call would otherwise be sent with different requests under one key. A type with its own
// UnmarshalJSON decides for itself what it keeps.
func Read[T any](data []byte) (value T, err error) {
	if err := fastjson.Unmarshal(data, &value); err != nil {
		return value, err
	}
	if _, isCustom := any(&value).(json.Unmarshaler); isCustom {
		return value, nil
	}
	kept, err := fastjson.Marshal(&value)
	if err != nil || bytes.Equal(kept, data) {
		return value, err
	}
	var before, after any
	_, _ = json.Unmarshal(data, &before), json.Unmarshal(kept, &after) // Both are known to be JSON.
	if path := lostMember(before, after); path != "" {
		return value, fmt.Errorf("%T has no member for the stored value of %s", value, path[1:])
	}
	return value, nil
}

// CheckRequest is stricter than Read: it also fails if T adds or leaves out a member that is zero, because the other side
// of a call may refuse a retry with another body. It is for the check of a release. An instance that is already running
// sends such a request, since it could otherwise wait for a release that never comes.
func CheckRequest[T any](data []byte) error {
	value, err := Read[T](data)
	if _, isCustom := any(&value).(json.Unmarshaler); isCustom || err != nil {
		return err
	}
	sent, err := fastjson.Marshal(&value)
	if err != nil || bytes.Equal(sent, data) {
		return err
	}
	var before, after any
	_, _ = json.Unmarshal(data, &before), json.Unmarshal(sent, &after) // Both are known to be JSON.
	if !reflect.DeepEqual(before, after) {
		return fmt.Errorf("%T does not encode the request as it is stored", value)
	}
	return nil
}

// lostMember returns the path of a member that is not zero before and missing after, or "".
func lostMember(before, after any) string {
	switch before := before.(type) {
	case map[string]any:
		after, isObject := after.(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(before)) {
			if kept, found := member(after, name); isObject && !found && !isZero(before[name]) {
				return "." + name
			} else if path := lostMember(before[name], kept); path != "" {
				return "." + name + path
			}
		}
	case []any:
		after, _ := after.([]any)
		for i := range min(len(before), len(after)) {
			if path := lostMember(before[i], after[i]); path != "" {
				return path
			}
		}
	}
	return ""
}

// member ignores the case of a name if it has to, as the decoder does.
func member(object map[string]any, name string) (any, bool) {
	if value, found := object[name]; found {
		return value, true
	}
	for other, value := range object {
		if strings.EqualFold(other, name) {
			return value, true
		}
	}
	return nil, false
}

func isZero(value any) bool {
	switch value := value.(type) {
	case map[string]any:
		return !slices.ContainsFunc(slices.Collect(maps.Values(value)), func(member any) bool { return !isZero(member) })
	case []any:
		return len(value) == 0
	default:
		return value == nil || value == false || value == 0.0 || value == "" || value == "0001-01-01T00:00:00Z"
	}
}
