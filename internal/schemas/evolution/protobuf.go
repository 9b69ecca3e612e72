package evolution

import (
	"encoding/base64"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/protoutil"
	"github.com/bufbuild/protocompile/reporter"
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/internal/schemas/formats"
)

// A protobufModel indexes a file and all that it imports.
type protobufModel struct {
	file       protoreflect.FileDescriptor
	messages   map[protoreflect.FullName]protoreflect.MessageDescriptor
	extensions map[protoreflect.FullName][]protoreflect.FieldDescriptor // by the message that they extend
}

// linkText links a text in the place of the last source. Its name appears in errors, and replaces no reference's.
func linkText(sources []schemas.Source, text string) (*formats.ProtobufFile, error) {
	sources = slices.Clone(sources)
	sources[len(sources)-1] = schemas.Source{Name: "<schema>", Text: text, Version: math.MaxInt}
	if err := checkSize(sources); err != nil {
		return nil, err
	}
	return formats.LinkProtobuf(sources)
}

func (s *schema) parseProtobuf(sources []schemas.Source) (canonical []byte, err error) {
	// Every declaration has a semicolon or a brace, so no text of a schema is base64.
	received, notBase64 := base64.StdEncoding.DecodeString(strings.TrimSpace(s.text))
	if notBase64 == nil {
		if s.text, err = printDescriptor(sources, received); err != nil {
			return nil, err
		}
	}
	linked, err := linkText(sources, s.text)
	if err != nil {
		return nil, err
	}
	file, flaw := linked.File, linked.Flaw
	s.flaw = func() error { return flaw }
	m := &protobufModel{
		file: file, messages: map[protoreflect.FullName]protoreflect.MessageDescriptor{},
		extensions: map[protoreflect.FullName][]protoreflect.FieldDescriptor{},
	}
	if err := m.index(file, map[string]bool{}); err != nil {
		return nil, err
	}
	declared := proto.CloneOf(protoutil.ProtoFromFileDescriptor(file))
	declared.Name = new("default") // Confluent's registry uses this name.
	marshal := proto.MarshalOptions{Deterministic: true}.Marshal
	descriptor, err := marshal(declared) // It keeps the spacers, which JavaScript needs as Java does.
	if err != nil {
		return nil, fmt.Errorf("serialize its descriptor: %w", err)
	}
	s.model, s.serialized = m, base64.StdEncoding.EncodeToString(descriptor)
	x := indexer{text: strings.TrimPrefix(s.text, "\uFEFF")} // The parser's offsets leave out a byte order mark.
	if x.parsed, err = parser.ResultFromAST(linked.Tree, false, reporter.NewHandler(nil)); err != nil {
		return nil, err
	}
	if portable := x.file(declared); portable != x.text {
		s.portable = portable
	}
	if notBase64 == nil { // A descriptor has only the compiler's indexes.
		x.declared, x.normalized = x.compiled, x.compiled
	}
	s.fingerprint.Compiled, s.fingerprint.Declared, s.normalized = digestOf(x.compiled), digestOf(x.declared), digestOf(x.normalized)
	if s.words, err = normalizeFile(declared); err != nil {
		return nil, err
	}
	if canonical, err = marshal(declared); err != nil || linked.IsWhole {
		return canonical, err
	}
	missing, err := customOptions(x.parsed)
	return append(canonical, missing...), err
}

func (m *protobufModel) index(file protoreflect.FileDescriptor, seen map[string]bool) error {
	if seen[file.Path()] {
		return nil
	}
	seen[file.Path()] = true
	for i := range file.Imports().Len() {
		if err := m.index(file.Imports().Get(i).FileDescriptor, seen); err != nil {
			return err
		}
	}
	return walk.Descriptors(file, func(d protoreflect.Descriptor) error {
		switch d := d.(type) {
		case protoreflect.MessageDescriptor:
			m.messages[d.FullName()] = d
		case protoreflect.FieldDescriptor:
			if owner := d.ContainingMessage().FullName(); d.IsExtension() {
				m.extensions[owner] = append(m.extensions[owner], d)
			}
		}
		return nil
	})
}
