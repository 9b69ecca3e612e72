package registry

import (
	"cmp"
	"crypto/md5"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/stela-db/stela/internal/schemas"
)

const formatAvro = "AVRO"

// content is all that an id stands for, in the form that requests, responses and records share.
type content struct {
	Type       string      `json:"schemaType,omitempty"` // empty for Avro
	References []reference `json:"references,omitempty"`
	Metadata   *metadata   `json:"metadata,omitempty"`
	RuleSet    *ruleSet    `json:"ruleSet,omitempty"`
	Text       string      `json:"schema"`
}

func (c *content) format() string { return cmp.Or(c.Type, formatAvro) }

type reference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int32  `json:"version"`
}

type metadata struct {
	Tags       map[string][]string `json:"tags,omitempty"`
	Properties map[string]string   `json:"properties,omitempty"`
	Sensitive  []string            `json:"sensitive,omitempty"`
}

// A ruleSet is only stored. Clients run the rules.
type ruleSet struct {
	Migration []rule `json:"migrationRules,omitempty"`
	Domain    []rule `json:"domainRules,omitempty"`
	Encoding  []rule `json:"encodingRules,omitempty"`
	EnableAt  string `json:"enableAt,omitempty"`
}

type rule struct {
	Name      string            `json:"name,omitempty"`
	Doc       string            `json:"doc,omitempty"`
	Kind      string            `json:"kind,omitempty"`
	Mode      string            `json:"mode,omitempty"`
	Type      string            `json:"type,omitempty"`
	Tags      []string          `json:"tags,omitempty"`
	Params    map[string]string `json:"params,omitempty"`
	Expr      string            `json:"expr,omitempty"`
	OnSuccess string            `json:"onSuccess,omitempty"`
	OnFailure string            `json:"onFailure,omitempty"`
	Disabled  bool              `json:"disabled"`
}

// A schema is content with its id. It is immutable, apart from the cached fingerprint.
type schema struct {
	content
	id          int32
	guid        guid
	fingerprint atomic.Pointer[schemas.Fingerprint] // nil until the text has been parsed
}

// A version is a schema's place in a subject. It is immutable.
type version struct {
	*schema
	subject string
	number  int32
	deleted bool // softly
	bytes   int  // of its record
}

// A guid names a schema in the headers of records.
type guid [md5.Size]byte

func (g guid) String() string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", g[:4], g[4:6], g[6:8], g[8:10], g[10:])
}

func parseGUID(text string) (g guid, ok bool) {
	b, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
	return g, err == nil && len(b) == len(g) && copy(g[:], b) > 0
}

// digest returns the guid that Confluent's registry derives, so that migrated records find their schemas.
func (c *content) digest() guid {
	h := md5.New()
	write(h, c.Text)
	for _, r := range c.References {
		write(h, r.Name, r.Subject, string(binary.BigEndian.AppendUint32(nil, uint32(r.Version))))
	}
	if m := c.Metadata; m != nil {
		write(h, "\x01")
		for _, path := range slices.Sorted(maps.Keys(m.Tags)) {
			write(h, path)
			writeSet(h, m.Tags[path])
		}
		writeMap(h, m.Properties)
		writeSet(h, m.Sensitive)
	}
	if set := c.RuleSet; set != nil {
		write(h, "\x01")
		for _, r := range slices.Concat(set.Migration, set.Domain, set.Encoding) {
			write(h, r.Name, r.Doc, r.Kind, r.Mode, r.Type)
			writeSet(h, r.Tags)
			writeMap(h, r.Params)
			if write(h, r.Expr, r.OnSuccess, r.OnFailure); r.Disabled {
				write(h, "\x01")
			}
		}
	}
	return guid(h.Sum(nil))
}

func write(h hash.Hash, texts ...string) {
	for _, text := range texts {
		h.Write([]byte(text))
	}
}

func writeSet(h hash.Hash, set []string) { write(h, slices.Sorted(slices.Values(set))...) }

func writeMap(h hash.Hash, m map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		write(h, name, m[name])
	}
}
