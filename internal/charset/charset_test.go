package charset

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
)

func TestDecode(t *testing.T) {
	for input, want := range map[string]string{
		"":                                 "",
		"é\n":                              "é\n",
		"\ufeffé":                          "é",
		"\xff\xfe\xe9\x00\x3d\xd8\x00\xde": "é😀",
		"\xfe\xff\x00\xe9":                 "é",
		"\xff\xfe\x00\x00\xe9\x00\x00\x00": "é",
		"\x00\x00\xfe\xff\x00\x00\x00\xe9": "é",
	} {
		if got, err := Decode([]byte(input)); err != nil || string(got) != want {
			t.Errorf("Decode(%q) = %q, %v; want %q", input, got, err, want)
		}
		got, err := io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(input))))
		if err != nil || string(got) != want {
			t.Errorf("NewReader(%q) read %q, %v; want %q", input, got, err, want)
		}
	}
}

func TestUnmarshalJSON(t *testing.T) {
	for _, test := range []struct{ input, want, fails string }{
		{input: `"\ud83d\ude00 \u00e9 \\ud83d"`, want: `😀 é \ud83d`},
		{input: "\ufeff\"\ufffd\"", want: "\ufffd"},
		{input: "\n\"Ren\xe9e\"", fails: "line 2, column 5 is not UTF-8"},
		{input: "\"\x00a\x00\"\x00", fails: "UTF-16 without a byte-order mark"},
		{input: "\xff\xfe\"\x00\x3d\xd8\"\x00", fails: "byte-order mark names"},
		{input: "\xff\xfe\"\x00\"", fails: "byte-order mark names"},
		{input: `"a\ud83d"`, fails: `column 3: \ud83d is half`},
		{input: `"\ude00\ud83d"`, fails: `\ude00 is half`},
		{input: `"\ud8`, fails: "unexpected end"},
	} {
		var got string
		err := UnmarshalJSON([]byte(test.input), &got)
		if got != test.want || (err != nil) != (test.fails != "") || err != nil && !strings.Contains(err.Error(), test.fails) {
			t.Errorf("%q: got %q, %v; want %q, %q", test.input, got, err, test.want, test.fails)
		}
	}
}

func TestReadFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(name, []byte("a\r\n\xe9\rb\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadFile(name); err == nil || !strings.Contains(err.Error(), name+": line 2, column 1") {
		t.Errorf("ReadFile: %v", err)
	}
	if got, err := ReadLatin1File(name); err != nil || string(got) != "a\né\nb\n" {
		t.Errorf("ReadLatin1File: %q, %v", got, err)
	}
}
