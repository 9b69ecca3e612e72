package httpapi

import (
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"iter"
	"strings"
	"unicode/utf8"

	"github.com/stela-db/stela/internal/cloudevents"
)

// checkJSON checks that b is one valid JSON value in UTF-8 within the limits of a request. The memory that it
// allocates does not depend on the size of b. The functions below require JSON that was checked and do not
// detect errors.
func checkJSON(b []byte) error {
	if !utf8.Valid(b) {
		return errors.New("the body is not valid utf-8")
	}
	if err := cloudevents.CheckLimits(b, cloudevents.MaxDepth); err != nil {
		return err
	}
	if !cloudevents.ValidJSON(b) {
		var discard json.RawMessage
		if err := json.Unmarshal(b, &discard); err != nil {
			return fmt.Errorf("the body is not json: %w", err)
		}
		return errors.New("the body is not json")
	}
	return nil
}

// endOfString returns the index after the string that begins at b[i], or len(b) when it does not end.
func endOfString(b []byte, i int) int {
	for i++; i < len(b); i++ {
		switch b[i] {
		case '\\':
			i++
		case '"':
			return i + 1
		}
	}
	return len(b)
}

func skipSpace(b []byte, i int) int {
	for i < len(b) && (b[i] == ' ' || b[i] == '\t' || b[i] == '\n' || b[i] == '\r') {
		i++
	}
	return i
}

// endOfValue returns the index after the value that begins at b[i].
func endOfValue(b []byte, i int) int {
	depth := 0
	for i < len(b) {
		switch b[i] {
		case '"':
			i = endOfString(b, i)
			if depth == 0 {
				return i
			}
			continue
		case '[', '{':
			depth++
		case ']', '}':
			if depth == 0 {
				return i // the end of the array or object after a number, true, false or null
			}
			if depth--; depth == 0 {
				return i + 1
			}
		case ',', ' ', '\t', '\n', '\r':
			if depth == 0 {
				return i
			}
		}
		i++
	}
	return i
}

// elements yields the elements of an array as they are written.
func elements(array []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		i := skipSpace(array, skipSpace(array, 0)+1)
		for i < len(array) && array[i] != ']' {
			end := endOfValue(array, i)
			if !yield(array[i:end:end]) {
				return
			}
			if i = skipSpace(array, end); i < len(array) && array[i] == ',' {
				i = skipSpace(array, i+1)
			}
		}
	}
}

// objectMembers yields the names and values of an object as they are written; names are quoted.
func objectMembers(object []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		i := skipSpace(object, skipSpace(object, 0)+1)
		for i < len(object) && object[i] != '}' {
			nameEnd := endOfString(object, i)
			start := skipSpace(object, skipSpace(object, nameEnd)+1)
			end := endOfValue(object, start)
			if !yield(object[i:nameEnd:nameEnd], object[start:end:end]) {
				return
			}
			if i = skipSpace(object, end); i < len(object) && object[i] == ',' {
				i = skipSpace(object, i+1)
			}
		}
	}
}

// unquote returns the value of a JSON string. It replaces half of a surrogate pair with U+FFFD.
func unquote(quoted []byte) string {
	var short [64]byte
	text, _ := jsontext.AppendUnquote(short[:0], quoted) // Such a half is the only error that is left.
	return string(text)
}

// hasLoneSurrogate reports whether a JSON string escapes half of a surrogate pair, which unquote
// has replaced in text.
func hasLoneSurrogate(quoted []byte, text string) bool {
	if len(quoted) == 0 || !strings.Contains(text, "\ufffd") {
		return false
	}
	_, err := jsontext.AppendUnquote(nil, quoted)
	return err != nil
}
