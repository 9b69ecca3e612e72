package command

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/stela-db/stela/internal/commandline"
)

func TestEscape(t *testing.T) {
	for text, want := range map[string]string{
		"größe 日本 👩‍💻 a\\b": "größe 日本 👩‍💻 a\\b",
		"\x1b[2J\a":         `\x1b[2J\a`,
		"a\r\nb\tc":         `a\r\nb\tc`,
		"\u009b\u202e\x7f":  `\u009b\u202e\x7f`,
		"\xff\x9b\ufffd":    `\xff\x9b` + "\ufffd",
	} {
		if got := Escape(text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
	if got := string(AppendEscaped(nil, []byte("a\tb\n\x1b"))); got != "a\tb\n\\x1b" {
		t.Errorf("with layout: %q", got)
	}
}

func TestEveryStringSurvivesJSONAndYAML(t *testing.T) {
	for _, text := range []string{
		"", "\x00\x1b\x7f", "\u0085\u009b", "\u202e\u2028\ufeff\uffff", " a\n b\n", "\n", "a\n\n b\n\n", "😀", "null", "1e3", "no", "<<", "a: b #c", "- a", strings.Repeat("k", 2000),
	} {
		for format, unmarshal := range map[string]func([]byte, any) error{"json": json.Unmarshal, "yaml": yaml.Unmarshal} {
			var out bytes.Buffer
			var got map[string]any
			err := Print(&out, format, map[string]string{text: text})
			if err == nil {
				err = unmarshal(out.Bytes(), &got)
			}
			if err != nil || got[text] != text || strings.ContainsFunc(strings.ReplaceAll(out.String(), "\n", ""), commandline.IsUnsafe) {
				t.Errorf("%q as %s: %q, %v", text, format, out.String(), err)
			}
		}
	}
}

func TestEventDataAsYAML(t *testing.T) {
	var out bytes.Buffer
	err := Print(&out, "yaml", json.RawMessage(`{"z":"\ud83d\ude00\/","country":"NO","a":[12345678901234567890,true,null,{}]}`))
	if want := "z: \"\\U0001F600/\"\ncountry: \"NO\"\na:\n  - 12345678901234567890\n  - true\n  - null\n  - {}\n"; err != nil || out.String() != want {
		t.Errorf("%q, %v", out.String(), err)
	}
}

func TestJSONLogIsEscaped(t *testing.T) {
	var out bytes.Buffer
	logger, err := NewLogger(&out, "info", "json")
	if err != nil {
		t.Fatal(err)
	}
	logger.Info("joined", "group", "\u009b2J")
	if !strings.Contains(out.String(), `"\u009b2J"`) {
		t.Errorf("%q", out.String())
	}
}
