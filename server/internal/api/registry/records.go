package registry

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/stela-db/stela/log/record"
)

// These are the types of Confluent's records that matter here.
const (
	typeSchema        = "SCHEMA"
	typeConfig        = "CONFIG"
	typeMode          = "MODE"
	typeDeleteSubject = "DELETE_SUBJECT"
	// Other registries skip records of this type, so it carries what ids.go has to remember.
	typeNoop = "NOOP"
)

// A key says what a record is about. Global settings have no subject.
type key struct {
	Type    string `json:"keytype"`
	Subject string `json:"subject"`
	Version int32  `json:"version"`
}

// encode spells a key as Confluent does. Compaction compares bytes, so no other spelling would replace its records.
func (k key) encode() []byte {
	subject := []byte("null")
	if k.Subject != "" {
		subject = encodeJSON(k.Subject)
	}
	if k.Type == typeSchema {
		return fmt.Appendf(nil, `{"keytype":"SCHEMA","subject":%s,"version":%d,"magic":1}`, subject, k.Version)
	}
	return fmt.Appendf(nil, `{"keytype":%q,"subject":%s,"magic":0}`, k.Type, subject)
}

func (k key) with(value any) Record { return Record{k.encode(), encodeJSON(value)} }

func encodeJSON(value any) []byte {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		panic(fmt.Sprintf("BUG: encode %T: %v", value, err))
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n"))
}

type schemaValue struct {
	Subject string `json:"subject"`
	Version int32  `json:"version"`
	ID      int32  `json:"id"`
	MD5     []byte `json:"md5,omitempty"` // the guid, unless that is the content's digest
	content
	Deleted bool `json:"deleted"`
}

func (v *version) key() key { return key{typeSchema, v.subject, v.number} }

func (v *version) record() Record {
	value := schemaValue{Subject: v.subject, Version: v.number, ID: v.id, content: v.content, Deleted: v.deleted}
	if v.guid != v.digest() {
		value.MD5 = v.guid[:]
	}
	return v.key().with(value)
}

// A place names a version. As the value of a DELETE_SUBJECT record, it is the last version that is deleted.
type place struct {
	Subject string `json:"subject"`
	Version int32  `json:"version"`
}

type modeValue struct {
	Mode string `json:"mode"`
}

// An entry is a decoded record.
type entry struct {
	offset   record.Offset
	key      key    // zero if the record is skipped
	spelling string // of the key, unless that is Confluent's
	value    any    // nil for a tombstone
	flaw     string // why the record is skipped, or has only a part of its effect
}

func decodeEntry(offset record.Offset, rawKey, value []byte) entry {
	var k struct {
		key
		Sequence *record.Offset `json:"seq"`
	}
	skip := func(flaw string) entry { return entry{offset: offset, flaw: flaw} }
	switch {
	case json.Unmarshal(rawKey, &k) != nil || k.Type == "":
		return skip("its key is not that of a schema registry")
	case k.Sequence != nil && *k.Sequence != offset && value != nil:
		return skip("its key names another offset, so Redpanda has ignored it too")
	case strings.HasPrefix(k.Subject, ":."):
		return skip("it belongs to a context, whose ids would collide with the others")
	}
	e := entry{offset: offset, key: k.key}
	if !bytes.Equal(rawKey, k.encode()) {
		e.spelling = string(rawKey)
	}
	if len(value) == 0 {
		return e
	}
	var err error
	switch k.Type {
	case typeSchema:
		e.value, err = decodeVersion(k.key, value)
	case typeConfig:
		var c config
		if c, e.flaw, err = decodeConfig(value); err == nil && c.Level != "" && !isLevel(c.Level) {
			err = fmt.Errorf("unknown level %.40q", c.Level)
		}
		e.value = c
	case typeMode:
		e.value, err = decodeAs[modeValue](value)
	case typeDeleteSubject:
		e.value, err = decodeAs[place](value)
	case typeNoop:
		if strings.HasPrefix(k.Subject, notePrefix) {
			e.value, err = decodeAs[note](value)
		}
	}
	if err != nil {
		return skip(fmt.Sprintf("its value is invalid: %v", err))
	}
	return e
}

func decodeAs[T any](text []byte) (value T, _ error) {
	err := json.Unmarshal(text, &value)
	return value, err
}

func decodeVersion(k key, text []byte) (*version, error) {
	value, err := decodeAs[schemaValue](text)
	if err != nil {
		return nil, err
	}
	if k.Subject == "" || k.Version <= 0 || value.ID < 0 || value.Text == "" {
		return nil, fmt.Errorf("version %d of %.200q lacks a subject, an id or a schema", k.Version, k.Subject)
	}
	if value.Type == formatAvro {
		value.Type = ""
	}
	s := &schema{content: value.content, id: value.ID}
	if copy(s.guid[:], value.MD5) != len(s.guid) {
		s.guid = s.digest()
	}
	return &version{schema: s, subject: k.Subject, number: k.Version, deleted: value.Deleted, bytes: len(text)}, nil
}
