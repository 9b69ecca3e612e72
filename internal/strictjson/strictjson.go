// Package strictjson rejects JSON of which encoding/json would silently lose a part: a character, a repeated
// member or a misspelled one. It also bounds the memory of the decoded value.
package strictjson

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"unicode/utf8"
)

// Unmarshal is json.Unmarshal for text that passes CheckCharacters and CheckMembers. Misspelled members are left to CheckSpelling.
func Unmarshal(text []byte, into any) error {
	if err := cmp.Or(CheckCharacters(text), CheckMembers(text, into)); err != nil {
		return err
	}
	return Explain(json.Unmarshal(text, into))
}

// CheckCharacters rejects what encoding/json would replace with U+FFFD: invalid UTF-8, and an escaped surrogate
// without its other half. Programs write one when they truncate a string in the middle of an emoji.
// It leaves syntax errors to the decoder, which explains them.
func CheckCharacters(text []byte) error {
	switch {
	case !utf8.Valid(text):
		return errors.New("the text is not UTF-8")
	case bytes.Contains(text, []byte(`\u`)) && !jsontext.Value(text).IsValid(jsontext.AllowDuplicateNames(true)) && json.Valid(text):
		return errors.New("a string has half of a surrogate pair; write the whole character")
	}
	return nil
}
