package registry

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
)

const (
	modeReadWrite = "READWRITE"
	modeReadOnly  = "READONLY"
	modeOverride  = "READONLY_OVERRIDE" // As the global mode, it takes precedence over those of subjects.
	modeImport    = "IMPORT"
)

var modes = []string{modeReadWrite, modeReadOnly, modeOverride, modeImport}

// A config belongs to a subject, or to all.
type config struct {
	Level string `json:"compatibilityLevel,omitempty"`
	// Normalize is only stored, because schemas are always compared in any spelling.
	Normalize *bool `json:"normalize,omitempty"`
}

// decodeConfig also returns a complaint if the text has a setting that this registry lacks.
func decodeConfig(text []byte) (_ config, complaint string, _ error) {
	known, err := decodeAs[struct {
		config
		Written string `json:"compatibility"` // Requests use this name.
	}](text)
	if err != nil {
		return config{}, "", err
	}
	known.Level = strings.ToUpper(cmp.Or(known.Written, known.Level))
	fields, err := decodeAs[map[string]json.RawMessage](text)
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		isSet := !slices.Contains([]string{"null", "false", `""`, "{}"}, string(fields[name]))
		if isSet && !slices.Contains([]string{"compatibility", "compatibilityLevel", "normalize", "subject", "offset", "ts"}, name) {
			return known.config, fmt.Sprintf("this registry does not have the setting %.40q", name), nil
		}
	}
	return known.config, "", err
}

// level returns the compatibility level that applies to a subject.
func (s *state) level(subject string) string {
	for _, scope := range []string{subject, ""} {
		if c, _ := s.settings(scope); c != nil && c.Level != "" {
			return c.Level
		}
	}
	return defaultLevel
}

// mode returns the mode that applies to a subject.
func (r *Registry) mode(s *state, subject string) string {
	_, own := s.settings(subject)
	_, global := s.settings("")
	switch {
	case r.config.Log.WhyClosed() != "":
		return modeReadOnly
	case global == modeOverride:
		return global
	}
	return cmp.Or(own, global, modeReadWrite)
}

// checkWritable returns a subject's mode, or an error if that allows no changes.
func (r *Registry) checkWritable(s *state, subject string) (string, error) {
	if err := r.checkOpen(); err != nil {
		return "", err
	}
	mode := r.mode(s, subject)
	if mode != modeReadWrite && mode != modeImport {
		return "", errorf(codeForbidden, "%s is in mode %.40s; change the mode first", scopeName(subject), mode)
	}
	return mode, nil
}

func (r *Registry) checkOpen() error {
	if why := r.config.Log.WhyClosed(); why != "" {
		return errorf(codeForbidden, "the schema registry is read-only, because %s", why)
	}
	return nil
}

func scopeName(subject string) string {
	if subject == "" {
		return "the schema registry"
	}
	return fmt.Sprintf("subject %.200q", subject)
}

// writeSettings is write for the settings that the path names.
func (r *Registry) writeSettings(q *Request, decide func(*state) (decision, error)) (any, error) {
	if err := checkSubject(q.subject()); err != nil {
		return nil, err
	}
	return r.write(q, q.onSettings(), func(s *state) (decision, error) {
		d, err := decide(s)
		if err == nil && q.subject() != "" {
			d.details["subject"] = q.subject()
		}
		return d, err
	})
}

func (r *Registry) getConfig(q *Request) (any, error) {
	s, err := r.current(q.Context)
	if err != nil {
		return nil, err
	}
	c, _ := s.settings(q.subject())
	if c == nil {
		if q.subject() != "" && !q.flag("defaultToGlobal") {
			return nil, errorf(codeNoConfig, "subject %.200q has no compatibility level of its own; add defaultToGlobal=true for the one that applies", q.subject())
		}
		c, _ = s.settings("")
	}
	return config{Level: s.level(q.subject()), Normalize: cmp.Or(c, &config{}).Normalize}, nil
}

