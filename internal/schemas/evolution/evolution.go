// Package evolution validates schemas for the built-in registry, and decides whether one schema reads the data
// of another. docs/reference/schema-compatibility.md has the rules and the limits.
//
// A check errs on one side only: if it cannot judge a change, or runs out of steps, it reports a reason.
package evolution

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/internal/schemas/formats"
)

// These bound a schema together with its references. They equal the decoder's limits, so it can use any schema.
const (
	maxBytes      = 2 << 20
	maxReferences = 100
)

var errTooLong = formats.LimitError(fmt.Sprintf("it has more than %d MiB, including its references", maxBytes>>20))

// Parse is a schemas.Parser.
func Parse(format string, sources []schemas.Source) (_ schemas.Schema, err error) {
	defer func() { // A library's panic over a user's schema must not end the node.
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the parser failed: %v", cause)
		}
	}()
	if err := checkSize(sources); err != nil {
		return nil, err
	}
	text := sources[len(sources)-1].Text
	s := &schema{format: format, text: text, serialized: text}
	var canonical []byte
	switch format {
	case "AVRO":
		canonical, err = s.parseAvro(sources)
	case "PROTOBUF":
		canonical, err = s.parseProtobuf(sources)
	case "JSON":
		canonical, err = s.parseJSONSchema(sources)
	default:
		err = fmt.Errorf("the type %.40q is not AVRO, PROTOBUF or JSON", format)
	}
	if err != nil {
		return nil, err
	}
	s.fingerprint.Sum = sha256.Sum256(append([]byte(format), canonical...))
	return s, nil
}

func checkSize(sources []schemas.Source) error {
	size := 0
	for _, source := range sources {
		size += len(source.Text)
	}
	switch {
	case len(sources) == 0 || sources[len(sources)-1].Text == "":
		return errors.New("the schema is empty")
	case len(sources)-1 > maxReferences:
		return formats.LimitError(fmt.Sprintf("it has more than %d references, including indirect ones", maxReferences))
	case size > maxBytes:
		return errTooLong
	}
	return nil
}

// inSource adds the name of a reference to its error.
func inSource(sources []schemas.Source, i int, err error) error {
	if i == len(sources)-1 {
		return err
	}
	return fmt.Errorf("the reference %.200q: %w", sources[i].Name, err)
}

// A model is what a format knows about a schema. It never changes.
type model interface {
	// checkReads compares the model with one of the same format.
	checkReads(c *check, writer model)
}

type schema struct {
	format, text, serialized string
	portable                 string // empty unless the format is Protobuf
	fingerprint              schemas.Fingerprint
	normalized               uint64 // the digest of Protobuf's declared indexes, without the entries of maps
	words                    []string
	flaw                     func() error
	model                    model
}

func (s *schema) Text() string { return s.text }

func (s *schema) Serialized() string { return s.serialized }

func (s *schema) Portable() string { return cmp.Or(s.portable, s.text) }

func (s *schema) Fingerprint() schemas.Fingerprint { return s.fingerprint }

func (s *schema) Normalized() schemas.Fingerprint {
	f := s.fingerprint
	f.Declared = s.normalized
	return f
}

func (s *schema) Words() []string { return s.words }

func (s *schema) Flaw() error { return s.flaw() }

func (s *schema) CheckReads(writer schemas.Schema) []string {
	other, ok := writer.(*schema)
	if !ok || other.format != s.format {
		return []string{fmt.Sprintf("the reader's type is %s, and the writer has another type of schema", s.format)}
	}
	var c check
	s.model.checkReads(&c, other.model)
	return c.result()
}
