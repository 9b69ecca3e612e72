package evolution

import (
	"encoding/base64"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/stela-db/stela/internal/schemas/formats"
)

const (
	proto2 = `syntax = "proto2"; `
	proto3 = `syntax = "proto3"; `
)

func message(body string) string { return proto3 + "message M { " + body + " }" }

func message2(body string) string { return proto2 + "message M { " + body + " }" }

var protobufChanges = []change{
	{"field", message("int32 a = 1;"), message("int32 a = 1; string b = 2;"), "", ""},
	{"name", message("int32 a = 1;"), message("optional int32 b = 1;"), "", ""},
	{"number", message("int32 a = 1;"), message("reserved 1; string a = 2;"), "", ""},
	{
		"renumbered", message("int32 price = 1; int32 qty = 2;"), message("int32 price = 1; int32 discount = 2; int32 qty = 3;"),
		"M.discount: qty is field 3 for the reader, and field 2 for the writer", "M.qty: qty is field 2 for the reader, and field 3 for the writer",
	},
	{
		"renumbered and deprecated", message("int32 qty = 1;"), message("int32 discount = 1; int32 qty = 2 [deprecated = true];"),
		"M.discount: qty is field 2", "M.qty: qty is field 1",
	},
	{"replaced", message("int32 a = 1;"), message("int32 old_a = 1 [deprecated = true]; string a = 2;"), "", ""},
	{"name taken over", message("int32 a = 1 [deprecated = true]; int64 new_a = 2;"), message("reserved 1; int64 a = 2;"), "", ""},
	{"wider", message("int32 a = 1;"), message("int64 a = 1;"), "", "M.a: the reader's int32 cannot read every value of the writer's int64 in field 1"},
	{"encoding", message("int32 a = 1;"), message("sint32 a = 1;"), "M.a: the reader's sint32", "M.a: the reader's int32"},
	{"bytes", message("string a = 1;"), message("bytes a = 1;"), "", "M.a: the reader's string"},
	{"repeated", message("string a = 1;"), message("repeated string a = 1;"), "", "M.a: the writer repeats field 1"},
	{"enum value", message("enum E { A = 0; } E a = 1;"), message("enum F { A = 0; B = 1; } F a = 1;"), "", ""},
	{
		"required enum", message2("enum E { A = 0; } required E a = 1;"), message2("enum E { A = 0; B = 1; } required E a = 1;"),
		"", "M.a: the reader requires field 1, and its enum lacks",
	},
	{"required", message2(""), message2("required int32 a = 1;"), "M.a: the reader requires field 1", ""},
	{"default", message("int32 a = 1;"), message2("optional int32 a = 1 [default = 7];"), "M.a: the writer leaves out a zero", ""},
	{"package", proto3 + "package a; message M {}", proto3 + "package b; message M {}", "the top level: the reader's package", "the top"},
	{"message", message(""), message("message N {}"), "", "M.N: the reader lacks this message"},
	{"order of messages", proto3 + "message A {} message B {}", proto3 + "message B {} message A {}", "", ""},
	{"type", message("message A {} message B {} A a = 1;"), message("message A {} message B {} B a = 1;"), "M.a: the reader's message M.B", "M.a"},
	{
		"moved message", "p.proto =>" + proto3 + "package a; message P { int32 x = 1; } ---" + proto3 + `import "p.proto"; message M { a.P p = 1; }`,
		"p.proto =>" + proto3 + "package b; message P { int64 x = 1; } ---" + proto3 + `import "p.proto"; message M { b.P p = 1; }`,
		"", "a.P.x: the reader's int32",
	},
	{"map", message(""), message("map<string, int32> a = 1;"), "", ""},
	{"renamed map", message("map<string, int32> a = 1;"), message("map<string, int64> b = 1;"), "", "M.AEntry.value: the reader's int32"},
	{
		"spelled-out map", message("map<string, int32> a = 1;"),
		message("repeated AEntry a = 1; message AEntry { option map_entry = true; string key = 1; int32 value = 2; }"), "", "",
	},
	{"into a new oneof", message("int32 a = 1;"), message("oneof o { int32 a = 1; int32 b = 2; }"), "", ""},
	{"two into a oneof", message("int32 a = 1; int32 b = 2;"), message("oneof o { int32 a = 1; int32 b = 2; }"), "M.b: the writer may set both", ""},
	{"member", message("oneof o { int32 a = 1; }"), message("oneof p { int32 a = 1; int32 b = 2; }"), "", "M.b: the reader lacks this field"},
	{"whole oneof", message(""), message("oneof o { int32 a = 1; }"), "", ""},
	{
		"extension", message2("extensions 5 to 9;") + "extend M { optional string x = 5; }", message2("optional int32 a = 5;"),
		"M.a: the reader's int32", "x: the reader's string",
	},
	{
		"reference",
		"p.proto =>" + proto3 + "message P { int32 x = 1; } ---" + proto3 + `import "p.proto"; message M { P p = 1; }`,
		"p.proto =>" + proto3 + "message P { string x = 1; } ---" + proto3 + `import "p.proto"; message M { P p = 1; }`,
		"P.x: the reader's string", "P.x: the reader's int32",
	},
	{
		"public import",
		"p.proto =>" + proto3 + "message P { int32 x = 1; } ---" + proto3 + `import public "p.proto";`,
		"p.proto =>" + proto3 + "message P { int64 x = 1; } ---" + proto3 + `import public "p.proto";`,
		"", "P.x: the reader's int32",
	},
	{"Kafka Connect", message(`int32 a = 1 [(confluent.field_meta) = { params: [{ key: "connect.type", value: "int16" }] }];`), connectProto, "", ""},
	{"unknown option", message("int32 a = 1;"), proto3 + `import "buf/validate/validate.proto"; message M { int32 a = 1 [(buf.validate.field).int32.gt = 0]; }`, "", ""},
}

