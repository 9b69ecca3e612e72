package evolution

import (
	"strings"
	"testing"
)

func open(properties string) string { return `{"type":"object","properties":{` + properties + `}}` }

func closed(properties string) string { return with(open(properties), `"additionalProperties":false`) }

func with(schema, keywords string) string {
	return strings.TrimSuffix(schema, "}") + "," + keywords + "}"
}

func oneOf(branches ...string) string { return `{"oneOf":[` + strings.Join(branches, ",") + `]}` }

const (
	stringA = `"a":{"type":"string"}`
	stringB = `"b":{"type":"string"}`
	draft7  = `"$schema":"http://json-schema.org/draft-07/schema#"`
)

// The next functions write what generators write.

func jacksonOptional(schema string) string {
	return oneOf(`{"type":"null","title":"Not included"}`, schema)
}

func jacksonAddress(properties string) string {
	return with(closed(`"address":`+jacksonOptional(`{"$ref":"#/definitions/Address"}`)), draft7+`,"definitions":{"Address":`+closed(properties)+`}`)
}

func pydanticPets(names ...string) string {
	var references, definitions []string
	for _, name := range names {
		references = append(references, `{"$ref":"#/$defs/`+name+`"}`)
		definitions = append(definitions, `"`+name+`":`+open(`"kind":{"const":"`+name+`","default":"`+name+`","type":"string"}`))
	}
	return with(open(`"pet":`+with(oneOf(references...), `"discriminator":{"propertyName":"kind"}`)), `"$defs":{`+strings.Join(definitions, ",")+`}`)
}

func connectUnion(rest string) string {
	return closed(`"u":` + oneOf(`{"type":"integer","connect.type":"int32"}`, `{"type":"integer","connect.type":"int64"}`, `{"type":"null"}`) + rest)
}

const (
	zodEmail    = `"email":{"type":"string","format":"email","pattern":"^(?!\\.)(?!.*\\.\\.)[a-z.]+@[a-z.]+$"}`
	conditional = `"if":{"properties":{"a":{"const":"x"}}},"then":{"required":["b"]}`
)

