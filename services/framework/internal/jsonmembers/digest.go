package jsonmembers

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
)

// hidden replaces each personal value. It is the stored form of a forgotten one, so hiding it again changes nothing.
const hidden = `{"$forgotten":true}`

// Digest returns a short text that is equal for inputs with the same type and JSON value. It leaves out what is
// encrypted, because a writer encrypts anew for each attempt, and what the layout marks as personal, because a hash
// would confirm a guess after the person was forgotten. Data that is no JSON counts byte by byte.
//
// Digests are stored in the log, so their computation must never change.
func (l *Layout) Digest(eventType string, data []byte) string {
	return digest(eventType, l.canonical(data, writer{}))
}

// DigestWithoutStrings is a Digest that also leaves out all strings. It differs from every other Digest.
func DigestWithoutStrings(eventType string, data []byte) string {
	return "~" + digest(eventType, (*Layout)(nil).canonical(data, writer{withoutStrings: true}))
}

// Hide returns JSON with the same Digest, but without the personal values.
func (l *Layout) Hide(data []byte) []byte { return l.canonical(data, writer{}) }

// WithoutZeros is Hide, but also leaves out the members that the type reads as if they were missing: the fields of
// structs with their zero values. A map keeps all its entries, and a pointer that is set keeps its member.
func (l *Layout) WithoutZeros(data []byte) []byte {
	return l.canonical(data, writer{withoutZeros: true})
}

// HasHidden reports whether a result of Hide has had a personal value.
func HasHidden(data []byte) bool { return bytes.Contains(data, []byte(hidden)) }

func digest(eventType string, canonical []byte) string {
	sum := sha256.Sum256(slices.Concat([]byte(strconv.Quote(eventType)), canonical))
	return base64.RawURLEncoding.EncodeToString(sum[:9])
}

// canonical returns the one spelling that all texts of a JSON value share.
func (l *Layout) canonical(data []byte, w writer) []byte {
	switch {
	case len(data) == 0: // A type reads both as its zero value.
		return []byte("{}")
	case json.Valid(data):
		w.rest = data
		return w.appendValue(make([]byte, 0, len(data)+16), w.token(), l)
	case l != nil && l.isPersonal:
		return []byte(hidden)
	}
	return data
}

type writer struct {
	scanner
	withoutStrings, withoutZeros bool
}

func (w *writer) appendValue(out, first []byte, l *Layout) []byte {
	switch c := first[0]; {
	case c == 'n':
		return append(out, first...)
	case l != nil && l.isPersonal, c == '"' && w.withoutStrings:
		w.skip(first)
		return append(out, hidden...)
	case c == '{':
		return w.appendObject(out, l)
	case c == '[':
		out = append(out, '[')
		for token := w.token(); !closes(token); token = w.token() {
			out = append(w.appendValue(out, token, l.item()), ',')
		}
		return append(bytes.TrimSuffix(out, []byte(",")), ']')
	case c == '"':
		return appendString(out, unquote(first))
	case c == 't', c == 'f':
		return append(out, first...)
	}
	return appendNumber(out, first)
}

func (w *writer) appendObject(out []byte, l *Layout) []byte {
	type member struct {
		name       []byte
		start, end int // in out
	}
	start, list := len(out), make([]member, 0, 8)
	for token := w.token(); !closes(token); token = w.token() {
		m := member{name: unquote(token), start: len(out)}
		layout, i := l.member(m.name)
		out = append(appendString(out, m.name), ':')
		value := len(out)
		if out = w.appendValue(out, w.token(), layout); w.withoutZeros && i >= 0 && string(out[value:]) == l.fields[i].zero {
			out = out[:m.start]
			continue
		}
		m.end = len(out)
		list = append(list, m)
	}
	if len(list) == 1 && (string(list[0].name) == "$personal" || string(list[0].name) == "$forgotten") {
		return append(out[:start], hidden...)
	}
	slices.SortStableFunc(list, func(a, b member) int { return bytes.Compare(a.name, b.name) })
	unsorted := len(out)
	out = append(out, '{')
	for _, m := range list {
		out = append(append(out, out[m.start:m.end]...), ',')
	}
	return append(append(out[:start], bytes.TrimSuffix(out[unsorted:], []byte(","))...), '}')
}

func appendString(out, text []byte) []byte {
	out = append(out, '"')
	for _, c := range text {
		if c < ' ' || c == '"' || c == '\\' {
			out = fmt.Appendf(out, `\u%04x`, c)
		} else {
			out = append(out, c)
		}
	}
	return append(out, '"')
}

// appendNumber writes the significant digits and an exponent, so that 100, 100.0 and 1e2 are equal. It uses no
// float, which would round long numbers.
func appendNumber(out, number []byte) []byte {
	mantissa, exponent := number, int64(0)
	if i := bytes.IndexAny(number, "eE"); i >= 0 {
		var err error
		if exponent, err = strconv.ParseInt(string(number[i+1:]), 10, 32); err != nil {
			return append(out, number...)
		}
		mantissa = number[:i]
	}
	mantissa, isNegative := bytes.CutPrefix(mantissa, []byte("-"))
	whole, fraction, _ := bytes.Cut(mantissa, []byte("."))
	digits := bytes.TrimLeft(append(slices.Clip(whole), fraction...), "0")
	significant := bytes.TrimRight(digits, "0")
	if len(significant) == 0 {
		return append(out, '0')
	}
	if isNegative {
		out = append(out, '-')
	}
	return strconv.AppendInt(append(append(out, significant...), 'e'), exponent+int64(len(digits)-len(significant)-len(fraction)), 10)
}
