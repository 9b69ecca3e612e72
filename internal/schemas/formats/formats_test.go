package formats

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"runtime"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/stela-db/stela/internal/schemas"
)

const (
	avroList   = `{"type":"record","name":"a.L","fields":[{"name":"next","type":["null","L"]}]}`
	avroNulls  = `{"type":"array","items":{"type":"array","items":"null"}}`
	avroEvents = `[{"type":"record","name":"In","namespace":"a","fields":[]},{"type":"record","name":"Out","fields":[{"name":"n","type":"int"}]}]`
	avroSide   = `{"type":"enum","name":"Side","symbols":["L","R"]}`
	protoMaps  = `syntax = "proto3"; message M { map<int32, bool> m = 1; repeated ABEntry a_b = 2;
		message ABEntry { option map_entry = true; string key = 1; int32 value = 2; } }`
	protoTree = `syntax = "proto2"; import "google/protobuf/any.proto"; import "google/protobuf/struct.proto";
		import "google/protobuf/wrappers.proto"; import "confluent/type/decimal.proto"; import "confluent/meta.proto";
		message T { repeated T t = 1; optional google.protobuf.Any any = 2; optional group G = 3 { repeated int32 n = 1; }
			optional confluent.type.Decimal d = 4 [(confluent.field_meta) = {doc: "x"}];
			optional google.protobuf.Int64Value i = 5; optional google.protobuf.Value v = 6; }`
)

func long(n int64) string { return string(binary.AppendVarint(nil, n)) }

func field(number protowire.Number, content string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), content))
}

func nest(times int, text string, wrap func(int, string) string) string {
	for i := range times {
		text = wrap(i, text)
	}
	return text
}

// avroRecord returns a record whose fields have these types, and the names a, b and so on.
func avroRecord(name string, types ...string) string {
	var fields []string
	for i, kind := range types {
		fields = append(fields, fmt.Sprintf(`{"name":"%c","type":%s}`, 'a'+i, kind))
	}
	return fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, strings.Join(fields, ","))
}

// compile takes schemas that are separated by vertical bars.
func compile(t testing.TB, format, texts string) schemas.Decoder {
	t.Helper()
	var sources []schemas.Source
	for i, text := range strings.Split(texts, "|") {
		sources = append(sources, schemas.Source{Name: fmt.Sprint(i), Text: text})
	}
	decode, err := Compile(format, sources)
	if err != nil {
		t.Fatalf("%.200s: %v", texts, err)
	}
	return decode
}

