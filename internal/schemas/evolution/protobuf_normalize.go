package evolution

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/ast"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// normalizeFile gives a file one form for all the ways in which clients print it, and returns the names that each of
// those has. It keeps the order of the declared messages, because records refer to it.
func normalizeFile(file *descriptorpb.FileDescriptorProto) (words []string, _ error) {
	for _, i := range file.GetPublicDependency() {
		file.Dependency[i] += " public"
	}
	for _, i := range file.GetWeakDependency() { // Java does not print these.
		file.Dependency[i] = ""
	}
	file.PublicDependency, file.WeakDependency = nil, nil
	file.Dependency = slices.DeleteFunc(file.GetDependency(), func(path string) bool { return path == "" })
	slices.Sort(file.GetDependency())
	if file.GetSyntax() != "proto3" { // Java prints an edition like proto2.
		file.Syntax, file.Edition = nil, nil
	}
	sortFields(file.GetExtension())
	dropEmptyOptions(file)
	err := walk.DescriptorProtos(file, func(_ protoreflect.FullName, declaration proto.Message) error {
		switch d := declaration.(type) {
		case *messageProto:
			if normalizeMessage(d); !d.GetOptions().GetMapEntry() {
				words = append(words, d.GetName())
			}
		case *descriptorpb.FieldDescriptorProto:
			if d.GetType() != descriptorpb.FieldDescriptorProto_TYPE_GROUP && d.GetName() != "key" && d.GetName() != "value" {
				words = append(words, d.GetName())
			}
		case *descriptorpb.EnumDescriptorProto:
			// The first value is the default.
			slices.SortStableFunc(d.GetValue()[min(1, len(d.GetValue())):], func(a, b *descriptorpb.EnumValueDescriptorProto) int {
				return cmp.Compare(a.GetNumber(), b.GetNumber())
			})
			sortRanges(d.GetReservedRange())
			slices.Sort(d.GetReservedName())
		}
		dropEmptyOptions(declaration)
		return nil
	})
	return words, err
}

func normalizeMessage(message *messageProto) {
	implicit := implicitMessages(message)
	rank := func(nested *messageProto) string { return implicit[nested.GetName()].GetName() } // empty for a declared one
	slices.SortStableFunc(message.GetNestedType(), func(a, b *messageProto) int { return cmp.Compare(rank(a), rank(b)) })
	sortFields(message.GetField())
	sortFields(message.GetExtension())
	sortRanges(message.GetReservedRange())
	sortRanges(message.GetExtensionRange())
	slices.Sort(message.GetReservedName())
	var oneofs []*descriptorpb.OneofDescriptorProto // in the order of their first fields
	indexes := map[int32]*int32{}
	for _, field := range message.GetField() {
		if old := field.GetOneofIndex(); field.OneofIndex != nil {
			if indexes[old] == nil {
				indexes[old], oneofs = new(int32(len(oneofs))), append(oneofs, message.GetOneofDecl()[old])
			}
			field.OneofIndex = indexes[old]
		}
	}
	message.OneofDecl = oneofs
}

func sortFields(fields []*descriptorpb.FieldDescriptorProto) {
	slices.SortFunc(fields, func(a, b *descriptorpb.FieldDescriptorProto) int {
		return cmp.Or(cmp.Compare(a.GetExtendee(), b.GetExtendee()), cmp.Compare(a.GetNumber(), b.GetNumber()))
	})
}

func sortRanges[T interface{ GetStart() int32 }](ranges []T) {
	slices.SortFunc(ranges, func(a, b T) int { return cmp.Compare(a.GetStart(), b.GetStart()) })
}

// optionsOf returns the field with a declaration's options, and those options.
func optionsOf(declaration proto.Message) (protoreflect.FieldDescriptor, proto.Message) {
	field := declaration.ProtoReflect().Descriptor().Fields().ByName("options")
	return field, declaration.ProtoReflect().Get(field).Message().Interface()
}

// dropEmptyOptions removes the empty message that the option json_name or a method's braces leave behind.
func dropEmptyOptions(declaration proto.Message) {
	if field, options := optionsOf(declaration); proto.Size(options) == 0 {
		declaration.ProtoReflect().Clear(field)
	}
}

// customOptions returns the custom options of a file that is not linked, in one spelling. It serves for options whose
// definitions are missing. Each value stands under its path, so (a).b = 1 equals (a) = { b: 1 }.
func customOptions(parsed parser.Result) ([]byte, error) {
	values := map[string][]string{}
	var add func(path string, value ast.ValueNode)
	add = func(path string, value ast.ValueNode) {
		switch value := value.(type) {
		case *ast.MessageLiteralNode:
			for _, field := range value.Elements {
				add(path+"."+string(field.Name.Name.AsIdentifier()), field.Val)
			}
		case *ast.ArrayLiteralNode:
			for _, item := range value.Elements {
				add(path, item)
			}
		default:
			values[path] = append(values[path], fmt.Sprint(value.Value()))
		}
	}
	collect := func(name protoreflect.FullName, declaration proto.Message) error {
		_, options := optionsOf(declaration)
		for _, option := range options.(interface {
			GetUninterpretedOption() []*descriptorpb.UninterpretedOption
		}).GetUninterpretedOption() {
			parts := []string{string(name) + " "}
			for _, part := range option.GetName() {
				parts = append(parts, strings.TrimPrefix(part.GetNamePart(), "."))
			}
			path := strings.Join(parts, ".")
			if option.GetName()[0].GetIsExtension() && !strings.HasPrefix(path, string(name)+" .confluent.") {
				add(path, parsed.OptionNode(option).GetValue())
			}
		}
		return nil
	}
	file := parsed.FileDescriptorProto()
	err := cmp.Or(collect("", file), walk.DescriptorProtos(file, collect))
	var text []byte
	for _, path := range slices.Sorted(maps.Keys(values)) {
		text = fmt.Appendf(text, "%q%q", path, values[path])
	}
	return text, err
}
