package strictjson

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestWrongTypesAreExplainedInTermsOfJSON(t *testing.T) {
	for input, want := range map[string]string{
		`[]`:                            "the value: expected an object, not a list",
		`{"name":7}`:                    "name: expected a string, not a number",
		`{"gift":"yes"}`:                "gift: expected true or false, not a string",
		`{"total":true}`:                "expected a number, not true or false",
		`{"lines":{}}`:                  "lines: expected a list, not an object",
		`{"lines":[{"quantity":"2"}]}`:  "quantity: expected a whole number, not a string",
		`{"lines":[{"quantity":1.5}]}`:  "quantity: expected a whole number, not 1.5",
		`{"lines":[{"quantity":1e21}]}`: "quantity: expected a whole number, not 1e21",
		`{"lines":[{"quantity":300}]}`:  "quantity: 300 is out of range",
	} {
		var order struct {
			Name  string       `json:"name"`
			Gift  bool         `json:"gift"`
			Total *json.Number `json:"total"`
			Lines []struct {
				Quantity int8 `json:"quantity"`
			} `json:"lines"`
		}
		if err := Unmarshal([]byte(input), &order); err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", input, err, want)
		}
	}
}
