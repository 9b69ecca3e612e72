package evolution

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// A protobufCheck matches messages by name and fields by number.
type protobufCheck struct {
	*check
	reader, writer *protobufModel
	seen           map[[2]protoreflect.FullName]bool
	pending        [][2]protoreflect.MessageDescriptor // the reader's and the writer's
}

func (m *protobufModel) checkReads(c *check, writer model) {
	w, ok := writer.(*protobufModel)
	if !ok {
		return
	}
	if m.file.Package() != w.file.Package() {
		c.reject("the reader's package is %q, and the writer's is %q", m.file.Package(), w.file.Package())
		return
	}
	p := protobufCheck{check: c, reader: m, writer: w, seen: map[[2]protoreflect.FullName]bool{}}
	p.requireFile(w.file)
	for i := 0; i < len(p.pending) && p.spend(1); i++ {
		p.compareMessages(p.pending[i][0], p.pending[i][1])
	}
}

// requireFile looks for all messages that a file offers, because a record may be any of them.
func (p *protobufCheck) requireFile(file protoreflect.FileDescriptor) {
	p.requireMessages(file.Messages())
	for i := 0; i < file.Imports().Len() && p.spend(1); i++ {
		if imported := file.Imports().Get(i); imported.IsPublic {
			p.requireFile(imported.FileDescriptor)
		}
	}
}

func (p *protobufCheck) requireMessages(messages protoreflect.MessageDescriptors) {
	for i := 0; i < messages.Len() && p.spend(1); i++ {
		written := messages.Get(i)
		switch read := p.reader.messages[written.FullName()]; {
		case written.IsMapEntry(), isSpacer(written):
		case read == nil:
			p.enter(string(written.FullName()))
			p.reject("the reader lacks this message of the writer")
			p.leave()
		default:
			p.schedule(read, written)
			p.requireMessages(written.Messages())
		}
	}
}

func (p *protobufCheck) schedule(reader, writer protoreflect.MessageDescriptor) {
	if pair := [2]protoreflect.FullName{reader.FullName(), writer.FullName()}; !p.seen[pair] {
		p.seen[pair], p.pending = true, append(p.pending, [2]protoreflect.MessageDescriptor{reader, writer})
	}
}

// fields returns the fields and extensions of a message, also by their numbers.
func (m *protobufModel) fields(message protoreflect.MessageDescriptor) ([]protoreflect.FieldDescriptor, map[protoreflect.FieldNumber]protoreflect.FieldDescriptor) {
	var list []protoreflect.FieldDescriptor
	for i := range message.Fields().Len() {
		list = append(list, message.Fields().Get(i))
	}
	list = append(list, m.extensions[message.FullName()]...)
	byNumber := make(map[protoreflect.FieldNumber]protoreflect.FieldDescriptor, len(list))
	for _, field := range list {
		byNumber[field.Number()] = field
	}
	return list, byNumber
}

func oneofOf(field protoreflect.FieldDescriptor) protoreflect.Name {
	if oneof := field.ContainingOneof(); oneof != nil && !oneof.IsSynthetic() {
		return oneof.Name()
	}
	return ""
}

func (p *protobufCheck) compareMessages(reader, writer protoreflect.MessageDescriptor) {
	readFields, read := p.reader.fields(reader)
	writtenFields, written := p.writer.fields(writer)
	p.spend(len(readFields) + len(writtenFields))
	first := map[protoreflect.Name]protoreflect.FieldDescriptor{} // the writer's first field in each oneof of the reader
	kept := map[protoreflect.Name]bool{}                          // the writer's oneofs that the reader has too
	for _, field := range readFields {
		source, oneof := written[field.Number()], oneofOf(field)
		p.enter(string(field.FullName()))
		if field.Cardinality() == protoreflect.Required && (source == nil || source.Cardinality() != protoreflect.Required) {
			p.reject("the reader requires field %d, and the writer does not", field.Number())
		}
		if kept[oneof] = true; source != nil {
			p.compareFields(field, source)
			p.compareNames(field, source)
		}
		if source != nil && oneof != "" {
			first[oneof], kept[oneofOf(source)] = cmp.Or(first[oneof], source), true
			if other := first[oneof]; other != source && (oneofOf(source) == "" || oneofOf(source) != oneofOf(other)) {
				p.reject("the writer may set both this field and %s, and the reader's oneof %s keeps only one", other.Name(), oneof)
			}
		}
		p.leave()
	}
	for _, field := range writtenFields {
		if oneof := oneofOf(field); oneof != "" && kept[oneof] && read[field.Number()] == nil {
			p.enter(string(field.FullName()))
			p.reject("the reader lacks this field, so it would take the writer's oneof %s for empty", oneof)
			p.leave()
		}
	}
}

