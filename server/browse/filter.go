package browse

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/subscription"
)

// A Search selects the records that meet all its conditions. Empty fields are no condition.
type Search struct {
	Key    *string // equals the key
	Header string  // the name of a header, or name=value
	Text   string  // occurs in the key, the value or a header, in any case
}

// Filter returns the filter of a search, for one goroutine. It is nil if there is no condition.
func (s Search) Filter() subscription.Filter {
	if s == (Search{}) {
		return nil
	}
	name, value, hasValue := strings.Cut(s.Header, "=")
	isHeader := func(h record.Header) bool { return string(h.Key) == name && (!hasValue || string(h.Value) == value) }
	text := newFinder(s.Text)
	inHeader := func(h record.Header) bool { return text.in(h.Key) || text.in(h.Value) }
	return func(e *subscription.Event) bool {
		return (s.Key == nil || e.Key != nil && string(e.Key) == *s.Key) &&
			(s.Header == "" || slices.ContainsFunc(e.Headers, isHeader)) &&
			(s.Text == "" || text.in(e.Value) || text.in(e.Key) || slices.ContainsFunc(e.Headers, inHeader))
	}
}

// A finder looks for a text in any case.
type finder struct {
	upper    []byte // Upper case has one form of the Greek sigma, and lower case two.
	ascii    bool
	caseless bool   // The text has no letters, as with a number.
	buffer   []byte // Reusing it saves an allocation for each record.
}

func newFinder(text string) *finder {
	return &finder{
		upper: []byte(strings.ToUpper(text)), ascii: utf8.RuneCountInString(text) == len(text),
		caseless: strings.ToLower(text) == strings.ToUpper(text),
	}
}

func (f *finder) in(b []byte) bool {
	switch {
	case !f.ascii:
		// Many encoders of JSON escape everything beyond ASCII.
		if bytes.Contains(b, []byte(`\u`)) {
			b = escapes.ReplaceAllFunc(b, unescape)
		}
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

// escapes matches them in runs, because some characters take two.
var escapes = regexp.MustCompile(`(\\u[0-9a-fA-F]{4})+`)

func unescape(run []byte) []byte {
	var text string
	_ = json.Unmarshal(slices.Concat([]byte(`"`), run, []byte(`"`)), &text) // A run of escapes is a valid string.
	return []byte(text)
}
