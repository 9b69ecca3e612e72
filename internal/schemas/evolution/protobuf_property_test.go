package evolution

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
	"pgregory.net/rapid"

	"github.com/stela-db/stela/internal/schemas/formats"
)

func TestCompatibleProtobufReadsValues(t *testing.T) {
	checkPairs(t, "PROTOBUF", generateProtobuf, func(t *rapid.T, reader, writer string, random *rand.Rand) string {
		read, err := formats.LinkProtobuf(sourcesOf(reader))
		written, other := formats.LinkProtobuf(sourcesOf(writer))
		if err != nil || other != nil {
			t.Fatal(err, other)
		}
		for range 20 {
			value := generateMessage(written.File.Messages().Get(random.IntN(written.File.Messages().Len())), random, 2)
			data, err := proto.Marshal(value)
			if err != nil {
				t.Fatal(err)
			}
			kind := read.File.Messages().ByName(value.Descriptor().Name())
			if kind == nil {
				return "the message " + string(value.Descriptor().Name())
			}
			result := dynamicpb.NewMessage(kind)
			if err := proto.Unmarshal(data, result); err != nil || !keepsFields(result, value) {
				return fmt.Sprintf("%v, which becomes %v (%v)", value, result, err)
			}
		}
		return ""
	})
}

func generateProtobuf(d dice) string {
	isOld := d.roll(0, 3) == 0
	text := proto3
	if isOld {
		text = proto2
	}
	text += "enum E { Z = 0; " + pick(d, 1, "", "X = 1;", "X = 1; Y = -5;") + "} "
	for m, name := range []string{"A", "B", "C"}[:2+d.roll(2, 2)] {
		var plain string
		var oneofs [2]string
		for number := 1; number <= 3; number++ {
			f := d.at(10 + m).at(number)
			family := f
			if f.roll(6, 4) > 0 {
				family.loaded = 0 // Most changes of a type stay among those with one encoding.
			}
			kind := pick(family, 1,
				[]string{"int32", "int64", "uint32", "uint64", "bool", "E"}, []string{"int32", "int64", "E"}, []string{"sint32", "sint64"},
				[]string{"string", "bytes"}, []string{"fixed32", "sfixed32", "float"}, []string{"fixed64", "sfixed64", "double"}, []string{"A", "B", "bytes"})
			typeName, rest := pick(f, 2, kind...), fmt.Sprintf(" %s%d = %d; ", pick(f, 3, "f", "g"), number, number)
			switch shape := f.roll(4, 9); {
			case shape == 0:
			case shape == 1:
				plain += "repeated " + typeName + rest
			case shape == 2:
				plain += "map<" + pick(f, 5, "string", "int32", "int64") + ", " + typeName + ">" + rest
			case shape <= 5:
				oneofs[shape/5] += typeName + rest
			case shape == 6 && isOld && typeName != "A" && typeName != "B":
				plain += "required " + typeName + rest
			case shape == 7 || isOld:
				plain += "optional " + typeName + rest
			default:
				plain += typeName + rest
			}
		}
		for i, members := range oneofs {
			if members != "" {
				plain += fmt.Sprintf("oneof o%d { %s} ", i, members)
			}
		}
		text += "message " + name + " { " + plain + "} "
	}
	return text
}

func generateMessage(kind protoreflect.MessageDescriptor, random *rand.Rand, depth int) *dynamicpb.Message {
	m := dynamicpb.NewMessage(kind)
	for i := range kind.Fields().Len() {
		field := kind.Fields().Get(i)
		if field.Cardinality() != protoreflect.Required && (random.IntN(4) == 0 || depth == 0) {
			continue
		}
		for range 2 {
			switch {
			case field.IsMap():
				m.Mutable(field).Map().Set(generateValue(field.MapKey(), random, depth).MapKey(), generateValue(field.MapValue(), random, depth))
			case field.IsList():
				m.Mutable(field).List().Append(generateValue(field, random, depth))
			default:
				m.Set(field, generateValue(field, random, depth))
			}
		}
	}
	return m
}

func generateValue(field protoreflect.FieldDescriptor, random *rand.Rand, depth int) protoreflect.Value {
	n := []int64{0, 1, -1, 300, math.MaxInt32, math.MinInt32, math.MaxInt64}[random.IntN(7)]
	switch field.Kind() {
	case protoreflect.MessageKind:
		return protoreflect.ValueOfMessage(generateMessage(field.Message(), random, depth-1))
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(field.Enum().Values().Get(random.IntN(field.Enum().Values().Len())).Number())
	case protoreflect.BytesKind:
		return protoreflect.ValueOfBytes([]byte{byte(n)})
	default:
		return protoreflect.ValueOf(map[string]any{
			"int32": int32(n), "int64": n, "uint32": uint32(n), "uint64": uint64(n), "fixed32": uint32(n), "fixed64": uint64(n),
			"sint32": int32(n), "sint64": n, "sfixed32": int32(n), "sfixed64": n,
			"float": float32(n), "double": float64(n), "bool": n != 0, "string": fmt.Sprint("é", n),
		}[field.Kind().String()])
	}
}

// keepsFields reports whether each written field that the reader knows has arrived unchanged.
func keepsFields(read, written protoreflect.Message) bool {
	for source, value := range written.Range {
		field := read.Descriptor().Fields().ByNumber(source.Number())
		if field == nil {
			continue
		}
		got, want := itemsOf(read.Get(field)), itemsOf(value)
		if len(got) != len(want) {
			return false
		}
		for key, item := range want {
			if other, ok := got[key]; !ok || !keepsValue(other, item) {
				return false
			}
		}
	}
	return true
}

// itemsOf returns the values of a map by their keys, and those of other fields by their positions.
func itemsOf(value protoreflect.Value) map[string]protoreflect.Value {
	items := map[string]protoreflect.Value{}
	switch container := value.Interface().(type) {
	case protoreflect.Map:
		for key, item := range container.Range {
			items[key.String()] = item
		}
	case protoreflect.List:
		for i := range container.Len() {
			items[fmt.Sprint(i)] = container.Get(i)
		}
	default:
		items["0"] = value
	}
	return items
}

func keepsValue(got, want protoreflect.Value) bool {
	if message, ok := want.Interface().(protoreflect.Message); ok {
		other, ok := got.Interface().(protoreflect.Message)
		return ok && keepsFields(other, message)
	}
	describe := func(v protoreflect.Value) string {
		if data, ok := v.Interface().([]byte); ok {
			return string(data)
		}
		return strings.NewReplacer("true", "1", "false", "0").Replace(fmt.Sprint(v.Interface()))
	}
	return describe(got) == describe(want)
}