// compareNames rejects two fields with one number that mean different things. A new name alone is harmless,
// but not if the other side uses that name for another number. A deprecated field may give its name to a later one.
func (p *protobufCheck) compareNames(reader, writer protoreflect.FieldDescriptor) {
	if reader.Name() == writer.Name() || reader.IsExtension() || writer.IsExtension() || isDeprecated(reader) || isDeprecated(writer) {
		return
	}
	for _, name := range []protoreflect.Name{writer.Name(), reader.Name()} {
		read, written := reader.ContainingMessage().Fields().ByName(name), writer.ContainingMessage().Fields().ByName(name)
		if read == nil || written == nil {
			continue
		}
		earlier := read
		if written.Number() < read.Number() {
			earlier = written
		}
		if !isDeprecated(earlier) {
			p.reject("%s is field %d for the reader, and field %d for the writer; keep its number, or mark field %d as deprecated if you are replacing it", name, read.Number(), written.Number(), earlier.Number())
			return
		}
	}
}

func isDeprecated(field protoreflect.FieldDescriptor) bool {
	options, _ := field.Options().(*descriptorpb.FieldOptions)
	return options.GetDeprecated()
}

// protobufPromotions lists the other kinds whose values each kind reads unchanged.
var protobufPromotions = map[protoreflect.Kind][]protoreflect.Kind{
	protoreflect.Int32Kind:  {protoreflect.BoolKind, protoreflect.EnumKind},
	protoreflect.EnumKind:   {protoreflect.BoolKind, protoreflect.Int32Kind},
	protoreflect.Int64Kind:  {protoreflect.BoolKind, protoreflect.EnumKind, protoreflect.Int32Kind, protoreflect.Uint32Kind},
	protoreflect.Uint32Kind: {protoreflect.BoolKind},
	protoreflect.Uint64Kind: {protoreflect.BoolKind, protoreflect.Uint32Kind},
	protoreflect.Sint64Kind: {protoreflect.Sint32Kind},
	protoreflect.BytesKind:  {protoreflect.StringKind},
}

func describeField(field protoreflect.FieldDescriptor) string {
	switch {
	case field.IsMap():
		return "map"
	case field.Message() != nil:
		return field.Kind().String() + " " + string(field.Message().FullName())
	}
	return field.Kind().String()
}

func (p *protobufCheck) compareFields(reader, writer protoreflect.FieldDescriptor) {
	switch number := reader.Number(); {
	case reader.Kind() != writer.Kind() && !slices.Contains(protobufPromotions[reader.Kind()], writer.Kind()),
		// A message may move to another file or scope. The name of a map's entries changes with that of its field.
		reader.Message() != nil && reader.Message().Name() != writer.Message().Name() && (!reader.IsMap() || !writer.IsMap()):
		p.reject("the reader's %s cannot read every value of the writer's %s in field %d", describeField(reader), describeField(writer), number)
	case writer.Cardinality() == protoreflect.Repeated && reader.Cardinality() != protoreflect.Repeated:
		p.reject("the writer repeats field %d, and the reader keeps only one value", number)
	case reader.HasDefault() && !writer.HasPresence():
		p.reject("the writer leaves out a zero in field %d, and the reader would use its default instead", number)
	case reader.Message() != nil:
		p.schedule(reader.Message(), writer.Message())
	case reader.Enum() != nil && reader.Cardinality() == protoreflect.Required && !p.knowsValues(reader.Enum(), writer.Enum()):
		p.reject("the reader requires field %d, and its enum lacks values of the writer", number)
	}
}

// knowsValues reports whether the reader sets its field for every value. A closed enum skips unknown ones.
func (p *protobufCheck) knowsValues(reader, writer protoreflect.EnumDescriptor) bool {
	if !reader.IsClosed() || writer == nil || !writer.IsClosed() || !p.spend(reader.Values().Len()+writer.Values().Len()) {
		return !reader.IsClosed()
	}
	known := map[protoreflect.EnumNumber]bool{}
	for i := range reader.Values().Len() {
		known[reader.Values().Get(i).Number()] = true
	}
	for i := range writer.Values().Len() {
		if !known[writer.Values().Get(i).Number()] {
			return false
		}
	}
	return true
}
