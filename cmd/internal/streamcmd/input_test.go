package streamcmd

import (
	"bytes"
	"strings"
	"testing"
)

func TestSplitEvents(t *testing.T) {
	for _, test := range []struct{ text, want, fails string }{
		{text: "{\"n\": 1}\n\n[1, 2]\r\n", want: `{"n": 1}|[1, 2]`},
		{text: "[\n  {\"n\": 1},\n  {\"n\": 2}\n]\n", want: `{"n":1}|{"n":2}`},
		{text: "[{\"n\":1},\n{\"n\":2}]", want: `{"n":1}|{"n":2}`},
		{text: "{\n  \"n\": 1\n}\n{\n  \"n\": 2\n}\n", want: `{"n":1}|{"n":2}`},
		{text: "{\"n\":1}\n{\"n\":}\n", fails: "line 2, column 6"},
		{text: "{\"n\":1}\n{\"n\":", fails: "line 2, column 6"},
		{text: "hello\n", fails: "line 1, column 1"},
		{text: "{\"n\":1}\n{\"n\":\"\xe4\"}\n", fails: "standard input: the text is not UTF-8"},
		{text: "{\"n\":\"\ufffdä\"}\n", want: "{\"n\":\"\ufffdä\"}"},
		{text: "\n", want: ""},
		{text: "1\r[2]\r", want: "1|[2]"},
		{text: "\xff\xfe1\x00", want: "1"},
		{text: "\xff\xfe\x00\x001\x00\x00\x00", fails: "save it as UTF-8"},
		{text: "1\x002\x00", fails: "save it as UTF-8"},
	} {
		got, err := splitEvents([]byte(test.text))
		if test.fails != "" {
			if err == nil || !strings.Contains(err.Error(), test.fails) {
				t.Errorf("%q: %v, want %s", test.text, err, test.fails)
			}
			continue
		}
		if joined := string(bytes.Join(got, []byte("|"))); err != nil || joined != test.want {
			t.Errorf("%q: %s, %v, want %s", test.text, joined, err, test.want)
		}
	}
}
