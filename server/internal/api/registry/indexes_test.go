package registry

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/internal/schemas/evolution"
)

func descriptorOf(t *testing.T, text string) string {
	t.Helper()
	parsed, err := evolution.Parse(formatProtobuf, []schemas.Source{{Text: text}})
	if err != nil {
		t.Fatal(err)
	}
	return parsed.Serialized()
}

func TestIndexesOfNestedMessages(t *testing.T) {
	const start, labels, paid = `syntax = "proto3"; message E { `, "map<string, string> labels = 1; ", "message Paid {} "
	const mapFirst, mapLast, spacer = start + labels + paid + "}", start + paid + labels + "}", "message LabelsEntry_ {}"
	descriptor, spaced := descriptorOf(t, mapFirst), descriptorOf(t, start+spacer+paid+labels+"}")
	newNode(t, &memoryLog{}).run(
		step{"POST /subjects/old/versions", with(mapFirst, protobuf), `"id":1,`},
		step{"POST /subjects/old", with(descriptor, protobuf), `"id":1,`},
		step{"POST /subjects/old/versions", with(mapFirst, protobuf), `"id":1,`},
		// Generated code gets a version that Java reads correctly.
		step{"POST /subjects/old/versions", with(descriptor, protobuf), `"version":2,"schemaType":"PROTOBUF","schema":"` + spaced},
		step{"POST /subjects/old/versions", with(descriptor, protobuf), `"version":2,`},
		step{"GET /subjects/old/versions/2/schema", "", spacer},
		step{"GET /subjects/old/versions/2?format=serialized", "", spaced},
		step{"POST /subjects/old", with(spaced, protobuf), `"version":2,`},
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

// These are the names that Confluent's clients send.
const fromGo, fromJava, fromJavaScript, fromPython = " go/2.15.1", " java/8.3.1", " javascript/1.10.1", " python/2.16.1"

func TestJavaFindsOnlyTheIndexesThatItWrites(t *testing.T) {
	file, class, descriptor := with(eventsFile, protobuf), with(eventsClass, protobuf), with(descriptorOf(t, eventsFile), protobuf)
	log := &memoryLog{}
	log.write(stored("old", 1, 1, eventsClass, protobuf))
	newNode(t, log).run(step{"POST /subjects/old" + fromJava, file, `"version":1,`}) // What has worked keeps working.
	newNode(t, &memoryLog{}).run(
		step{"POST /subjects/both/versions", file, `"version":1,`},
		step{"POST /subjects/both/versions", descriptor, `"version":2,`},
		step{"POST /subjects/both?normalize=true" + fromJava, class, `"version":1,`},
		step{"POST /subjects/both" + fromJava, class, `"version":2,`},
		step{"POST /subjects/both" + fromJava, file, `"version":1,`},
		step{"POST /subjects/python/versions", descriptor, ""},
		step{"POST /subjects/python?normalize=true" + fromJava, class, code(codeNoSchema)},
		step{"POST /subjects/python" + fromJava, file, "let the serializer register"},
		step{"POST /subjects/python" + fromJava, class, `"version":1,`},
		step{"POST /subjects/python", file, `"version":1,`},
		// Java takes its indexes from the response to a registration.
		step{"POST /subjects/python/versions?normalize=true" + fromJava, class, "LabelsEntry_"},
		step{"POST /subjects/python/versions" + fromJava, file, "LabelsEntry_"},
		step{"POST /subjects/events.proto/versions", descriptor, ""},
		step{"POST /subjects/events.proto?normalize=true" + fromJava, class, `"version":1,`},
	)
}

func TestMapsBeforeAndAfterMessages(t *testing.T) {
	const labels = "map<string, string> labels = 1; "
	file := func(first, last string) string { return `syntax = "proto3"; message E { ` + first + last + "}" }
	inner := func(spacer string) string { return "message A { " + labels + spacer + "message B {} } " }
	descriptor := with(descriptorOf(t, file(inner(""), labels)), protobuf)
	newNode(t, &memoryLog{}).run(
		step{"POST /subjects/s/versions", descriptor, ""},
		// Connect's converter looks up its print of the text that it has fetched.
		step{"POST /subjects/s" + fromJava, with(file(labels, inner("message LabelsEntry_ {} ")), protobuf), `"version":1,`},
		// In Go's print, Go would not find A at the index that JavaScript writes.
		step{"POST /subjects/t/versions", with(file(labels, inner("")), protobuf), ""},
		step{"POST /subjects/t/versions" + fromJavaScript, descriptor, `"version":2,`},
		step{"POST /subjects/t/versions" + fromJavaScript, descriptor, `"version":2,`},
	)
}

func TestTypesOfFieldsStopNoLookup(t *testing.T) {
	const order = `syntax = "proto3"; message Order { map<string, Line> lines = 1; Paid paid = 2; message Line {} message Paid {} }`
	descriptor := with(descriptorOf(t, order), protobuf)
	newNode(t, &memoryLog{}).run(
		step{"POST /subjects/s/versions", descriptor, ""},
		step{"POST /subjects/s" + fromJava, with(order, protobuf), `"version":1,`},
		step{"POST /subjects/s" + fromJavaScript, descriptor, `"version":1,`},
	)
}

func TestJavaScriptWritesWithoutSpacers(t *testing.T) {
	descriptor := with(descriptorOf(t, eventsFile), protobuf)
	for _, client := range []string{fromJavaScript, " axios/1.7.3"} {
		newNode(t, &memoryLog{}).run(
			step{"POST /subjects/s/versions", descriptor, `"version":1,`},
			step{"POST /subjects/s" + client, descriptor, code(codeNoSchema)},
			step{"POST /subjects/s/versions" + client, descriptor, `"version":2,`},
			step{"POST /subjects/s/versions" + client, descriptor, `"version":2,`},
			step{"POST /subjects/s" + client, descriptor, `"version":2,`},
			step{"POST /subjects/s/versions", descriptor, `"version":1,`},
			step{"POST /subjects/t/versions" + client, descriptor, `"id":2,`},
			// The subject must not go back to an earlier schema.
			step{"POST /subjects/u/versions", descriptor, ""},
			step{"POST /subjects/u/versions", with(eventsFile+" message Later {}", protobuf), ""},
			step{"POST /subjects/u/versions" + client, descriptor, "before the maps"},
		)
	}
}

func TestGoGetsTheVersionThatKnowsItsFile(t *testing.T) {
	const start, labels, a, b = `syntax = "proto3"; message E { `, "map<string, string> labels = 1; ", "message A {} ", "message B {} "
	printed := with(start+labels+a+b+"}", protobuf)
	for _, members := range []string{labels + a + b, a + labels + b, a + b + labels} {
		newNode(t, &memoryLog{}).run(
			step{"POST /subjects/s/versions" + fromGo, printed, code(codeInvalidSchema)},
			step{"POST /subjects/s/versions", printed, `"version":1,`},
			step{"POST /subjects/s/versions", with(descriptorOf(t, start+members+"}"), protobuf), `"version":2,`},
			step{"POST /subjects/s/versions" + fromGo, printed, `"version":2,`},
			step{"POST /subjects/s" + fromGo, printed, `"version":2,`},
			step{"POST /subjects/s", printed, `"version":1,`},
		)
	}
	log := &memoryLog{}
	log.write(stored("s", 1, 1, eventsClass, protobuf))
	log.write(stored("s", 2, 2, eventsFile, protobuf))
	newNode(t, log).run(step{"POST /subjects/s" + fromGo, with(eventsFile, protobuf), `"version":2,`})
}

func TestGoRegistersNoAmbiguousText(t *testing.T) {
	const labels, rejected, accepted = "map<string, string> labels = 1; ", "to the top level", `"version":1,`
	for file, want := range map[string]string{
		"message E { " + labels + "message Paid {} message Refunded {} }":                             rejected,
		"message O { message E { " + labels + "message Paid {} } }":                                   rejected,
		"message E { " + labels + "Pay pay = 2; message Pay { string id = 1; message Refunded {} } }": rejected,
		"message E { " + labels + "} message Paid {}":                                                 accepted,
		"message E { message Paid {} message Refunded {} }":                                           accepted,
		"message E { " + labels + "Line line = 2; message Line {} } message O { message Paid {} }":    accepted,
		"message E { " + labels + "Kind.Of kind = 2; message Kind { enum Of { NONE = 0; } } }":        accepted,
	} {
		body := with(`syntax = "proto3"; `+file, protobuf)
		newNode(t, &memoryLog{}).run(
			step{"POST /subjects/s/versions" + fromGo, body, want},
			step{"POST /subjects/s/versions?normalize=true" + fromGo, body, want},
			step{"POST /subjects/imported.proto/versions" + fromGo, body, accepted},
		)
	}
	log := &memoryLog{}
	log.write(stored("s", 1, 7, eventsFile, protobuf))
	newNode(t, log).run(
		step{"POST /subjects/s/versions" + fromGo, with(eventsFile, protobuf), `"id":7,`},
		step{"POST /subjects/other/versions" + fromGo, with(eventsFile, protobuf), rejected},
	)
}

func TestJavaRegistersAClassInATextThatGoParses(t *testing.T) {
	newNode(t, &memoryLog{}).run(
		step{"POST /subjects/s/versions" + fromJava, with(eventsClass, protobuf), "LabelsEntry_"},
		step{"GET /subjects/s/versions/1/schema", "", "map<string, string> labels"},
		step{"POST /subjects/s/versions" + fromJava, with(eventsClass, protobuf), `"version":1,`},
		// Java leaves out the line with the edition, and could not parse it.
		step{"POST /subjects/t/versions" + fromJava, with(`option features.field_presence = IMPLICIT; message E { repeated AEntry a = 1;
			message AEntry { option map_entry = true; optional string key = 1; optional E value = 2; } }`, protobuf), `"schema":"option features`},
		step{"GET /subjects/t/versions/1/schema", "", "message E { map<string, E> a = 1;"},
	)
}

// A DynamicMessage of Confluent's Java client has the entries of its maps last, and names them with other capitals than protoc.
func TestJavaFindsTheSchemaOfADynamicMessage(t *testing.T) {
	const start = `syntax = "proto3"; message E { `
	dynamic := func(field, entry, messages string) string {
		return with(start+"repeated "+entry+" "+field+" = 1; "+messages+" message "+entry+
			" { option map_entry = true; string key = 1; string value = 2; } }", protobuf)
	}
	for field, entry := range map[string]string{"labels": "labelsEntry", "byName": "byNameEntry", "by_URL": "ByUrlEntry", "by_name": "ByNameEntry"} {
		declaration, printed := "map<string, string> "+field+" = 1;", dynamic(field, entry, "")
		newNode(t, &memoryLog{}).run(
			step{"POST /subjects/new/versions" + fromJava, printed, declaration},
			step{"POST /subjects/file/versions", with(start+declaration+" }", protobuf), `"id":1,`},
			step{"POST /subjects/file" + fromJava, printed, `"version":1,`},
			step{"POST /subjects/file/versions" + fromJava, printed, `"version":1,`},
		)
	}
	// Go counts the map first, so it must not get a version that has it last.
	newNode(t, &memoryLog{}).run(
		step{"POST /subjects/s/versions" + fromJava, dynamic("labels", "labelsEntry", "message Paid {}"), `"version":1,`},
		step{"POST /subjects/s/versions" + fromGo, with(eventsFile, protobuf), "to the top level"},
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

// generateMessage returns a message as its author writes it, and as Go and Java print it.
func generateMessage(r *rand.Rand, name string, depth int) (written, printed string) {
	var fields, messages string
	for i := range 1 + r.IntN(4) {
		if depth == 0 || r.IntN(2) == 0 {
			field := fmt.Sprintf("map<string, int64> m%d = %d; ", i, i+1)
			written, fields = written+field, fields+field
		} else {
			nested, itsPrint := generateMessage(r, fmt.Sprint(name, i), depth-1)
			written, messages = written+nested, messages+itsPrint
		}
	}
	return "message " + name + " { " + written + "} ", "message " + name + " { " + fields + messages + "} "
}

func TestWritersGetTheirIndexesInAnyOrder(t *testing.T) {
	indexesOf := func(text string) schemas.Fingerprint {
		parsed, err := evolution.Parse(formatProtobuf, []schemas.Source{{Text: text}})
		if err != nil {
			t.Fatal(err)
		}
		return parsed.Fingerprint()
	}
	for seed := range uint64(100) {
		r, n := rand.New(rand.NewPCG(seed, 0)), newNode(t, &memoryLog{})
		written, printed := generateMessage(r, "M", 2)
		written, printed = `syntax = "proto3"; `+written, `syntax = "proto3"; `+printed
		register := func(client, text string) (served string) {
			var result registered
			response := n.call("POST /subjects/s/versions"+client, with(text, protobuf))
			if json.Unmarshal([]byte(response), &result); result.ID == 0 {
				t.Fatalf("%s: %s", written, response)
			}
			return n.call(fmt.Sprintf("GET /schemas/ids/%d/schema", result.ID), "")
		}
		texts := map[string]string{"": written, fromGo: printed, fromJavaScript: descriptorOf(t, written), fromPython: descriptorOf(t, written)}
		clients := slices.Sorted(maps.Keys(texts))
		for _, i := range r.Perm(len(clients)) {
			n.call("POST /subjects/s/versions"+clients[i], with(texts[clients[i]], protobuf)) // Go may be too early.
		}
		file, versions := indexesOf(written), n.call("GET /subjects/s/versions", "")
		for _, client := range []string{fromGo, fromPython} {
			if got := indexesOf(register(client, texts[client])); got.Compiled != file.Compiled || got.IsAmbiguous() {
				t.Errorf("readers misname the records of%s for %s", client, written)
			}
		}
		if served := register(fromJavaScript, texts[fromJavaScript]); indexesOf(served).Declared != file.Declared {
			t.Errorf("Java misnames the records of JavaScript for %s in %s", written, served)
		}
		n.run(step{"GET /subjects/s/versions", "", versions})
	}
}

// Many scripts and tools use axios, but only the serializer sends descriptors.
func TestTextsFromJavaScriptAreLikeAnyOther(t *testing.T) {
	const fromScript = " axios/1.7.3"
	file, class := with(eventsFile, protobuf), with(eventsClass, protobuf)
	newNode(t, &memoryLog{}).run(
		step{"POST /subjects/s/versions" + fromPython, with(descriptorOf(t, eventsFile), protobuf), `"version":1,`},
		step{"POST /subjects/s" + fromScript, file, `"version":1,`},
		step{"POST /subjects/s/versions" + fromScript, file, `"version":1,`},
		step{"POST /subjects/t/versions?normalize=true" + fromScript, class, `"version":1,`},
		step{"POST /subjects/t/versions?normalize=true" + fromScript, class, `"version":1,`},
	)
}

// protoc and buf write a set of descriptors, which also parses as the descriptor of an empty file with a long name.
func TestSetOfDescriptorsIsNoSchema(t *testing.T) {
	set, err := proto.Marshal(&descriptorpb.FileDescriptorSet{File: []*descriptorpb.FileDescriptorProto{
		{Name: new("e.proto"), MessageType: []*descriptorpb.DescriptorProto{{Name: new("E")}}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	newNode(t, &memoryLog{}).run(step{"POST /subjects/s/versions", with(base64.StdEncoding.EncodeToString(set), protobuf), "FileDescriptorSet"})
}