var examples = []struct{ format, schema, data, want string }{
	{"AVRO", avroList, "\x02\x00", `{"next":{"next":null}}`},
	{"AVRO", avroList + `|{"type":"record","name":"b.R","fields":[{"name":"x-y","type":"a.L"},{"name":"z","type":"a.L"}]}`, "\x00\x02\x00", `{"x-y":{"next":null},"z":{"next":{"next":null}}}`},
	{"AVRO", `{"type":"map","values":"string"}`, "\x01\x0a\x02{\x04\x1b\"\x00", `{"{":"\u001b\""}`},
	{"AVRO", `"bytes"`, "\xff", `"/w=="`},
	{"AVRO", `{"type":"bytes","logicalType":"decimal","precision":5,"scale":3}`, "\xfb", `-0.005`},
	{"AVRO", `{"type":"bytes","logicalType":"big-decimal"}`, "\x02\x0f\x02", `1.5`},
	{"AVRO", `{"type":"long","logicalType":"timestamp-nanos"}`, long(-1), `"1969-12-31T23:59:59.999999999Z"`},
	{"AVRO", `{"type":"long","logicalType":"timestamp-millis"}`, long(math.MaxInt64), `9223372036854775807`},
	{"AVRO", `{"type":"fixed","name":"U","size":16,"logicalType":"uuid"}`, "0123456789abcdef", `"30313233-3435-3637-3839-616263646566"`},
	{"AVRO", `{"type":"fixed","name":"U","size":1,"logicalType":"uuid"}`, "\xff", `"/w=="`},
	{"AVRO", `{"type":"fixed","name":"D","size":12,"logicalType":"duration"}`, "\x01\x00\x00\x00\x02\x00\x00\x00\x03\x00\x00\x00", `{"months":1,"days":2,"milliseconds":3}`},
	{"PROTOBUF", protoTree, "\x00\x1b\x08\x07\x1c\x78\x01", `{"t":[],"g":{"n":[7]},"@unknown":"eAE="}`},
	{"PROTOBUF", protoTree, "\x00" + field(4, field(1, "\x0f")+"\x18\x01") + field(5, "\x08\x02") + field(6, field(3, "x")), `{"t":[],"d":1.5,"i":2,"v":"x"}`},
	{"PROTOBUF", protoTree, "\x00" + field(2, field(1, "x/Other")), `{"t":[],"any":{"type_url":"x/Other","value":""}}`},
	{"PROTOBUF", protoMaps, "\x00" + field(1, "\x08\x02") + field(1, "\x08\x01") + field(2, field(1, "k")), `{"m":{"1":false,"2":false},"a_b":{"k":0}}`},
	{"PROTOBUF", protoMaps, long(2) + long(0) + long(0), `{"key":"","value":0}`},
	{"PROTOBUF", protoMaps, long(2) + long(0) + long(1), `{"key":"","value":0}`},

	// Some serializers write a lone decimal with its length, but Kafka Connect never does.
	{"AVRO", `{"type":"bytes","logicalType":"decimal","precision":5,"scale":3}`, "\x02\xfb", `-0.005`},
	{"AVRO", `{"type":"bytes","logicalType":"big-decimal"}`, "\x06\x02\x0f\x02", `1.5`},
	{"AVRO", `{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}`, "\x04\x04\xe2", `12.50`},
	{"AVRO", `{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}`, "\x04\xe2", `12.50`},
	{"AVRO", `{"type":"bytes","logicalType":"decimal","precision":9,"connect.name":"org.apache.kafka.connect.data.Decimal"}`, "\x02\x01", `513`},
	{"AVRO", `"bytes"`, "\x02\x01", `"AgE="`},

	// Only a valid logical type applies.
	{"AVRO", `[{"type":"bytes","logicalType":"decimal","precision":5,"scale":3}]`, "\x00\x02\xfb", `-0.005`},
	{"AVRO", `[{"type":"bytes","logicalType":"decimal","precision":64,"scale":127}]`, "\x00\x02\x05", `"BQ=="`},
	{"AVRO", `[{"type":"bytes","logicalType":"decimal","precision":9,"scale":-127}]`, "\x00\x02\x05", `"BQ=="`},
	{"AVRO", `[{"type":"bytes","logicalType":"decimal"}]`, "\x00\x02\x05", `"BQ=="`},
	{"AVRO", `{"type":"fixed","name":"F","size":1,"logicalType":"decimal","precision":2}`, "\x05", `5`},
	{"AVRO", `{"type":"fixed","name":"F","size":1,"logicalType":"decimal","precision":3}`, "\x05", `"BQ=="`},
	{"AVRO", `{"type":"int","logicalType":"timestamp-millis"}`, "\x02", `1`},
	{"AVRO", `{"type":"record","name":"R","fields":[{"name":"d","type":["null","int"],"logicalType":"date"}]}`, "\x02\x02", `{"d":"1970-01-02"}`},
	{"AVRO", `[{"type":"bytes","logicalType":"decimal","precision":"x","scale":1.5}]`, "\x00\x02\x05", `"BQ=="`},
	{"AVRO", `{"type":"record","name":"R","fields":[{"name":"d","type":"bytes","logicalType":"decimal","precision":0}]}`, "\x02\x05", `{"d":"BQ=="}`},

	// A union names its record, unless it only makes the record optional.
	{"AVRO", avroEvents, "\x00", `{"@type":"a.In"}`},
	{"AVRO", `{"type":"array","items":` + avroEvents + `}`, "\x02\x02\x04\x00", `[{"@type":"Out","n":2}]`},
	{"AVRO", avroList + `|["a.L"]`, "\x00\x00", `{"@type":"a.L","next":null}`},
	{"AVRO", avroList + `|["null","a.L"]`, "\x02\x00", `{"next":null}`},

	// Registries accept these, and stricter parsers do not.
	{"AVRO", avroList + `|{"type":"map","values":{"type":"a.L"}}`, "\x02\x02k\x00\x00", `{"k":{"next":null}}`},
	{"AVRO", avroList + "|" + avroList, "\x00", `{"next":null}`},
	{"AVRO", `{"type":"record","name":"R","namespace":null,"doc":null,"fields":[{"name":"a","type":"array","items":"R","order":"IGNORE"}]}`, "\x00", `{"a":[]}`},
	{"AVRO", `["E",{"type":"array","items":{"type":"enum","name":"E","symbols":["a b"]}}]`, "\x00\x00", `"a b"`},
	{"PROTOBUF", `syntax = "proto3"; message V { int32 n = 1 [(confluent.field_meta) = {params: [{key: "a", value: "b"}]}]; }`, "\x00\x08\x03", `{"n":3}`},
	{"PROTOBUF", `syntax = "proto3"; option php_generic_services = true; message V { option (a.b).c = 1; E e = 1; } enum E { X = 0 [(d) = 1]; }`, "\x00", `{"e":"X"}`},
	{"PROTOBUF", `syntax = "proto3"; message V { int32 a_b = 1; int32 aB = 2; optional int32 c = 3; }`, "\x00\x10\x01", `{"a_b":0,"aB":1}`},
	{"PROTOBUF", `import "confluent/types/decimal.proto"; import "confluent/type/variant.proto"; message V { optional confluent.type.Decimal d = 1; }`, "\x00" + field(1, field(1, "\x07")), `{"d":7}`},
	{"PROTOBUF", `edition = "2023"; message V { int32 a = 1 [features.field_presence = IMPLICIT]; int32 b = 2; }`, "\x00", `{"a":0}`},
	{"PROTOBUF", `message V { repeated int32 a = 1 [packed = true]; optional int32 b = 2 [default = 7]; }`, "\x00" + field(1, "\x01\x02"), `{"a":[1,2]}`},

	// A definition may be repeated, in any spelling. The same short name in another namespace is another type.
	{"AVRO", avroRecord("R", avroSide, avroSide, `"Side"`), "\x00\x02\x02", `{"a":"L","b":"R","c":"R"}`},
	{"AVRO", avroRecord("n.R", avroSide, `["null",{"type":"enum","name":"n.Side","doc":"d","symbols":["L","R"]}]`), "\x00\x02\x02", `{"a":"L","b":"R"}`},
	{"AVRO", avroRecord("R", avroRecord("P", avroSide), `[`+avroRecord("P", `"Side"`)+`,`+avroRecord("Q")+`]`), "\x00\x00\x02", `{"a":{"a":"L"},"b":{"@type":"P","a":"R"}}`},
	{"AVRO", avroRecord("R", avroList, `{"type":"array","items":`+avroList+`}`), "\x00\x02\x02\x00\x00", `{"a":{"next":null},"b":[{"next":{"next":null}}]}`},
	{"AVRO", avroRecord("R", avroSide, `{"type":"fixed","name":"Side","namespace":"n","size":1}`, `"n.Side"`), "\x00\xff\xff", `{"a":"L","b":"/w==","c":"/w=="}`},

	// An import that supplies no field's type needs no reference.
	{"PROTOBUF", `syntax = "proto3"; import "buf/validate/validate.proto"; message V { int32 n = 1 [(buf.validate.field).int32.gt = 2]; }`, "\x00\x08\x03", `{"n":3}`},
	{"PROTOBUF", `syntax = "proto3"; import public "gogoproto/gogo.proto"; message A { int32 n = 1 [(gogoproto.nullable) = false]; }` +
		`|syntax = "proto3"; import "0"; import "gogoproto/gogo.proto"; import "google/api/annotations.proto"; message V { A a = 1; }`, "\x00" + field(1, "\x08\x03"), `{"a":{"n":3}}`},
	{"PROTOBUF", `import "buf/validate/validate.proto"; message V { optional int32 n = 1; extend buf.validate.Int32Rules { optional bool odd = 1001; } }`, "\x00\x08\x03", `{"n":3}`},

	{"JSON", `{}`, "{ \"a\":\n1e400 }", `{"a":1e400}`},
}

