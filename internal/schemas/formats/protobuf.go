package formats

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
)

const (
	// The library needs up to 500 bytes for a field that has 2 on the wire. Each field therefore counts as
	// fieldWork bytes and each byte of a packed list as packedWork, towards maxProtobufWork.
	fieldWork       = 64
	packedWork      = 8
	maxProtobufWork = 12 << 20
)

// A protobufReader converts one message. Unlike protojson, it stops at the writer's limit, keeps unknown
// fields, and writes 64-bit numbers as the other formats do.
type protobufReader struct {
	*writer
	types protoregistry.MessageTypeResolver // for Any
}

// selectMessage reads the indexes that lead from a file to one of its messages, and returns the data after them.
// Some serializers count the entries that the compiler adds for maps among the nested messages, and others do
// not. A record does not say which, so only its data can decide if the two ways lead to different messages.
func (r *protobufReader) selectMessage(file protoreflect.FileDescriptor, data []byte) (protoreflect.MessageDescriptor, []byte) {
	declared, rest := r.followIndexes(file, data, false)
	compiled, compiledRest := r.followIndexes(file, data, true)
	switch {
	case declared == nil && compiled == nil:
		r.mismatch("its message indexes name no message")
	case declared == nil:
		return compiled, compiledRest
	case compiled == nil || compiled.FullName() == declared.FullName():
	default:
		fitsDeclared, fitsCompiled := r.fits(declared, rest), r.fits(compiled, rest)
		if fitsDeclared == fitsCompiled {
			r.fail(fmt.Errorf("%w, so the data may be a %s or a %s", errAmbiguous, compiled.FullName(), declared.FullName()))
		} else if fitsCompiled {
			return compiled, rest
		}
	}
	return declared, rest
}

// followIndexes returns the message that the indexes name and the data after them, or nil if they name none.
func (r *protobufReader) followIndexes(file protoreflect.FileDescriptor, data []byte, countsEntries bool) (message protoreflect.MessageDescriptor, _ []byte) {
	next := func() int64 {
		n, size := binary.Varint(data)
		if size <= 0 {
			return -1
		}
		data = data[size:]
		return n
	}
	count, messages := next(), file.Messages()
	for range max(1, count) {
		index := count // An empty list stands for the first message.
		if count > 0 {
			index = next()
		}
		r.spend(messages.Len())
		if message = messageAt(messages, index, countsEntries); message == nil || message.IsMapEntry() {
			return nil, nil
		}
		messages = message.Messages()
	}
	return message, data
}

func messageAt(messages protoreflect.MessageDescriptors, index int64, countsEntries bool) protoreflect.MessageDescriptor {
	for i := range messages.Len() {
		if m := messages.Get(i); countsEntries || !m.IsMapEntry() {
			if index == 0 {
				return m
			}
			index--
		}
	}
	return nil
}

// fits reports whether data is valid for a message, and has only its fields.
func (r *protobufReader) fits(descriptor protoreflect.MessageDescriptor, data []byte) bool {
	trial := protobufReader{writer: &writer{work: r.work}}
	message := trial.parse(descriptor, data)
	if r.work = trial.work; !errors.Is(trial.err, errMismatch) {
		r.fail(trial.err) // An exceeded limit says nothing about the type.
	}
	return message != nil && len(message.GetUnknown()) == 0
}

func (r *protobufReader) spend(work int) {
	if r.work += work; r.work > maxProtobufWork {
		r.fail(errTooLarge)
	}
}

func (r *protobufReader) convert(descriptor protoreflect.MessageDescriptor, data []byte) {
	if message := r.parse(descriptor, data); message != nil {
		r.message(message)
	}
}

// parse returns nil after it has made the writer fail.
func (r *protobufReader) parse(descriptor protoreflect.MessageDescriptor, data []byte) *dynamicpb.Message {
	if r.measure(descriptor, data, r.depth); !r.ok() {
		return nil
	}
	message := dynamicpb.NewMessage(descriptor)
	// Without a resolver's types, extensions stay unknown fields, as measure assumes.
	if err := (proto.UnmarshalOptions{AllowPartial: true, Resolver: new(protoregistry.Types)}).Unmarshal(data, message); err != nil {
		r.mismatch("%v", err)
		return nil
	}
	return message
}

// measure checks the size and the depth of a message before memory is allocated for it.
func (r *protobufReader) measure(descriptor protoreflect.MessageDescriptor, data []byte, depth int) {
	if depth >= maxDepth {
		r.fail(errTooDeep)
	}
	for len(data) > 0 && r.ok() {
		number, kind, size := protowire.ConsumeField(data)
		if size < 0 {
			r.mismatch("%v", protowire.ParseError(size))
			return
		}
		_, _, tagSize := protowire.ConsumeTag(data)
		var content []byte
		switch kind {
		case protowire.BytesType:
			content, _ = protowire.ConsumeBytes(data[tagSize:])
		case protowire.StartGroupType:
			content, _ = protowire.ConsumeGroup(number, data[tagSize:])
			r.spend(size) // A group has no length, so each level reads all of it.
		default:
		}
		r.spend(fieldWork)
		switch field := descriptor.Fields().ByNumber(number); {
		case field == nil:
		case field.Message() != nil:
			r.measure(field.Message(), content, depth+1)
		case field.Kind() != protoreflect.StringKind && field.Kind() != protoreflect.BytesKind:
			r.spend(len(content) * packedWork)
		}
		data = data[size:]
	}
}

