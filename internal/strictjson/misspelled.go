package strictjson

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unicode"
)

// CheckSpelling returns an error if JSON text lacks a member of a struct and has an unknown one that
// resembles it. Other unknown members pass. A field's tag "like" lists further names that people use for
// it. The text must have been decoded into the value without an error.
func CheckSpelling(text []byte, into any) error {
	w := walker{rest: text}
	return w.spelling(w.token(), reflect.TypeOf(into))
}

func (w *walker) spelling(first []byte, t reflect.Type) error {
	switch {
	case t == nil:
	case t.Kind() == reflect.Pointer:
		return w.spelling(first, t.Elem())
	case t.Kind() == reflect.Struct && first[0] == '{':
		return w.structSpelling(t)
	case t.Kind() == reflect.Slice && first[0] == '[':
		for token := w.token(); !closes(token); token = w.token() {
			if err := w.spelling(token, t.Elem()); err != nil {
				return err
			}
		}
		return nil
	}
	return w.value(first, nil, "", 0)
}

func (w *walker) structSpelling(t reflect.Type) error {
	var given, unknown []string
	for token := w.token(); !closes(token); token = w.token() {
		name, value := unquote(token), w.token()
		m := w.fieldOf(t, name)
		switch {
		case string(value) == "null":
		case m.target == nil:
			unknown = append(unknown, name)
		default:
			given = append(given, m.name)
		}
		if err := w.spelling(value, m.target); err != nil {
			return err
		}
	}
	if len(unknown) == 0 {
		return nil
	}
	for _, f := range reflect.VisibleFields(t) {
		wanted, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if wanted = cmp.Or(wanted, f.Name); slices.Contains(given, wanted) || w.fieldOf(t, wanted).target == nil {
			continue
		}
		spellings := strings.Fields(strings.ToLower(wanted + " " + f.Tag.Get("like")))
		for _, name := range unknown {
			plain := strings.Map(foldName, name)
			if slices.ContainsFunc(spellings, func(s string) bool { return resembles(plain, s) }) {
				return fmt.Errorf("the member %.100q is unknown and would be ignored; write %q", name, wanted)
			}
		}
	}
	return nil
}

func foldName(r rune) rune {
	if strings.ContainsRune("_-. ", r) {
		return -1
	}
	return unicode.ToLower(r)
}

// resembles reports whether two names differ by at most one slip of the finger. A wrong letter counts only
// well inside a name, since customerIp and season are not misspellings of customerId and reason.
func resembles(a, b string) bool {
	var before, after int
	for ; a != "" && b != "" && a[0] == b[0]; before++ {
		a, b = a[1:], b[1:]
	}
	for ; a != "" && b != "" && a[len(a)-1] == b[len(b)-1]; after++ {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	swapped := len(a) == 2 && len(b) == 2 && a[0] == b[1] && a[1] == b[0]
	return len(a)+len(b) <= 1 || swapped || len(a) == 1 && len(b) == 1 && min(before, after) >= 2
}
