package evolution

import (
	"fmt"
	"strings"
	"testing"
)

func record(name string, fields ...string) string {
	return `{"type":"record","name":"` + name + `","fields":[` + strings.Join(fields, ",") + `]}`
}

func field(name, kind string) string { return `{"name":"` + name + `","type":` + kind + `}` }

func order(kind string) string { return record("Order", field("a", kind)) }

func enum(rest string) string { return `{"type":"enum","name":"E","symbols":` + rest + `}` }

func logical(kind, name string) string { return `{"type":"` + kind + `","logicalType":"` + name + `"}` }

func scaled(kind string, scale int) string {
	return fmt.Sprintf(`{"type":%s,"logicalType":"decimal","precision":9,"scale":%d}`, kind, scale)
}

var avroChanges = []change{
	{"field with default", record("Order"), order(`["null","int"],"default":null`), "", ""},
	{"field without default", record("Order"), order(`"int"`), "a: the writer lacks this field, and the reader has no default", ""},
	{"wrong default", record("Order"), order(`"string","default":null`), "a: the writer lacks this field, and the reader's default is not", ""},
	{"wrong default that is not needed", order(`"string"`), order(`"string","default":null`), "", ""},
	{"default of a later branch", record("Order"), order(`["null","int"],"default":1`), "", ""},
	{"default of a record", record("Order"), order(record("P", field("x", `"int","default":1`)) + `,"default":{}`), "", ""},
	{"promotion", order(`"int"`), order(`"long"`), "", "a: the reader's int cannot read the writer's long"},
	{"optional", order(`"int"`), order(`["null","int"]`), "", "a: the reader's int cannot read the writer's null"},
	{"branch", `["null","int"]`, `["null","int","string"]`, "", "the top level: the reader's union has no branch for the writer's string"},
	{
		"nested",
		order(`{"type":"array","items":{"type":"map","values":` + record("P", field("x", `"int"`)) + `}}`),
		order(`{"type":"array","items":{"type":"map","values":` + record("P", field("x", `"string"`)) + `}}`),
		"a[]{}.x: the reader's string", "a[]{}.x: the reader's int",
	},
	{"symbol", order(enum(`["A"]`)), order(enum(`["A","B"]`)), "", "a: the reader's enum E has no default, and lacks the writer's symbols B"},
	{"default symbol", order(enum(`["A"],"default":"A"`)), order(enum(`["A","B"]`)), "", ""},
	{"renamed field", order(`"int"`), record("Order", field("b", `"int","aliases":["a"]`)), "", "a: the writer lacks"},
	{
		"ambiguous alias", record("Order", field("a", `"int"`), field("b", `"int"`)), order(`"int","aliases":["b"]`),
		"a: the reader's field matches both a and b", "b: the writer lacks",
	},
	{"renamed record", record("s.A"), record(`s.B","aliases":["A"],"doc":"`), "", "the top level: the reader's record s.A has another name"},
	{"namespace", record("s.A"), record("t.A"), "", ""},
	{
		"full name selects the branch", record("s.A"), "[" + record("t.A") + "," + record("s.A", field("x", `"int"`)) + "]",
		"x: the writer lacks", "",
	},
	{"size", `{"type":"fixed","name":"F","size":1}`, `{"type":"fixed","name":"F","size":2}`, "the top level: the reader's fixed F has 2", "the top"},
	{
		"decimal", `{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}`,
		`{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}`, "", "the top level: the reader's decimal with precision 4",
	},
	{"scale", order(scaled(`"bytes"`, 2)), order(scaled(`"bytes"`, 4)), "a: the reader's decimal with precision 9 and scale 4 would misread", "a: the"},
	{"scale of a fixed", scaled(`"fixed","name":"F","size":8`, 2), scaled(`"fixed","name":"F","size":8`, 0), "the top level: the reader's decimal", "the top"},
	{"string to decimal", `"string"`, scaled(`"bytes"`, 2), "the top level: the reader's decimal", "the top level: the reader's string"},
	{"unit", `["null",` + logical("long", "timestamp-millis") + "]", `["null",` + logical("long", "timestamp-nanos") + "]", "the top level: the reader's timestamp-nanos", "the top"},
	{"wider unit", logical("int", "time-millis"), logical("long", "time-micros"), "the top level: the reader's time-micros would misread", "the top"},
	{"first logical type", `"long"`, logical("long", "timestamp-millis"), "", ""},
	{"branch with a unit", logical("int", "date"), "[" + logical("long", "time-micros") + "," + logical("int", "date") + "]", "", "the top"},
	{"recursion", order(`["null","Order"]`), record("Order", field("a", `["null","Order"]`), field("b", `"int"`)), "b: the writer lacks", ""},
	{
		"reference", record("s.P", field("x", `"int"`)) + "---" + order(`"s.P"`), record("s.P", field("x", `"long"`)) + "---" + order(`"s.P"`),
		"", "a.x: the reader's int",
	},
	{"escapes in a name", record("Order"), record("Order", field(`\u001b\n`, `"int"`)), `\x1b\n: the writer lacks`, ""},
}

