package registry

import (
	"fmt"
	"testing"
)

const protobuf = `"schemaType":"PROTOBUF"`

// stored returns the key and the value of a version that an earlier release or another registry has written.
func stored(subject string, version, id int, text string, members ...string) (string, string) {
	members = append(members, fmt.Sprintf(`"subject":%q,"version":%d,"id":%d`, subject, version, id))
	return string(key{typeSchema, subject, int32(version)}.encode()), with(text, members...)
}

func TestStoredSpellingsKeepTheirIDs(t *testing.T) {
	list := func(doc string) string { return `{"type":"array","items":"int","doc":"` + doc + `"}` }
	log := &memoryLog{}
	log.write(stored("s", 1, 1, list("a")))
	log.write(stored("s", 2, 2, list("b")))
	newNode(t, log).run(
		step{"POST /subjects/s", with(list("a")), `"id":1,`},
		step{"POST /subjects/s/versions", with(list("a")), `"id":1,`},
		step{"POST /subjects/s", with(list("c")), `"id":2,`},
		step{"POST /subjects/t/versions", with(list("c")), `"id":2,`},
		step{"GET /schemas/ids/1/schema", "", list("a")},
	)
}

func TestReferencesInAnyOrderOrInlined(t *testing.T) {
	const a, b = `{"name":"R","subject":"a","version":1}`, `{"name":"F","subject":"b","version":1}`
	const fixed = `{"type":"fixed","name":"F","size":1}`
	newNode(t, &memoryLog{}).run(
		step{"POST /subjects/a/versions", with(avro("x")), ""},
		step{"POST /subjects/b/versions", with(fixed), ""},
		step{"POST /subjects/s/versions", with(`["R","F"]`, `"references":[`+a+","+b+"]"), `"id":3,`},
		step{"POST /subjects/s", with(`["R","F"]`, `"references":[`+b+","+a+","+b+"]"), `"id":3,`},
		step{"POST /subjects/s/versions", with("[" + avro("x") + "," + fixed + "]"), `"id":3,`},
		step{"POST /subjects/s", with("[" + avro("y") + "," + fixed + "]"), code(codeNoSchema)},
		// Another subject must not get references that it has not named.
		step{"POST /subjects/t/versions", with("[" + avro("x") + "," + fixed + "]"), `"id":4,`},
	)
}

func TestFlawsBarOnlyNewSchemas(t *testing.T) {
	log := &memoryLog{}
	log.write(stored("s", 1, 1, avro("a-b")))
	newNode(t, log).run(
		step{"POST /subjects/s/versions", with(" " + avro("a-b")), `"id":1,`},
		step{"POST /subjects/dead-letters/versions", with(avro("a-b")), `"id":1,`},
		step{"POST /subjects/s/versions", with(avro("a-b", "c?")), code(codeInvalidSchema)},
		step{"POST /compatibility/subjects/s/versions", with(avro("a-b", "c?")), code(codeInvalidSchema)},
		step{"POST /subjects/s/versions", with("// A comment.\n" + avro("c?")), `"version":2`},
		step{"GET /subjects/s/versions/2", "", `"schema":"{`},
		step{"PUT /mode/t", `{"mode":"IMPORT"}`, ""},
		step{"POST /subjects/t/versions", with(avro("c-d"), `"id":7`), `"id":7,`},
		step{"POST /subjects/t/versions", with(`{"type":"text"}`, `"id":8`, `"schemaType":"JSON"`), `"id":8,`},
		step{"POST /subjects/t/versions", with(`syntax = "proto3"; enum E { A = 1; }`, `"id":9`, protobuf), `"id":9,`},
	)
}

func TestNumbersInMetadata(t *testing.T) {
	const rules = `"ruleSet":{"domainRules":[{"name":"positive","disabled":false}]}`
	number := func(n int) string { return fmt.Sprintf(`"properties":{"confluent:version":"%d"`, n) }
	newNode(t, &memoryLog{}).run(
		step{"POST /subjects/s/versions", "{" + rules + "}", code(codeInvalidSchema)},
		step{"POST /subjects/s/versions", with(avro("x")), `"version":1,`},
		step{"POST /subjects/s", with(avro("x"), `"metadata":{`+number(1)+"}}"), `"version":1,`},
		step{"POST /subjects/s/versions", with(avro("x", "y?"), `"metadata":{`+number(0)+`,"owner":"a"}}`), number(2)},
		step{"POST /subjects/s/versions", with(avro("x", "y?"), `"metadata":{"properties":{"owner":"a"}}`), `"version":2,`},
		step{"POST /subjects/s/versions", with(avro("x"), `"version":-1`), number(3)},
		step{"POST /subjects/s/versions", with(avro("x"), `"version":-1`), `"version":3,`},
		step{"POST /subjects/s/versions", "{" + rules + "}", number(4)},
		step{"POST /subjects/s/versions", "{" + rules + "}", `"version":4,`},
		step{"POST /subjects/s/versions", with(avro("x")), rules + `,"schema":"{`},
		step{"GET /subjects/s/metadata?key=confluent:version&value=2", "", `"version":2,`},
		step{"GET /subjects/s/versions?limit=0", "", "[1,2,3,4]"},
	)
}

func TestProducersGetTheRulesOfAnotherSpelling(t *testing.T) {
	const rules = `"ruleSet":{"domainRules":[{"name":"positive","disabled":false}]}`
	newNode(t, &memoryLog{}).run(
		step{"POST /subjects/s/versions", with(avro("x")), `"version":1,`},
		step{"POST /subjects/s/versions", with(" "+avro("x"), rules), `"version":2,`},
		step{"POST /subjects/s/versions", with(avro("x")), rules},
	)
}

func TestCopiedProtobufEvolvesWithItsFlaw(t *testing.T) {
	for _, flaw := range []string{"enum A { X = 0; } enum B { X = 0; }", "option nonsense = 1;", "enum A { X = 1; }"} {
		text := func(field string) string { return `syntax = "proto3"; ` + flaw + " message M { " + field + " }" }
		log := &memoryLog{}
		log.write(stored("s", 1, 1, text("int32 a = 1;"), protobuf))
		newNode(t, log).run(
			step{"POST /subjects/s/versions", with(text("string a = 1;"), protobuf), code(codeIncompatible)},
			step{"POST /subjects/s/versions", with(text("int64 a = 1;"), protobuf), `"version":2,`},
			step{"POST /subjects/t/versions", with(text(""), protobuf), code(codeInvalidSchema)},
		)
	}
}