func (r *protobufReader) message(m protoreflect.Message) {
	if r.wellKnown(m) {
		return
	}
	r.begin("{")
	fields := m.Descriptor().Fields()
	r.spend(fields.Len())
	for i := 0; i < fields.Len() && r.ok(); i++ {
		if field := fields.Get(i); !field.HasPresence() || m.Has(field) {
			r.member(string(field.Name()))
			r.field(field, m.Get(field))
		}
	}
	if unknown := m.GetUnknown(); len(unknown) > 0 {
		r.member("@unknown")
		r.binary(unknown)
	}
	r.end("}")
}

// wellKnown writes a message that has a form of its own, and reports whether it did.
func (r *protobufReader) wellKnown(m protoreflect.Message) bool {
	field := m.Descriptor().Fields().ByNumber
	if m.Descriptor().FullName() == "confluent.type.Decimal" {
		r.decimal(m.Get(field(1)).Bytes(), int(m.Get(field(3)).Int()))
		return true
	}
	switch m.Descriptor().ParentFile().Path() {
	case "google/protobuf/wrappers.proto":
		r.value(field(1), m.Get(field(1)))
		return true
	case "google/protobuf/any.proto":
		return r.unpack(m.Get(field(1)).String(), m.Get(field(2)).Bytes())
	case "google/protobuf/timestamp.proto", "google/protobuf/duration.proto", "google/protobuf/struct.proto":
		text, err := protojson.Marshal(m.Interface())
		if err == nil {
			r.compact(text)
		} else if m.Descriptor().ParentFile().Path() == "google/protobuf/struct.proto" {
			r.mismatch("%v", err) // Trying again at each level would take too long.
		}
		return err == nil
	}
	return false
}

// unpack writes an Any whose type the schema knows, and reports whether it did.
func (r *protobufReader) unpack(url string, data []byte) bool {
	packed, err := r.types.FindMessageByURL(url)
	if err != nil {
		return false
	}
	r.spend(len(data))
	r.begin("{")
	r.member("@type")
	r.quoted(url)
	r.member("value")
	r.convert(packed.Descriptor(), data)
	r.end("}")
	return true
}

func (r *protobufReader) field(field protoreflect.FieldDescriptor, v protoreflect.Value) {
	switch {
	case field.IsMap() || isSpelledOutMap(field):
		r.entries(field, v)
	case field.IsList():
		r.begin("[")
		for i := 0; i < v.List().Len() && r.ok(); i++ {
			r.item()
			r.value(field, v.List().Get(i))
		}
		r.end("]")
	default:
		r.value(field, v)
	}
}

// isSpelledOutMap reports whether a field is the list of entries that protoc makes of a map.
func isSpelledOutMap(field protoreflect.FieldDescriptor) bool {
	entry := field.Message()
	if !field.IsList() || entry == nil || entry.Fields().Len() != 2 || entry.FullName().Parent() != field.FullName().Parent() {
		return false
	}
	key, value := entry.Fields().Get(0), entry.Fields().Get(1)
	return key.Name() == "key" && value.Name() == "value" && key.Message() == nil && !key.IsList() && key.Kind() != protoreflect.BytesKind &&
		strings.EqualFold(string(entry.Name()), strings.ReplaceAll(string(field.Name()), "_", "")+"Entry")
}

// entries writes a map in the order of its keys.
func (r *protobufReader) entries(field protoreflect.FieldDescriptor, v protoreflect.Value) {
	type entry struct {
		key   string
		value protoreflect.Value
	}
	var entries []entry
	keyField, valueField := field.Message().Fields().Get(0), field.Message().Fields().Get(1)
	if field.IsMap() {
		for key, value := range v.Map().Range {
			entries = append(entries, entry{key.String(), value})
		}
	} else {
		for i := range v.List().Len() {
			m := v.List().Get(i).Message()
			entries = append(entries, entry{m.Get(keyField).String(), m.Get(valueField)})
		}
	}
	slices.SortStableFunc(entries, func(a, b entry) int { return strings.Compare(a.key, b.key) })
	r.begin("{")
	for i := 0; i < len(entries) && r.ok(); i++ {
		r.member(entries[i].key)
		r.field(valueField, entries[i].value)
	}
	r.end("}")
}

func (r *protobufReader) value(field protoreflect.FieldDescriptor, v protoreflect.Value) {
	switch field.Kind() {
	case protoreflect.MessageKind, protoreflect.GroupKind:
		r.message(v.Message())
	case protoreflect.StringKind:
		r.quoted(v.String())
	case protoreflect.BytesKind:
		r.binary(v.Bytes())
	case protoreflect.FloatKind:
		r.float(v.Float(), 32)
	case protoreflect.DoubleKind:
		r.float(v.Float(), 64)
	case protoreflect.EnumKind:
		if symbol := field.Enum().Values().ByNumber(v.Enum()); symbol != nil {
			r.quoted(string(symbol.Name()))
		} else {
			r.raw(v.String())
		}
	default: // an integer or a boolean
		r.raw(v.String())
	}
}
