package charset

import (
	"encoding/json"
	"fmt"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// UnmarshalJSON is json.Unmarshal for text in any encoding that Decode reads. It rejects the input
// that json.Unmarshal would silently replace with U+FFFD, and what CheckMembers rejects.
func UnmarshalJSON(b []byte, into any) error {
	b, err := Decode(b)
	if err != nil {
		return err
	}
	if err := CheckJSON(b); err != nil {
		return err
	}
	if err := CheckMembers(b, into); err != nil {
		return err
	}
	return json.Unmarshal(b, into)
}

// CheckJSON is like Check, and also rejects an escaped surrogate without its other half. Programs
// write one when they truncate a string in the middle of an emoji.
func CheckJSON(b []byte) error {
	if err := Check(b); err != nil {
		return err
	}
	for i := 0; i < len(b); i++ {
		if b[i] != '\\' {
			continue
		}
		first := escapedRune(b[i:])
		switch {
		case !utf16.IsSurrogate(first):
			i++ // The escaped character may be another backslash.
		case utf16.DecodeRune(first, escapedRune(b[i+escapeBytes:])) != utf8.RuneError:
			i += 2*escapeBytes - 1
		default:
			line, column := Position(b[:i])
			return fmt.Errorf("line %d, column %d: %s is half of a surrogate pair; send the whole character", line, column, b[i:i+escapeBytes])
		}
	}
	return nil
}

const escapeBytes = len(`\u0000`)

// escapedRune returns the code of the \u escape at the start of b, or 0 if there is none.
func escapedRune(b []byte) rune {
	if len(b) < escapeBytes || b[0] != '\\' || b[1] != 'u' {
		return 0
	}
	code, err := strconv.ParseUint(string(b[2:escapeBytes]), 16, 16)
	if err != nil {
		return 0
	}
	return rune(code)
}
