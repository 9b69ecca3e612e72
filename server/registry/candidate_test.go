package registry

import (
	"fmt"
	"testing"

	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/internal/schemas/evolution"
)

const protobuf = `"schemaType":"PROTOBUF"`

// stored returns the key and the value of a version that an earlier release or another registry has written.
func stored(subject string, version, id int, text string, members ...string) (string, string) {
	members = append(members, fmt.Sprintf(`"subject":%q,"version":%d,"id":%d`, subject, version, id))
	return string(key{typeSchema, subject, int32(version)}.encode()), with(text, members...)
}

func descriptorOf(t *testing.T, text string) string {
	t.Helper()
	parsed, err := evolution.Parse(formatProtobuf, []schemas.Source{{Text: text}})
	if err != nil {
		t.Fatal(err)
	}
	return parsed.Serialized()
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

func TestIndexesOfNestedMessages(t *testing.T) {
	const start, labels, paid = `syntax = "proto3"; message E { `, "map<string, string> labels = 1; ", "message Paid {} "
	const mapFirst, mapLast, spacer = start + labels + paid + "}", start + paid + labels + "}", "message LabelsEntry_ {}"
	descriptor := descriptorOf(t, mapFirst)
	log := &memoryLog{isMixed: true}
	n := newNode(t, log)
	n.run(
		step{"POST /subjects/old/versions", with(mapFirst, protobuf), `"id":1,`},
		step{"POST /subjects/old/versions", with(descriptor, protobuf), `"id":1,`},
		step{"GET /schemas/ids/1/schema", "", mapFirst},
	)
	log.isMixed = false
	n.run(
		step{"POST /subjects/old", with(descriptor, protobuf), `"id":1,`},
		step{"POST /subjects/old/versions", with(mapFirst, protobuf), `"id":1,`},
		// Generated code gets a version that Java reads correctly.
		step{"POST /subjects/old/versions", with(descriptor, protobuf), `"version":2,"schemaType":"PROTOBUF","schema":"` + descriptor},
		step{"POST /subjects/old/versions", with(descriptor, protobuf), `"version":2,`},
		step{"GET /subjects/old/versions/2/schema", "", spacer},
		step{"GET /subjects/old/versions/2?format=serialized", "", descriptor},
		step{"GET /schemas/ids/1/schema", "", mapFirst},
		step{"POST /subjects/new/versions", with(descriptor, protobuf), `"id":2,`},
		step{"POST /subjects/new/versions", with(mapFirst, protobuf), `"version":1,`},
		// Java prints the fields first. The descriptor of that text has other indexes.
		step{"POST /subjects/last/versions", with(mapLast, protobuf), paid + labels},
		step{"POST /subjects/last", with(mapFirst, protobuf), `"version":1,`},
		step{"POST /subjects/last/versions", with(descriptor, protobuf), `"version":2,`},
		// Go prints both files like this, so the text does not say which indexes its records have.
		step{"POST /subjects/printed/versions", with(mapFirst, protobuf), labels + paid},
	)
}

// These are a file with a message after a map, and Java's print of its generated class.
const (
	eventsFile  = `syntax = "proto3"; message E { map<string, string> labels = 1; message Paid {} }`
	eventsClass = `syntax = "proto3"; message E { repeated LabelsEntry labels = 1;
		message LabelsEntry { option map_entry = true; string key = 1; string value = 2; } message Paid {} }`
)

func TestNormalizingJavaFindsItsIndexes(t *testing.T) {
	file, class, descriptor := with(eventsFile, protobuf), with(eventsClass, protobuf), with(descriptorOf(t, eventsFile), protobuf)
	newNode(t, &memoryLog{}).run(
		step{"POST /subjects/both/versions", file, `"version":1,`},
		step{"POST /subjects/both/versions", descriptor, `"version":2,`},
		step{"POST /subjects/both?normalize=true", class, `"version":1,`},
		step{"POST /subjects/both", class, `"version":2,`},
		step{"POST /subjects/python/versions", descriptor, ""},
		step{"POST /subjects/python?normalize=true", class, code(codeNoSchema)},
		step{"POST /subjects/python?normalize=true", file, `"version":1,`},
		step{"POST /subjects/python/versions?normalize=true", class, "LabelsEntry_"},
		step{"POST /subjects/events.proto/versions", descriptor, ""},
		step{"POST /subjects/events.proto?normalize=true", class, `"version":1,`},
	)
	newNode(t, &memoryLog{}).run(
		step{"POST /subjects/java/versions?normalize=true", class, ""},
		step{"POST /subjects/java?normalize=true", class, `"version":1,`},
	)
}

func TestJavaClarifiesAFileInATextThatGoParses(t *testing.T) {
	newNode(t, &memoryLog{}).run(
		step{"POST /subjects/s/versions", with(eventsFile, protobuf), `"version":1,`},
		step{"POST /subjects/s/versions", with(eventsClass, protobuf), `"version":2,`},
		step{"POST /subjects/s/versions", with(eventsClass, protobuf), `"version":2,`},
		step{"GET /subjects/s/versions/2/schema", "", "message LabelsEntry_ {}"},
		step{"GET /subjects/s/versions/2/schema", "", "map<string, string> labels"},
	)
}

// A producer looks up its imports first, and then its own file with the versions that it has found.
func TestImportsGetNoVersionForTheirIndexes(t *testing.T) {
	const order = `syntax = "proto3"; import "e.proto"; message Order { E e = 1; }`
	log := &memoryLog{}
	log.write(stored("common", 1, 1, eventsFile, protobuf))
	log.write(stored("orders", 1, 2, order, protobuf, `"references":[{"name":"e.proto","subject":"common","version":1}]`))
	log.write(stored("e.proto", 1, 1, eventsFile, protobuf))
	descriptor := with(descriptorOf(t, eventsFile), protobuf)
	newNode(t, log).run(
		step{"POST /subjects/common/versions", descriptor, `"version":1,`},
		step{"POST /subjects/e.proto/versions", descriptor, `"version":1,`},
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
