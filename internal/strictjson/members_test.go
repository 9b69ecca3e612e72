package strictjson

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestCheckMembers(t *testing.T) {
	type line struct{ SKU string }
	type order struct {
		line
		Lower  int `json:"id"`
		Upper  int `json:"ID"`
		Lines  []*line
		Labels map[string]any
		Raw    json.RawMessage
	}
	many := "[" + strings.Repeat("0,", 100) + "0]"
	for text, want := range map[string]string{
		`{"id":1,"ID":2,"lines":[{"sku":"a"},{"sku":"\"}"}]}`: "",
		`{"labels":{"a":1,"A":2},"other":1,"other":2}`:        "",
		`{"raw":{"a":1,"a":` + many + `}}`:                    "",
		`{"lines":[{"sku":"\`:                                 "",
		`{"id":1,"Id":2}`:                                     `"Id" is given twice`,
		`{"sku":"a","raw":["]"],"\u0073ku":null}`:             `"sku" is given twice`,
		`{"lines":[{},{"sku":"a","SKU":"b"}]}`:                `"SKU" is given twice`,
		`{"labels":{"x":[{"a":1,"a":2}]}}`:                    `"a" is given twice`,
		`{"lines":` + many + `} trailing`:                     "lines has too many elements",
		`{"labels":{"x":` + many + `}}`:                       "x has too many elements",
	} {
		if err := CheckMembersWithin([]byte(text), new(order), 1000); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func FuzzCheckMembers(f *testing.F) {
	f.Add([]byte(`{"a":[1,{"b":"\"]"}],"a\n":null}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		var value any
		if CheckMembers(text, &value) != nil || json.Unmarshal(text, &value) != nil {
			return
		}
		for second, repeated := range map[string]bool{"a": true, "b": false} {
			object := `{"a":` + string(text) + `,"` + second + `":0}`
			if err := CheckMembers([]byte(object), &value); (err != nil) != repeated {
				t.Errorf("%s: %v", object, err)
			}
		}
	})
}
