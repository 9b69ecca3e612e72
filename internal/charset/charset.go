// Package charset reads the text that people save or type: files and standard input.
//
// Text is UTF-8, or UTF-16 with a byte-order mark. Other encodings cannot be told from their bytes, and a wrong
// guess would store a garbled name for good.
package charset

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ByteOrderMark is the byte-order mark in UTF-8.
const ByteOrderMark = "\uFEFF"

// ErrNotUTF8 is the error for text in any other encoding.
var ErrNotUTF8 = errors.New("the text is not UTF-8; save it as UTF-8")

// Decode returns text as UTF-8 without a byte-order mark.
func Decode(b []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), b)
	if err != nil {
		return nil, ErrNotUTF8
	}
	// No text has a zero byte. U+FFFD stands for the bytes that cannot be decoded, unless all of them are valid UTF-8.
	isValid := utf8.Valid(b)
	if at := bytes.IndexFunc(text, func(r rune) bool { return r == 0 || r == utf8.RuneError && !isValid }); at >= 0 {
		return nil, errorAt(1 + bytes.Count(text[:at], []byte("\n")))
	}
	return text, nil
}

// Check returns an error that names the first line which is not UTF-8.
func Check(b []byte) error {
	number := 0
	for line := range bytes.Lines(b) {
		if number++; !utf8.Valid(line) {
			return errorAt(number)
		}
	}
	return nil
}

func errorAt(line int) error { return fmt.Errorf("%w (see line %d)", ErrNotUTF8, line) }

// UnixLines replaces the line endings CRLF and CR with LF.
func UnixLines(b []byte) []byte {
	return bytes.ReplaceAll(bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n")), []byte("\r"), []byte("\n"))
}

// maxFileBytes is far above any config, secret or bundle of certificates. A path may name a dump or a device by mistake.
const maxFileBytes = 16 << 20

// ReadFile returns the text of a file as Read does.
func ReadFile(name string) ([]byte, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return Read(name, file)
}

// Read returns a text of up to 16 MiB as UTF-8 with LF line endings. The name is for errors.
func Read(name string, r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxFileBytes+1))
	if err != nil {
		return nil, err
	}
	if len(b) > maxFileBytes {
		return nil, fmt.Errorf("%s is larger than %d MiB; check that it is the right file", name, maxFileBytes>>20)
	}
	if b, err = Decode(b); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return UnixLines(b), nil
}

// NewReader converts input that starts with a byte-order mark to UTF-8 without one, and rejects UTF-32. Other input
// passes unchanged and unchecked, because it may be binary records.
func NewReader(r io.Reader) io.Reader { return &reader{source: bufio.NewReader(r)} }

type reader struct {
	source  *bufio.Reader
	decoded io.Reader // nil until the first Read
}

// Read implements io.Reader.
func (r *reader) Read(p []byte) (int, error) {
	if r.decoded == nil {
		if _, err := r.source.Peek(1); err != nil {
			return 0, err
		}
		start, _ := r.source.Peek(min(4, r.source.Buffered())) // These bytes have arrived.
		// BOMOverride would misread UTF-32, whose little-endian mark starts like that of UTF-16.
		if string(start) == "\xff\xfe\x00\x00" || string(start) == "\x00\x00\xfe\xff" {
			return 0, ErrNotUTF8
		}
		// It also waits for three bytes, which would hold back a short line from a terminal or a pipe.
		if r.decoded = r.source; start[0] == 0xef || start[0] >= 0xfe {
			r.decoded = transform.NewReader(r.source, unicode.BOMOverride(transform.Nop))
		}
	}
	return r.decoded.Read(p)
}
