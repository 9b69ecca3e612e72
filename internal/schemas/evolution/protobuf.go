package evolution

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/protoutil"
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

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
func linkText(sources []schemas.Source, text string) (_ linker.File, isWhole bool, _ error) {
	sources = slices.Clone(sources)
	sources[len(sources)-1] = schemas.Source{Name: "<schema>", Text: text, Version: math.MaxInt}
	if err := checkSize(sources); err != nil {
		return nil, false, err
	}
	return formats.LinkProtobuf(sources)
}

func (s *schema) parseProtobuf(sources []schemas.Source) (canonical []byte, err error) {
	// Every declaration has a semicolon or a brace, so no text of a schema is base64.
	if descriptor, notBase64 := base64.StdEncoding.DecodeString(strings.TrimSpace(s.text)); notBase64 == nil {
		if s.text, err = printDescriptor(sources, descriptor); err != nil {
			return nil, err
		}
	}
	file, isWhole, err := linkText(sources, s.text)
	if err != nil {
		return nil, err
	}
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
	descriptor, err := marshal(declared)
	if err != nil {
		return nil, fmt.Errorf("serialize its descriptor: %w", err)
	}
	s.model, s.serialized = m, base64.StdEncoding.EncodeToString(descriptor)
	if !isWhole { // Only the text tells schemas apart that differ in the missing options.
		return []byte(s.text), nil
	}
	if err := normalizeFile(declared); err != nil {
		return nil, err
	}
	return marshal(declared)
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

// normalizeFile sorts imports and fields. It keeps the order of messages, because records refer to it.
func normalizeFile(file *descriptorpb.FileDescriptorProto) error {
	for _, i := range file.GetPublicDependency() {
		file.Dependency[i] += " public"
	}
	file.PublicDependency, file.WeakDependency = nil, nil
	slices.Sort(file.GetDependency())
	return walk.DescriptorProtos(file, func(_ protoreflect.FullName, declaration proto.Message) error {
		switch d := declaration.(type) {
		case *descriptorpb.DescriptorProto:
			slices.SortFunc(d.GetField(), func(a, b *descriptorpb.FieldDescriptorProto) int { return cmp.Compare(a.GetNumber(), b.GetNumber()) })
		case *descriptorpb.FieldDescriptorProto:
			if proto.Size(d.GetOptions()) == 0 { // The option json_name leaves an empty message behind.
				d.Options = nil
			}
		}
		return nil
	})
}