func TestExamples(t *testing.T) {
	for _, e := range examples {
		if text, _, err := compile(t, e.format, e.schema)([]byte(e.data)); string(text) != e.want {
			t.Errorf("got %s, %v; want %s", text, err, e.want)
		}
	}
}

// Python's and Go's serializers count the entries of maps among the nested messages, and JavaScript's does not.
func TestMessageAfterMap(t *testing.T) {
	decode := compile(t, "PROTOBUF", `syntax = "proto3"; message Sale {
		message Opened { string by = 1; }
		map<string, int64> counts = 1;
		message Paid { int64 cents = 1; string card = 2; }
		message Refunded { int64 refund = 1; bool full = 2; }
	}`)
	for _, test := range []struct {
		index      int64
		data, want string
	}{
		{0, field(1, "a"), `{"by":"a"}`},
		{1, "\x08\x05", `{"cents":5,"card":""}`},
		{2, field(2, "visa"), `{"cents":0,"card":"visa"}`},
		{2, "\x10\x01", `{"refund":0,"full":true}`},
		{2, "\x08\x05", ""},
		{2, "\x18\x05", ""},
		{3, "\x08\x05", `{"refund":5,"full":false}`},
	} {
		text, _, err := decode([]byte(long(2) + long(0) + long(test.index) + test.data))
		if string(text) != test.want || test.want == "" && !errors.Is(err, errAmbiguous) {
			t.Errorf("index %d with %q: got %s, %v; want %q", test.index, test.data, text, err, test.want)
		}
	}
}