const connectProto = proto3 + `import "google/protobuf/timestamp.proto"; import "google/type/date.proto"; import "confluent/type/decimal.proto";
	message M {
		int32 a = 1; google.protobuf.Timestamp at = 2; google.type.Date day = 3;
		confluent.type.Decimal price = 4 [(confluent.field_meta) = { tags: ["PII"], params: [{ key: "scale", value: "2" }, { key: "precision", value: "9" }] }];
	}`

func TestProtobufChanges(t *testing.T) { testChanges(t, "PROTOBUF", protobufChanges) }

func TestProtobufFingerprints(t *testing.T) {
	testFingerprints(t, "PROTOBUF", [][]string{
		{message("int32 a_b = 1; M m = 2;"), message(".M m = 2; /* Comment. */ int32 a_b = 1 [json_name = 'aB'];")},
		{message("int32 a_b = 1 [json_name = 'x']; M m = 2;")},
		{message("int32 a_b = 1 [deprecated = true]; M m = 2;")},
		{message("int32 a_b = 1 [(confluent.field_meta).tags = 'PII']; M m = 2;")},
		{message("int32 a_b = 1 [(unknown) = 1]; M m = 2;")},
		{message("int32 a_b = 1 [(unknown) = 2]; M m = 2;")},
		{
			message("int32 a = 1 [(u).x.y = 'z', (u).list = 1, (u).list = 2];"),
			message(`/* Comment. */ int32 a = 1 [(u) = { list: [1, 2], x { y: "z" } }];`),
		},
		{
			message("message L {} oneof p { int32 c = 3; } optional int32 b = 2; oneof o { int32 a = 1; } map<int32, L> z = 5; map<int32, L> y = 4; reserved 9, 7;"),
			message("reserved 7; reserved 9; message L {} map<int32, L> y = 4; map<int32, L> z = 5; optional int32 b = 2; oneof o { int32 a = 1; } oneof p { int32 c = 3; }"),
		},
		{
			`edition = "2023"; option features.field_presence = IMPLICIT; message M { string a = 1; }`,
			`option features = { field_presence: IMPLICIT }; message M { optional string a = 1; }`,
		},
		{proto3 + "message A {} message B {}"},
		{proto3 + "message B {} message A {}"},
		{
			message("map<string, M> a = 1;"),
			message("repeated AEntry a = 1; message AEntry { option map_entry = true; string key = 1; M value = 2; }"),
		},
		{
			proto3 + `import "google/type/date.proto"; import public "google/type/money.proto";`,
			proto3 + `import public "google/type/money.proto"; import "google/type/date.proto";`,
		},
	})
}

