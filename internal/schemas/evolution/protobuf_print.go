package evolution

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/linker"
	"github.com/jhump/protoreflect/v2/protoprint"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/internal/schemas/formats"
)

// These bound a descriptor before the libraries allocate memory for it. The limits of its text apply afterwards.
const (
	maxDeclarations    = 20_000
	maxDescriptorDepth = 100
	maxNameBytes       = 1000
)

var errNoDescriptor = errors.New("it is neither the text of a Protobuf file nor a file's descriptor in base64")

// printDescriptor returns the text of a serialized file, which the clients for Python, JavaScript and .NET register.
func printDescriptor(sources []schemas.Source, serialized []byte) (string, error) {
	declared, left := &descriptorpb.FileDescriptorProto{}, maxDeclarations
	if err := measureDescriptor(declared.ProtoReflect().Descriptor(), serialized, 0, 0, &left); err != nil {
		return "", err
	}
	if proto.Unmarshal(serialized, declared) != nil || len(serialized) == 0 || len(declared.ProtoReflect().GetUnknown()) > 0 {
		return "", errNoDescriptor
	}
	if strings.HasPrefix(declared.GetName(), "\n") { // A set has a whole file in the place of the name, and this is that file's first tag.
		return "", errors.New("it is a FileDescriptorSet, as protoc and buf write it; send the FileDescriptorProto of one file")
	}
	imports := []byte(`syntax = "proto3";`)
	for _, path := range declared.GetDependency() {
		imports = fmt.Appendf(imports, "import %q;", path)
	}
	importer, err := linkText(sources, string(imports))
	if err != nil {
		return "", err
	}
	declared.Name, declared.SourceCodeInfo = new("<descriptor>"), &descriptorpb.SourceCodeInfo{}
	for i, message := range declared.GetMessageType() {
		placeMembers(declared.GetSourceCodeInfo(), message, []int32{messagesInFile, int32(i)})
	}
	file, err := protodesc.NewFile(declared, linker.ResolverFromFile(importer.File))
	if err != nil {
		return "", fmt.Errorf("its descriptor is invalid: %w", err)
	}
	var text boundedText
	err = (&protoprint.Printer{Compact: true, ForceFullyQualifiedNames: true}).PrintProtoFile(file, &text)
	return string(text), err
}

type boundedText []byte

func (t *boundedText) Write(data []byte) (int, error) {
	if len(*t)+len(data) > maxBytes {
		return 0, errTooLong
	}
	*t = append(*t, data...)
	return len(data), nil
}

// measureDescriptor checks the limits on a serialized declaration, whose scope has a name of nameBytes.
func measureDescriptor(kind protoreflect.MessageDescriptor, data []byte, depth, nameBytes int, left *int) error {
	type child struct {
		kind protoreflect.MessageDescriptor
		data []byte
	}
	var children []child
	for imports := 0; len(data) > 0; {
		number, wireType, size := protowire.ConsumeField(data)
		if size < 0 {
			return errNoDescriptor
		}
		_, _, tagSize := protowire.ConsumeTag(data)
		content, _ := protowire.ConsumeBytes(data[tagSize:])
		switch field := kind.Fields().ByNumber(number); {
		case field == nil || wireType != protowire.BytesType || field.Name() == "source_code_info":
		case field.Message() != nil:
			children, *left = append(children, child{field.Message(), content}), *left-1
		case field.Name() == "dependency":
			imports++
		case field.Name() == "package", field.Name() == "name" && depth > 0:
			nameBytes += len(content)
		}
		if *left < 0 || depth > maxDescriptorDepth || nameBytes > maxNameBytes || imports > 2*maxReferences {
			return formats.LimitError(fmt.Sprintf("its descriptor has more than %d declarations, %d levels, %d imports or %d bytes in a name",
				maxDeclarations, maxDescriptorDepth, 2*maxReferences, maxNameBytes))
		}
		data = data[size:]
	}
	for _, c := range children {
		if err := measureDescriptor(c.kind, c.data, depth+1, nameBytes, left); err != nil {
			return err
		}
	}
	return nil
}

// These are the numbers of fields in descriptor.proto.
const messagesInFile, fieldsInMessage, messagesInMessage = 4, 2, 3

// placeMembers invents the lines on which a message's fields and nested messages stand. The printer follows them.
// A map declares a nested message too, and records name nested messages by their positions, so the order must survive.
func placeMembers(info *descriptorpb.SourceCodeInfo, message *descriptorpb.DescriptorProto, path []int32) {
	place := func(list int32, index, line int) []int32 {
		member := slices.Concat(path, []int32{list, int32(index)})
		info.Location = append(info.Location, &descriptorpb.SourceCodeInfo_Location{Path: member, Span: []int32{int32(line), int32(index), int32(index)}})
		return member
	}
	users := map[string]int{} // the index of a field, by the short name of its type
	for i, field := range message.GetField() {
		place(fieldsInMessage, i, 2*i+1)
		if _, ok := users[shortName(field.GetTypeName())]; !ok && strings.Contains(field.GetTypeName(), message.GetName()+".") {
			users[shortName(field.GetTypeName())] = i
		}
	}
	line := 2 * len(message.GetField())
	for i, nested := range slices.Backward(message.GetNestedType()) {
		user, isUsed := users[nested.GetName()]
		if nested.GetOptions().GetMapEntry() || isUsed && message.GetField()[user].GetType() == descriptorpb.FieldDescriptorProto_TYPE_GROUP {
			line = 2 * user
		}
		placeMembers(info, nested, place(messagesInMessage, i, line))
	}
}
