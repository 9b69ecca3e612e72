package browse

import (
	"bytes"
	"encoding/hex"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

// A Search selects the records that meet all its conditions. Empty fields are no condition.
type Search struct {
	Key    *string // equals the key
	Header string  // the name of a header, or name=value
	Text   string  // occurs in the key, the value or a header, in any case
	Field  *Field

	// Decoding lets Key, Text and Field see what keys and values decode to.
	Decoding *Decoding
}

// Filter returns the filter of a search, for one goroutine. It is nil if there is no condition.
func (s Search) Filter() subscription.Filter {
	d := s.Decoding
	if s == (Search{Decoding: d}) {
		return nil
	}
	isHeader := headerMatcher(s.Header)
	text := newFinder(s.Text)
	inHeader := func(h record.Header) bool { return text.in(h.Key) || text.in(h.Value) }
	return func(e *subscription.Event) bool {
		return (s.Header == "" || slices.ContainsFunc(e.Headers, isHeader)) &&
			(s.Key == nil || e.Key != nil && string(e.Key) == *s.Key || d.isKey(e, *s.Key)) &&
			(s.Field == nil || d.hasField(e, s.Field)) &&
			(s.Text == "" || text.in(e.Value) || text.in(e.Key) || slices.ContainsFunc(e.Headers, inHeader) ||
				text.in(d.search(e, ofValue)) || text.in(d.search(e, ofKey)))
	}
}

// headerMatcher returns the test for name or name=value. People type spaces around the equals sign, but a
// header may also have them, so each part matches with and without its spaces.
func headerMatcher(condition string) func(record.Header) bool {
	name, value, hasValue := strings.Cut(condition, "=")
	bareName, bareValue := strings.TrimSpace(name), strings.TrimSpace(value)
	return func(h record.Header) bool {
		return (string(h.Key) == name || string(h.Key) == bareName) &&
			(!hasValue || string(h.Value) == value || string(h.Value) == bareValue)
	}
}

// A finder looks for a text in any case.
type finder struct {
	upper    []byte // Upper case has one form of the Greek sigma, and lower case two.
	ascii    bool
	caseless bool   // The text has no letters, as with a number.
	buffer   []byte // Reusing it saves an allocation for each record.
	decoded  []byte // reused like buffer
}

func newFinder(text string) *finder {
	return &finder{
		upper: []byte(strings.ToUpper(text)), ascii: utf8.RuneCountInString(text) == len(text),
		caseless: strings.ToLower(text) == strings.ToUpper(text),
	}
}

// in searches the bytes as they are, and with the escapes of JSON decoded, since encoders differ in what
// they escape. A string may hold JSON itself, whose escapes are escaped again.
func (f *finder) in(b []byte) bool {
	const maxNesting = 3
	for nesting := 0; !f.contains(b); nesting++ {
		if nesting == maxNesting || bytes.IndexByte(b, '\\') < 0 {
			return false
		}
		if f.decoded = appendUnescaped(f.decoded[:0], b); len(f.decoded) == len(b) {
			return false
		}
		b = f.decoded
	}
	return true
}

func (f *finder) contains(b []byte) bool {
	switch {
	case !f.ascii:
		b = bytes.ToUpper(b)
	case !f.caseless:
		f.buffer = append(f.buffer[:0], b...)
		b = f.buffer
		for i, c := range b {
			if c-'a' <= 'z'-'a' {
				b[i] = c - ('a' - 'A')
			}
		}
	}
	return bytes.Contains(b, f.upper)
}

// appendUnescaped keeps a backslash that begins no escape. The text never grows, so dst may be b[:0].
func appendUnescaped(dst, b []byte) []byte {
	for {
		i := bytes.IndexByte(b, '\\')
		if i < 0 || i == len(b)-1 {
			return append(dst, b...)
		}
		dst, b = append(dst, b[:i]...), b[i:]
		r, size := '\\', 1
		if short := strings.IndexByte(`"\/bfnrt`, b[1]); short >= 0 {
			r, size = rune("\"\\/\b\f\n\r\t"[short]), 2
		} else if first := codeUnit(b); first >= 0 {
			r, size = first, codeUnitBytes
			if pair := utf16.DecodeRune(first, codeUnit(b[size:])); pair != utf8.RuneError {
				r, size = pair, 2*codeUnitBytes
			}
		}
		dst, b = utf8.AppendRune(dst, r), b[size:]
	}
}

const codeUnitBytes = len(`\u0000`)

// codeUnit returns the value of the \u escape at the start of b, or -1.
func codeUnit(b []byte) rune {
	var code [2]byte
	if len(b) < codeUnitBytes || b[0] != '\\' || b[1] != 'u' {
		return -1
	}
	if _, err := hex.Decode(code[:], b[2:codeUnitBytes]); err != nil {
		return -1
	}
	return rune(code[0])<<8 | rune(code[1])
}