func TestAvroChanges(t *testing.T) { testChanges(t, "AVRO", avroChanges) }

func TestAvroFingerprints(t *testing.T) {
	testFingerprints(t, "AVRO", [][]string{
		{`"string"`, ` {"type": "string"} `},
		{`{"type":"string","logicalType":"uuid"}`},
		{
			record("s.A", field("a", `["null","A"]`)),
			`{"fields":[{"type":[{"type":"null"},"s.A"],"name":"a","order":"ascending","aliases":[]}],"namespace":"s","name":"A","type":"record"}`,
		},
		{record("t.A", field("a", `["null","A"]`))},
		{order(`"double"`)},
		{order(`"double","default":10`), order(`"double","default":10.0`)},
		{order(`"double","default":1`)},
		{order(`"double","default":0.0001`), order(`"double","default":1.0E-4`), "/* Comment. */" + order(`"double","default":"0.0001" // Another.`+"\n")},
		{`{"type":"array","items":"int"}`, `{"type":"array","name":"list","doc":"x","items":{"type":"int","doc":"y"}}`},
		{order(record("P")), record("P") + "---" + order(`"P"`)},
		{record("P", field("x", `"int"`)) + "---" + order(`"P"`)},
		{order(`"double","doc":"x"`)},
		{order(`"double","tags":["PII"]`)},
		{order(enum(`["A","B"]`))},
		{order(enum(`["B","A"]`))},
	})
}

func TestInvalidAvro(t *testing.T) {
	testInvalid(t, "AVRO", map[string]string{
		``:                                      "empty",
		`{"type":`:                              "not JSON",
		`"int" x`:                               "more text",
		`7`:                                     "",
		`null`:                                  "",
		`{}`:                                    "",
		`{"type":"record"}`:                     "",
		`{"type":"array"}`:                      "",
		`{"type":"record","fields":[]}`:         "has no name",
		record("my-shop.A"):                     `is named "my-shop"`,
		record("A", field("order-id", `"int"`)): `is named "order-id"`,
		order(`"long","default":1.0`):           "Order.a: the default is not",
		enum(`["a b"]`):                         `is named "a b"`,
		order(`"string","default":null`):        "Order.a: the default is not",
		order(`{"type":["null","int"]}`):        "without the object",
		order(`{"type":"Order"}`):               "write only its name",
		`["int","int"]`:                         "",
		`[["int"]]`:                             "",
		record("A", "null"):                     "",
		enum(`["A","A"]`):                       "",
		order(`"Missing"`):                      `"Missing"`,
		order(`["Order","Order"]`):              `"Order" twice`,
		`P => { ---` + order(`"int"`):           `the reference "P"`,
		record("A", field("a", `"int"`), field("a", `"int"`)): "",
		record("A", field("a", `"array","items":"int"`)):      `"a" needs an object`,
		record("A", field("a", `"map","values":"int"`)):       `"a" needs an object`,
		record("A", field("a", `"enum","symbols":["X"]`)):     `"a" needs an object`,
		record("A", field("a", `"fixed","size":1`)):           `"a" needs an object`,
		record("A", field("a", `"record","fields":[]`)):       `"a" needs an object`,
	})
}
