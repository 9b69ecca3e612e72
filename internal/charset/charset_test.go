package charset

import (
	"errors"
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
		"\ufeff":                           "",
		"\ufeffé\ufffd":                    "é\ufffd",
		"\xff\xfe\xe9\x00\x3d\xd8\x00\xde": "é😀",
		"\xfe\xff\x00\xe9":                 "é",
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

func TestOtherEncodingsAreRejected(t *testing.T) {
	for name, input := range map[string]string{
		"Latin-1":                  "Ren\xe9e",
		"Latin-1 after a mark":     "\ufeffRen\xe9e",
		"UTF-16LE without a mark":  "a\x00",
		"UTF-16BE without a mark":  "\x00a",
		"UTF-16 that is cut":       "\xff\xfea\x00b",
		"half of a surrogate pair": "\xff\xfe\x3d\xd8a\x00",
		"UTF-32LE":                 "\xff\xfe\x00\x00a\x00\x00\x00",
		"UTF-32BE":                 "\x00\x00\xfe\xff\x00\x00\x00a",
	} {
		if got, err := Decode([]byte(input)); !errors.Is(err, ErrNotUTF8) {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
		if got, err := io.ReadAll(NewReader(strings.NewReader(input))); strings.HasPrefix(name, "UTF-32") && !errors.Is(err, ErrNotUTF8) {
			t.Errorf("%s: the reader returns %q, %v", name, got, err)
		}
	}
}

func TestReaderPassesBinaryData(t *testing.T) {
	for _, input := range []string{"\xff", "\xff\x00\xfe\n", "\xef\xbb\n", "\x00\x00\x00\x00\x01\xe9\n\xff\xfe"} {
		if got, err := io.ReadAll(NewReader(strings.NewReader(input))); err != nil || string(got) != input {
			t.Errorf("%q was read as %q, %v", input, got, err)
		}
	}
}

func TestReaderDoesNotWaitAfterAShortLine(t *testing.T) {
	for _, line := range []string{"\n", "y\n", "\x00\n"} {
		input := io.MultiReader(strings.NewReader(line), readerFunc(func() { t.Errorf("%q is held back", line) }))
		if n, err := NewReader(input).Read(make([]byte, 8)); n != len(line) || err != nil {
			t.Errorf("%q: read %d bytes, %v", line, n, err)
		}
	}
}

type readerFunc func()

func (f readerFunc) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

func TestReadFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "file")
	read := func(text string) ([]byte, error) {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return ReadFile(name)
	}
	if got, err := read("a\r\né\rb\n"); err != nil || string(got) != "a\né\nb\n" {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := read("\xe9"); !errors.Is(err, ErrNotUTF8) || !strings.HasPrefix(err.Error(), name+": ") {
		t.Errorf("got %v", err)
	}
	if _, err := ReadFile("/dev/zero"); err == nil || !strings.Contains(err.Error(), "larger than 16 MiB") {
		t.Errorf("a file without an end: %v", err)
	}
}

func TestErrorNamesTheLine(t *testing.T) {
	text := []byte("a=é\n\n# caf\xe9\nb=\xe9\n")
	_, decoded := Decode(text)
	for _, err := range []error{decoded, Check(text)} {
		if !errors.Is(err, ErrNotUTF8) || !strings.HasSuffix(err.Error(), "(see line 3)") {
			t.Errorf("got %v, want the first line that is not UTF-8", err)
		}
	}
}