func TestHostileData(t *testing.T) {
	doubling := nest(40, `{"type":"record","name":"R0","fields":[]}`, func(i int, inner string) string {
		return fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"a","type":%s,"default":{}},{"name":"b","type":"R%d","default":{}}]}`, i+1, inner, i)
	})
	for name, test := range map[string]struct {
		format, schema, data string
		want                 error
	}{
		"huge count":     {"AVRO", avroNulls, long(1) + long(math.MaxInt64), errTooLarge},
		"least count":    {"AVRO", avroNulls, long(1) + long(math.MinInt64) + long(0), errTooLarge},
		"many counts":    {"AVRO", avroNulls, long(1e5) + strings.Repeat(long(4000)+long(0), 1e5), errTooLarge},
		"huge string":    {"AVRO", `"string"`, long(1 << 40), errMismatch},
		"huge scale":     {"AVRO", `{"type":"bytes","logicalType":"big-decimal"}`, long(6) + long(0) + long(math.MaxInt32), errTooLarge},
		"doubling":       {"AVRO", doubling, "", errTooLarge},
		"long list":      {"AVRO", avroList, strings.Repeat("\x02", 1e6), errTooDeep},
		"bad boolean":    {"AVRO", `"boolean"`, "\x02", errMismatch},
		"bad int":        {"AVRO", `"int"`, long(1 << 31), errMismatch},
		"bad string":     {"AVRO", `"string"`, "\x02\xff", errMismatch},
		"left over":      {"AVRO", `"int"`, "\x00\x00", errMismatch},
		"many indexes":   {"PROTOBUF", protoTree, long(math.MaxInt64) + "\x00\x00\x00", errMismatch},
		"negative index": {"PROTOBUF", protoTree, long(-1), errMismatch},
		"many messages":  {"PROTOBUF", protoTree, "\x00" + strings.Repeat(field(1, ""), 1e6), errTooLarge},
		"deep messages":  {"PROTOBUF", protoTree, "\x00" + nest(500, "", func(_ int, s string) string { return field(1, s) }), errTooDeep},
		"deep any":       {"PROTOBUF", protoTree, "\x00" + nest(500, "", func(_ int, s string) string { return field(2, field(1, "x/T")+field(2, s)) }), errTooDeep},
		"deep groups":    {"PROTOBUF", protoTree, "\x00" + strings.Repeat("\x7b", 1e6), errMismatch},
		"deep JSON":      {"JSON", `{}`, strings.Repeat("[", 1e6), errMismatch},
	} {
		var before, after runtime.MemStats
		decode := compile(t, test.format, test.schema)
		runtime.ReadMemStats(&before)
		_, _, err := decode([]byte(test.data))
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, test.want) || allocated > 64<<20 {
			t.Errorf("%s: %v after allocating %d bytes, want %v", name, err, allocated, test.want)
		}
	}
}

func TestRejectedProtobufSchemas(t *testing.T) {
	for schema, want := range map[string]string{
		"option (x) = " + strings.Repeat(`{ b: "}" /* } */ a `, 200): "levels deep",
		strings.Repeat(";", maxTokens+1):                             "words and signs",
		strings.Repeat("message "+strings.Repeat("M", 200)+" {", 6):  "name is longer",
		`import "s";`: "imports itself",
		`import "formats.go"; message V { optional Gone g = 1; }`: `Gone (no reference is named "formats.go")`,
	} {
		if _, err := Compile("PROTOBUF", []schemas.Source{{Name: "s", Text: schema}}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40s: %v, want %s", schema, err, want)
		}
	}
}

func TestLongAvroNamespace(t *testing.T) {
	schema := `[{"type":"fixed","size":1,"name":"F","namespace":"` + strings.Repeat("n", maxNameBytes+1) + `"}]`
	if _, err := Compile("AVRO", []schemas.Source{{Text: schema}}); !errors.Is(err, errLongName) {
		t.Errorf("got %v, want %v", err, errLongName)
	}
}

func TestRejectedAvroSchemas(t *testing.T) {
	for schema, want := range map[string]string{
		`"Gone"`: "does not define", `[["int"]]`: "contain other unions", `{"type":"array"}`: "missing",
		avroRecord("R", avroSide, strings.Replace(avroSide, `"L","R"`, `"R","L"`, 1)):         `different definitions of the type "Side"`,
		avroRecord("R", avroRecord("P", `["null","int"]`), avroRecord("P", `["int","null"]`)): `different definitions of the type "P"`,
	} {
		if _, err := Compile("AVRO", []schemas.Source{{Text: schema}}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", schema, err, want)
		}
	}
}

func TestManyUsesOfAvroNames(t *testing.T) {
	schema := "[" + strings.Repeat(`"A",`, maxMarkers) + `"A"]`
	if _, err := Compile("AVRO", []schemas.Source{{Text: schema}}); err == nil || !strings.Contains(err.Error(), "more than") {
		t.Error(err)
	}
}

func FuzzDecode(f *testing.F) {
	var decoders []schemas.Decoder
	for i, e := range examples {
		decoders = append(decoders, compile(f, e.format, e.schema))
		f.Add(uint8(i), []byte(e.data))
	}
	f.Fuzz(func(t *testing.T, which uint8, data []byte) {
		text, _, err := decoders[int(which)%len(decoders)](data)
		if !json.Valid(text) && !errors.Is(err, errMismatch) && !errors.Is(err, errTooDeep) && !errors.Is(err, errTooLarge) {
			t.Errorf("%q, %v", text, err)
		}
	})
}