var jsonChanges = []change{
	{"closed object", closed(stringA), closed(stringA + "," + stringB), "", "b: the writer may have this property, and the reader's object is closed"},
	{"open object", open(stringA), open(stringA + "," + stringB), "b: the writer allows any value for this property", ""},
	{"opened", closed(stringA), open(stringA), "", "the top level: the reader's object is closed"},
	{"required", closed(stringA), with(closed(stringA), `"required":["a"]`), "a: the reader requires this property", ""},
	{"required with default", closed(""), with(closed(`"a":{"type":"string","default":""}`), `"required":["a"]`), "a: the reader requires", "a: the writer may have"},
	{"optional with default", closed(""), closed(`"a":{"type":"string","default":""}`), "", "a: the writer may have"},
	{"number", open(`"a":{"type":"integer"}`), open(`"a":{"type":"number"}`), "", "a: the reader does not allow the writer's number"},
	{"nullable", open(stringA), open(`"a":{"anyOf":[{"type":"string"},{"type":"null"}],"default":null}`), "", "a: the reader does not allow the writer's null"},
	{"list of types", `{"type":["string","null"]}`, jacksonOptional(`{"type":"string"}`), "", ""},
	{"enum", open(`"a":{"enum":["x",1]}`), open(`"a":{"enum":[1.0,"y","x"]}`), "", `a: the reader lacks the writer's value "y"`},
	{"enum to string", `{"enum":["x","yy"]}`, `{"type":"string","maxLength":2,"pattern":"^[xy]+$"}`, "", "the top level: the reader allows only listed"},
	{"length", `{"maxLength":5}`, `{"maxLength":9}`, "", "the top level: the reader's length must be at most 5, and the writer's is at most 9"},
	{"integer bounds", `{"type":"integer","exclusiveMinimum":0}`, `{"type":"integer","minimum":1}`, "", ""},
	{"bounds of draft 4", `{"minimum":0,"exclusiveMinimum":true}`, `{"minimum":0}`, "", "the top level: the reader's number must be at least 1"},
	{"multiple", `{"multipleOf":0.3}`, `{"multipleOf":0.1}`, "", "the top level: the reader needs a multiple of 0.3"},
	{"pattern", `{"pattern":"^a"}`, `{"pattern":"^[ab]"}`, "the top level: the check cannot tell", "the top level: the check cannot tell"},
	{"format", `{"format":"date-time"}`, `{}`, "", "the top level: the reader needs the format date-time"},
	{"items", `{"items":` + open(stringA) + `}`, `{"items":` + open(`"a":{}`) + `}`, "", "[].a: the writer allows any value"},
	{"tuple", `{"items":[{"type":"integer"}],"additionalItems":false}`, `{"prefixItems":[{"type":"number"}],"items":false}`, "", "[0]: the reader does not"},
	{"unevaluated items", `{"prefixItems":[{}],"unevaluatedItems":false}`, `{"maxItems":1}`, "", ""},
	{"no minimum of matches", `{"contains":true}`, `{"contains":true,"minContains":0}`, "the top level: the check cannot", "the top level: the check cannot"},
	{"huge length", `{"maxLength":18446744073709551616}`, `{"maxLength":5}`, "the top level: the reader's length", ""},
	{"beside a reference", `{` + draft7 + `,"$ref":"#/definitions/a","const":1,"definitions":{"a":{}}}`, `{"const":1}`, "the top level: the reader", ""},
	{"constant in a format", `{"const":"2027-01-31"}`, `{"format":"date"}`, "", "the top level"},
	{"constant beside a format", `{"const":"2027-01-32"}`, `{"format":"date"}`, "the top level: the reader needs the format date", "the top level"},
	{"map", `{"additionalProperties":{"type":"integer"}}`, `{"additionalProperties":{"type":"number"},"propertyNames":{"type":"string"}}`, "", "*: the reader"},
	{"patterns", with(closed(""), `"patternProperties":{"^a":{"type":"string"}}`), with(closed(stringA), `"patternProperties":{"^a":{}}`), "", "/^a/: the reader"},
	{"dependency", `{"dependentRequired":{"a":["b"]}}`, `{"dependencies":{"a":[]}}`, "", "a: the reader has a dependency"},
	{"not", `{"not":{"enum":[1,2]}}`, `{"not":{"const":1}}`, "", `the top level: the reader's "not"`},
	{"beside a condition", with(closed(stringA+","+stringB), conditional), with(closed(stringA+","+stringB+`,"c":{}`), conditional), "", "c: the writer may"},
	{"contains", `{"contains":{"const":1},"maxItems":2}`, `{"contains":{"const":1}}`, "", "the top level: the reader's number of items"},
	{"changed contains", `{"contains":{"const":1}}`, `{"contains":{"const":2}}`, "the top level: the check cannot judge changes to a schema with contains", "the"},
	{
		"unevaluated", `{"allOf":[{"additionalProperties":true}],"unevaluatedProperties":false}`, `{"allOf":[{"title":""}],"unevaluatedProperties":false}`,
		"the top level: the check cannot judge", "the top level: the check cannot judge",
	},
	{"dynamic reference", `{"$dynamicAnchor":"n","items":{"$dynamicRef":"#n"}}`, `{}`, "", "[]: the check cannot judge"},
	{"allOf", `{"allOf":[` + open(stringA) + "," + open(stringB) + `]}`, open(stringA + "," + stringB), "", ""},
	{"recursion", closed(`"next":{"$ref":"#"}`), closed(`"next":{"$ref":"#"},` + stringA), "", "a: the writer may have"},
	{"endless reference", `{"type":"string"}`, `{"allOf":[{"$ref":"#"}]}`, "the top level: the schemas are too complex", "the top level"},
	{
		"overlapping oneOf", oneOf(`{"type":"integer"}`), oneOf(`{"type":"integer"}`, `{"type":"number"}`),
		"the top level: a value of the writer may match both branch 1 and branch 2", "the top level",
	},
	{"event types", oneOf(closed(stringA), closed(stringB)), oneOf(closed(stringA), closed(stringB+`,"x":{}`), closed(`"c":{}`)), "", "x: the writer may have"},
	{
		"reference", "p.json =>" + open(`"x":{"type":"integer"}`) + "---" + open(`"p":{"$ref":"p.json"}`),
		"p.json =>" + open(`"x":{"type":"number"}`) + "---" + open(`"p":{"$ref":"./p.json#"}`), "", "p.x: the reader does not allow",
	},
	{
		"reference by id", `p =>{"$id":"https://example.com/p.json","definitions":{"x":{"type":"integer"}}}---{"$id":"https://example.com/o.json","$ref":"p.json#/definitions/x"}`,
		`{"type":"integer"}`, "", "",
	},
	{"Jackson", jacksonAddress(stringA), jacksonAddress(stringA + `,"zip":` + jacksonOptional(`{"type":"string"}`)), "", "address.zip: the writer may have"},
	{"pydantic", pydanticPets("cat", "dog"), pydanticPets("cat", "fish", "dog"), "", "pet: no branch"},
	{"zod", closed(zodEmail), with(closed(zodEmail+`,"tags":{"type":"array","items":{"type":"string"},"default":[]}`), `"required":["tags"]`), "tags: the reader requires", "tags"},
	{"Kafka Connect", connectUnion(""), connectUnion("," + stringA), "", "a: the writer may have"},
}