func serialize(t *testing.T, file *descriptorpb.FileDescriptorProto) string {
	t.Helper()
	data, err := proto.Marshal(file)
	if err != nil {
		t.Fatal(err)
	}
	return base64.StdEncoding.EncodeToString(data)
}

// A descriptor must come back as it was registered, with its nested messages at the same positions.
func TestDescriptorsSurviveTheirText(t *testing.T) {
	texts := []string{
		connectProto,
		message("message A {} map<string, A> x = 9; message B { map<int32, B> y = 1; message C {} } map<string, B> z = 2; message D {}"),
		message("oneof o { int32 a = 1; string b = 2; } optional int32 c = 3; reserved 5, 7 to 9; reserved 'r'; enum E { Z = 0; }"),
		message2(`message A {} optional group G = 1 { optional string s = 1 [default = "\n\"é"]; } message B {} repeated int32 r = 2 [packed = true];`),
		`edition = "2023"; package a.b; option features.field_presence = IMPLICIT; message M { M m = 1 [features.message_encoding = DELIMITED]; }`,
		proto3 + `package s; option java_package = "x"; message M { int32 a = 1 [json_name = "b"]; } service S { rpc Get(M) returns (stream M); }`,
		"o.proto =>" + proto3 + `import "google/protobuf/descriptor.proto"; extend google.protobuf.FieldOptions { string unit = 5000; } ---` +
			proto3 + `import "o.proto"; message M { int32 a = 1 [(unit) = "kg"]; }`,
	}
	for _, text := range texts {
		original, references := mustParse(t, "PROTOBUF", text), text[:max(0, strings.LastIndex(text, "---"))]
		if references != "" {
			references += "---"
		}
		printed := mustParse(t, "PROTOBUF", references+original.Serialized())
		want := original.Fingerprint()
		if want.Declared = want.Compiled; printed.Fingerprint() != want || !strings.Contains(printed.Text(), "message M {") {
			t.Errorf("%s came back as\n%s", text, printed.Text())
		}
		if _, err := formats.Compile("PROTOBUF", sourcesOf(references+printed.Text())); err != nil {
			t.Errorf("the decoder rejects %s: %v", printed.Text(), err)
		}
	}
}

func TestDescriptorsOfGeneratedCode(t *testing.T) {
	for _, m := range []proto.Message{&structpb.Struct{}, &descriptorpb.FileOptions{}} {
		s := mustParse(t, "PROTOBUF", serialize(t, protodesc.ToFileDescriptorProto(m.ProtoReflect().Descriptor().ParentFile())))
		if want := "message " + string(m.ProtoReflect().Descriptor().Name()); !strings.Contains(s.Text(), want) {
			t.Errorf("the text lacks %q:\n%s", want, s.Text())
		}
	}
}

func TestInvalidProtobuf(t *testing.T) {
	unresolved := &descriptorpb.FileDescriptorProto{MessageType: []*descriptorpb.DescriptorProto{{
		Name: new("M"), Field: []*descriptorpb.FieldDescriptorProto{{Name: new("a"), Number: new(int32(1)), TypeName: new(".Missing")}},
	}}}
	testInvalid(t, "PROTOBUF", map[string]string{
		"garbage!":                           "syntax error",
		"abcd":                               "neither",
		" ":                                  "neither",
		message("int32 a = 1; int32 b = 1;"): "same tag",
		message("int32 a = 1; int32 a = 2;"): "already defined",
		message("reserved 1; int32 a = 1;"):  "reserved",
		message("Missing a = 1;"):            "Missing",
		serialize(t, unresolved):             "Missing",
		proto3 + `import "p.proto"; message M { P p = 1; }`: `no reference is named "p.proto"`,
	})
}