func (r *Registry) putConfig(q *Request) (any, error) {
	return r.writeSettings(q, func(s *state) (decision, error) {
		wanted, complaint, err := decodeConfig(q.Body)
		switch {
		case err != nil:
			return decision{}, errorf(http.StatusBadRequest, "the body is not a config: %v", err)
		case complaint != "":
			return decision{}, errorf(codeInvalidLevel, "%s; leave it out", complaint)
		case !isLevel(wanted.Level) && (wanted.Level != "" || wanted.Normalize == nil):
			return decision{}, errorf(codeInvalidLevel, "Invalid compatibility level %.40q; use one of %s", wanted.Level, strings.Join(levels, ", "))
		}
		old, _ := s.settings(q.subject())
		old = cmp.Or(old, &config{})
		merged := config{Level: cmp.Or(wanted.Level, old.Level), Normalize: cmp.Or(wanted.Normalize, old.Normalize)}
		_, err = r.checkWritable(s, q.subject())
		return decision{
			result: struct {
				Level     string `json:"compatibility,omitempty"`
				Normalize *bool  `json:"normalize,omitempty"`
			}(wanted),
			records: []Record{key{Type: typeConfig, Subject: q.subject()}.with(merged)}, details: map[string]any{"compatibility": merged.Level},
		}, err
	})
}

func (r *Registry) deleteConfig(q *Request) (any, error) {
	return r.writeSettings(q, func(s *state) (decision, error) {
		d := decision{result: config{Level: s.level(q.subject())}, details: map[string]any{"compatibility": "default"}}
		if c, _ := s.settings(q.subject()); c != nil {
			d.records = s.tombstones(key{Type: typeConfig, Subject: q.subject()})
		} else if q.subject() != "" {
			return decision{}, errorf(codeNoSubject, "subject %.200q has no compatibility level of its own", q.subject())
		}
		_, err := r.checkWritable(s, q.subject())
		return d, err
	})
}

func (r *Registry) getMode(q *Request) (any, error) {
	s, err := r.current(q.Context)
	if err != nil {
		return nil, err
	}
	if _, own := s.settings(q.subject()); own == "" && q.subject() != "" && !q.flag("defaultToGlobal") {
		return nil, errorf(codeNoMode, "subject %.200q has no mode of its own; add defaultToGlobal=true for the one that applies", q.subject())
	}
	return modeValue{r.mode(s, q.subject())}, nil
}

func (r *Registry) putMode(q *Request) (any, error) {
	return r.writeSettings(q, func(s *state) (decision, error) {
		var wanted modeValue
		if err := q.decode(&wanted); err != nil {
			return decision{}, err
		}
		if wanted.Mode = strings.ToUpper(wanted.Mode); !slices.Contains(modes, wanted.Mode) {
			return decision{}, errorf(codeInvalidMode, "invalid mode %.40q; use one of %s", wanted.Mode, strings.Join(modes, ", "))
		}
		d := decision{result: wanted, records: []Record{key{Type: typeMode, Subject: q.subject()}.with(wanted)}, details: map[string]any{"mode": wanted.Mode}}
		if wanted.Mode != modeImport {
			return d, nil
		}
		if err := q.require(administration); err != nil {
			return decision{}, err
		}
		hasSchemas := func(all []*version) bool {
			return (q.subject() == "" || all[0].subject == q.subject()) && len(live(all)) > 0
		}
		if !q.flag("force") && r.mode(s, q.subject()) != modeImport && slices.ContainsFunc(s.all(), hasSchemas) {
			return decision{}, errorf(codeForbidden, "%s already has schemas; add force=true to import more", scopeName(q.subject()))
		}
		return d, nil
	})
}

func (r *Registry) deleteMode(q *Request) (any, error) {
	return r.writeSettings(q, func(s *state) (decision, error) {
		_, own := s.settings(q.subject())
		d := decision{result: modeValue{cmp.Or(own, modeReadWrite)}, details: map[string]any{"mode": "default"}}
		if own != "" {
			d.records = s.tombstones(key{Type: typeMode, Subject: q.subject()})
		} else if q.subject() != "" {
			return decision{}, errorf(codeNoSubject, "subject %.200q has no mode of its own", q.subject())
		}
		return d, nil
	})
}
