package jsonmembers

import (
	"encoding/json"
	"slices"
)

// Missing returns the paths of the required members that some JSON lacks, each once, and whether it has a member
// that the type lacks. A null counts as missing where the type would read it as zero. The members of an optional
// object are required only if that object is there.
func (l *Layout) Missing(data []byte) (paths []string, hasOthers bool) {
	if len(data) == 0 {
		data = []byte("null")
	}
	if l.fields == nil && l.element == nil || !json.Valid(data) {
		return nil, false
	}
	s := search{scanner: scanner{data}}
	s.value(s.token(), l)
	return s.missing, s.hasOthers
}

type search struct {
	scanner
	path      []string // the names and steps that lead to the current value
	missing   []string
	hasOthers bool
}

func (s *search) value(first []byte, l *Layout) {
	switch {
	case l == nil || l.fields == nil && l.element == nil:
		s.skip(first)
	case first[0] == '[':
		for token := s.token(); !closes(token); token = s.token() {
			s.child(l.step, token, l.element)
		}
	case first[0] == '{':
		s.object(l)
	case first[0] == 'n' && len(s.path) == 0:
		s.report(l, make([]bool, len(l.fields)))
	}
}

func (s *search) child(step string, first []byte, l *Layout) {
	s.path = append(s.path, step)
	s.value(first, l)
	s.path = s.path[:len(s.path)-1]
}

func (s *search) object(l *Layout) {
	found := make([]bool, len(l.fields))
	for name := s.token(); !closes(name); name = s.token() {
		layout, i := l.member(unquote(name))
		first, step := s.token(), l.step
		if i >= 0 {
			step, found[i] = l.fields[i].name, found[i] || first[0] != 'n' || !layout.isScalar
		}
		s.hasOthers = s.hasOthers || layout == nil
		s.child(step, first, layout)
	}
	s.report(l, found)
}

// report adds the required fields of the current object that were not found.
func (s *search) report(l *Layout, found []bool) {
	for i := range l.fields {
		if found[i] || !l.fields[i].isRequired() {
			continue
		}
		path := ""
		for _, step := range s.path {
			if step == "[]" || step == "{}" {
				path += step
			} else {
				path = join(path, step)
			}
		}
		if path = join(path, l.fields[i].name); !slices.Contains(s.missing, path) {
			s.missing = append(s.missing, path)
		}
	}
}