func TestJSONChanges(t *testing.T) { testChanges(t, "JSON", jsonChanges) }

func TestJSONFingerprints(t *testing.T) {
	testFingerprints(t, "JSON", [][]string{
		{`{"type":"number","minimum":1}`, ` {"minimum": 1.0, "type": "\u006eumber"}`},
		{`{"type":"number","minimum":10}`, `{"type":"number","minimum":1E+1}`},
		{`{"minimum":-0.0000001}`, `{"minimum":-1E-7}`},
		{`{"minimum":1.5e30}`, `{"minimum":1500000000000000000000000000000.0}`},
		{`{"type":"number","minimum":1,"title":"x"}`},
		{`{"type":"number","minimum":1,"$schema":"x"}`},
		{`true`},
	})
}

// Confluent's registry holds such schemas, and their next versions have the same slips.
func TestSlipsDoNotKeepASchemaFromEvolving(t *testing.T) {
	for _, slip := range []string{
		`{"type":"string","examples":"A-1"}`, `{"required":["a","a"]}`, `{"enum":["S","M","M"]}`, `{"enum":[]}`, `{"type":["null","null"]}`,
		`{"type":"string","required":true}`, `{"required":[]}`, `{"allOf":[]}`, `{"description":null,"deprecated":"yes"}`, `{"minLength":-1}`,
		`{"definitions":{"unused":{"type":"text"}}}`, `{"$ref":"#/$defs/d"}`, `{"items":{"$id":"#/x"},"not":{"$id":"#/x"}}`, `{"dependencies":{"a":["b","b"]}}`,
		`{"items":true}`, `{"exclusiveMinimum":true}`, `{"$ref":"#/properties/s/components/a","components":{"a":{"required":["a","a"]}}}`,
	} {
		for _, draft := range []string{"draft-04", "draft-07", "draft/2020-12"} {
			text := func(more string) string {
				return with(closed(`"s":`+slip+more), `"definitions":{"d":{}},"$schema":"http://json-schema.org/`+draft+`/schema#"`)
			}
			if err := mustParse(t, "JSON", text("")).Flaw(); err != nil {
				t.Errorf("%s: %v", slip, err)
			}
			testChanges(t, "JSON", []change{{"", text(""), text("," + stringA), "", "a: the writer may have"}})
		}
	}
}

func TestInvalidJSONSchemas(t *testing.T) {
	testInvalid(t, "JSON", map[string]string{
		`{`:                                "not JSON",
		`[]`:                               "an object or a boolean",
		open(`"a":{"type":"text"}`):        "at '/properties/a/type'",
		`{"$ref":"#/definitions/missing"}`: "/definitions/missing",
		`{"$ref":"p.json"}`:                `no reference is named "p.json"`,
		`{"required":7}`:                   "at '/required'",
		`{"definitions":{"a":{"minimum":"1"}},"$ref":"#/definitions/a"}`:                                               "at '/definitions/a/minimum'",
		`p =>{"$schema":"http://json-schema.org/draft-07/schema#","minimum":1,"exclusiveMinimum":true}---{"$ref":"p"}`: "p at '/exclusiveMinimum'",
	})
}
