package jsonmembers

import (
	"bytes"
	"encoding/json"
)

// A scanner splits JSON into tokens. The JSON must be valid.
type scanner struct{ rest []byte }

// token returns the next bracket, string, number or literal. It skips commas and colons.
func (s *scanner) token() []byte {
	text := s.rest
	for isSeparator(text[0]) {
		text = text[1:]
	}
	n := 1
	switch text[0] {
	case '{', '}', '[', ']':
	case '"':
		for ; text[n] != '"'; n++ {
			if text[n] == '\\' {
				n++
			}
		}
		n++
	default:
		for n < len(text) && !isSeparator(text[n]) && !closes(text[n:]) {
			n++
		}
	}
	s.rest = text[n:]
	return text[:n]
}

// skip passes the rest of the value that begins with a token.
func (s *scanner) skip(first []byte) {
	if first[0] == '{' || first[0] == '[' {
		for token := s.token(); !closes(token); token = s.token() {
			s.skip(token)
		}
	}
}

func isSeparator(c byte) bool { return c <= ' ' || c == ',' || c == ':' }

func closes(token []byte) bool { return token[0] == '}' || token[0] == ']' }

// unquote returns the text of a string token.
func unquote(token []byte) []byte {
	if bytes.IndexByte(token, '\\') < 0 {
		return token[1 : len(token)-1]
	}
	var text string
	_ = json.Unmarshal(token, &text) // The token is valid.
	return []byte(text)
}
