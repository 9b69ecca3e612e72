// Package charset reads the text that people save or type: files, request bodies and standard
// input.
//
// UTF-8, UTF-16 and UTF-32 with a byte-order mark become UTF-8 without one. Text without a mark
// must be UTF-8. A legacy encoding cannot be told from its bytes, and a wrong guess would store a
// garbled name for good, so such text is rejected with the position of its first invalid byte.
package charset

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

// ByteOrderMark is the byte-order mark in UTF-8.
const ByteOrderMark = "\uFEFF"

// longestMark is the length of UTF-32's byte-order mark.
const longestMark = 4

// cutMark removes the byte-order mark from b and returns the encoding that the mark names. The
// encoding is nil for UTF-8 and for text without a mark.
func cutMark(b []byte) ([]byte, encoding.Encoding) {
	for _, known := range []struct {
		mark     string
		encoding encoding.Encoding
	}{
		{ByteOrderMark, nil},
		{"\xff\xfe\x00\x00", utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)}, // starts like UTF-16's
		{"\x00\x00\xfe\xff", utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM)},
		{"\xff\xfe", unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)},
		{"\xfe\xff", unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)},
	} {
		if rest, ok := bytes.CutPrefix(b, []byte(known.mark)); ok {
			return rest, known.encoding
		}
	}
	return b, nil
}

// Decode returns text as UTF-8 without a byte-order mark. The result may share memory with b.
func Decode(b []byte) ([]byte, error) {
	b, marked := cutMark(b)
	if marked == nil {
		return b, Check(b)
	}
	decoded, err := marked.NewDecoder().Bytes(b)
	if err == nil {
		// The decoder replaces invalid input silently, which shows when the text is encoded again.
		if again, err := marked.NewEncoder().Bytes(decoded); err == nil && bytes.Equal(again, b) {
			return decoded, nil
		}
	}
	return nil, errors.New("the text is not in the encoding that its byte-order mark names; save it as UTF-8")
}

// ErrNotUTF8 is wrapped by the error for text that is probably in a legacy encoding.
var ErrNotUTF8 = errors.New("not UTF-8")

// Check returns an error if b is not text in UTF-8.
func Check(b []byte) error {
	if IsWide(b) {
		return errors.New("the text looks like UTF-16 without a byte-order mark; save it as UTF-8")
	}
	if utf8.Valid(b) {
		return nil
	}
	at := 0
	for {
		r, size := utf8.DecodeRune(b[at:])
		if r == utf8.RuneError && size == 1 {
			line, column := Position(b[:at])
			return fmt.Errorf("line %d, column %d is %w; convert the text, for example with 'iconv -f WINDOWS-1252 -t UTF-8'", line, column, ErrNotUTF8)
		}
		at += size
	}
}

// IsWide reports whether b starts like ASCII characters in UTF-16 without a byte-order mark.
func IsWide(b []byte) bool {
	return len(b) > 3 && (b[0] == 0) != (b[1] == 0) && (b[0] == 0) == (b[2] == 0) && (b[1] == 0) == (b[3] == 0)
}

// Position returns the line and column of the byte that follows before. Both count from 1.
func Position(before []byte) (line, column int) {
	return bytes.Count(before, []byte("\n")) + 1, len(before) - bytes.LastIndexByte(before, '\n')
}

// UnixLines replaces the line endings CRLF and CR with LF.
func UnixLines(b []byte) []byte {
	return bytes.ReplaceAll(bytes.ReplaceAll(b, []byte("\r\n"), []byte("\n")), []byte("\r"), []byte("\n"))
}

// ReadFile returns the text of a file as UTF-8 with LF line endings.
func ReadFile(name string) ([]byte, error) { return readFile(name, Decode) }

// ReadLatin1File is like ReadFile, but reads a file that is not UTF-8 as ISO 8859-1. It is for
// Java properties, which define that encoding, and for PEM, where only comments go beyond ASCII.
func ReadLatin1File(name string) ([]byte, error) {
	return readFile(name, func(b []byte) ([]byte, error) {
		decoded, err := Decode(b)
		if errors.Is(err, ErrNotUTF8) {
			return charmap.ISO8859_1.NewDecoder().Bytes(decoded)
		}
		return decoded, err
	})
}

func readFile(name string, decode func([]byte) ([]byte, error)) ([]byte, error) {
	b, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	if b, err = decode(b); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return UnixLines(b), nil
}

// NewReader converts input that starts with a byte-order mark to UTF-8 without one. Other input
// passes unchanged and unchecked.
func NewReader(r io.Reader) io.Reader { return &reader{source: bufio.NewReader(r)} }

type reader struct {
	source  *bufio.Reader
	decoded io.Reader // nil until the first Read
}

// Read implements io.Reader.
func (r *reader) Read(p []byte) (int, error) {
	if r.decoded == nil {
		start, err := r.source.Peek(1)
		if err != nil {
			return 0, err
		}
		// Waiting for more bytes in any other case would hold back a short line from a terminal.
		if bytes.IndexByte([]byte("\x00\xef\xfe\xff"), start[0]) >= 0 {
			if start, err = r.source.Peek(longestMark); err != nil && !errors.Is(err, io.EOF) {
				return 0, err
			}
		}
		rest, marked := cutMark(start)
		_, _ = r.source.Discard(len(start) - len(rest)) // These bytes are buffered.
		r.decoded = r.source
		if marked != nil {
			r.decoded = marked.NewDecoder().Reader(r.source)
		}
	}
	return r.decoded.Read(p)
}
