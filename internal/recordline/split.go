package recordline

import (
	"bytes"
	"errors"

	"github.com/stela-db/stela/internal/charset"
)

// ErrCut says that the text ends within a JSON value.
var ErrCut = errors.New("the JSON is incomplete")

// A splitter finds the objects in a text. It ignores lines, because jq and editors spread an object
// over many, or collect all objects in an array.
type splitter struct {
	line     int  // of the next byte, from 1
	start    int  // the line on which the newest object begins
	previous byte // tells CRLF from two line ends
	inArray  bool

	// These describe the object at the start of the buffer, so that more input continues the scan.
	scanned, depth    int
	inString, escaped bool

	// shortcut returns the length of the object at the start of a text if it has read that, and otherwise 0.
	shortcut func(text []byte) int
}

// split is a bufio.SplitFunc.
func (s *splitter) split(data []byte, atEnd bool) (advance int, object []byte, err error) {
	for i := s.scanned; i < len(data); i++ {
		c := data[i]
		if s.inString && !s.escaped && c > '\r' && c != '"' && c != '\\' { // Most bytes change nothing.
			continue
		}
		if s.depth == 0 {
			s.start = s.line
			if advance = i; c != '{' {
				advance++
			} else if n := s.shortcut(data[i:]); n > 0 {
				s.scanned, s.previous = 0, '}'
				return i + n, data[i : i+n], nil
			}
		}
		if c == '\r' || c == '\n' && s.previous != '\r' {
			s.line++
		}
		switch s.previous = c; {
		case s.depth == 0 && c != '{':
			if err := s.skip(c); err != nil {
				return 0, nil, err
			}
		case s.escaped:
			s.escaped = false
		case s.inString && (c == '\n' || c == '\r'):
			return 0, nil, errors.New("the line ends within a string")
		case s.inString:
			s.inString, s.escaped = c != '"', c == '\\'
		case c == '"':
			s.inString = true
		case c == '{':
			s.depth++
		case c == '}':
			if s.depth--; s.depth == 0 {
				s.scanned = 0
				return i + 1, data[advance : i+1], nil
			}
		}
	}
	if s.scanned = len(data) - advance; atEnd && (s.depth > 0 || s.inArray) {
		return 0, nil, ErrCut
	}
	return advance, nil, nil
}

// skip passes a byte between two objects. Files that were joined each bring their byte-order mark, and
// the copy command of Windows adds a Ctrl-Z.
func (s *splitter) skip(c byte) error {
	switch {
	case c == '[' && !s.inArray, c == ']' && s.inArray:
		s.inArray = !s.inArray
	case c == 0:
		return charset.ErrNotUTF8
	case bytes.IndexByte([]byte(" \t\r\n,\x1a"+charset.ByteOrderMark), c) < 0:
		return errors.New("expected a JSON object" + example)
	}
	return nil
}
