package strictjson

import (
	"strings"
	"testing"
)

func TestUnmarshal(t *testing.T) {
	for _, test := range []struct{ input, want, fails string }{
		{input: `"\ud83d\ude00 \u00e9 \\ud83d"`, want: `😀 é \ud83d`},
		{input: "\"\ufffd\"", want: "\ufffd"},
		{input: "\"Ren\xe9e\"", fails: "not UTF-8"},
		{input: `"a\ud83d"`, fails: "half of a surrogate pair"},
		{input: `"\ude00\ud83d"`, fails: "half of a surrogate pair"},
		{input: `"\ud8`, fails: "unexpected end"},
	} {
		var got string
		err := Unmarshal([]byte(test.input), &got)
		if got != test.want || (err != nil) != (test.fails != "") || err != nil && !strings.Contains(err.Error(), test.fails) {
			t.Errorf("%q: got %q, %v; want %q, %q", test.input, got, err, test.want, test.fails)
		}
	}
}

// The shop has placed orders with a repeated member, and a replay must still read their ids.
func TestCheckCharactersAcceptsRepeatedMembers(t *testing.T) {
	if err := CheckCharacters([]byte(`{"a":"\u00e9","a":2}`)); err != nil {
		t.Error(err)
	}
}
