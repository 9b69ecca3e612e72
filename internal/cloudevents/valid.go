package cloudevents

import (
	"encoding/json"

	"github.com/tidwall/gjson"
)

// ValidJSON is json.Valid, but several times as fast for the usual event. gjson does not limit nesting, so it only gets
// data that cannot exceed the 10,000 levels of encoding/json.
func ValidJSON(data []byte) bool {
	const maxDepth = 10_000
	if len(data) <= 2*maxDepth {
		return gjson.ValidBytes(data)
	}
	return json.Valid(data)
}
