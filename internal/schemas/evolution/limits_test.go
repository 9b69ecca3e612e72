package evolution

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/stela-db/stela/internal/schemas"
)

// series joins the results of a format for the numbers from 1 to count. It may use the number and the one before it.
func series(count int, format, separator string) string {
	parts := make([]string, count)
	for i := range parts {
		parts[i] = strings.NewReplacer("%n", fmt.Sprint(i+1), "%p", fmt.Sprint(i)).Replace(format)
	}
	return strings.Join(parts, separator)
}

func nested(depth int, opening, inner, closing string) string {
	return strings.Repeat(opening, depth) + inner + strings.Repeat(closing, depth)
}

func TestLimits(t *testing.T) {
	deep := &descriptorpb.DescriptorProto{Name: new("M")}
	for range maxDescriptorDepth {
		deep = &descriptorpb.DescriptorProto{Name: new("M"), NestedType: []*descriptorpb.DescriptorProto{deep}}
	}
	long := strings.Repeat("n", maxNameBytes+1)
	for _, test := range []struct{ name, format, text string }{
		{"bytes", "AVRO", `"int"` + strings.Repeat(" ", maxBytes)},
		{"bytes of references", "JSON", strings.Repeat("{}"+strings.Repeat(" ", maxBytes/2)+"---", 2) + "{}"},
		{"references", "AVRO", strings.Repeat(`"int"---`, maxReferences+1) + `"int"`},
		{"depth", "AVRO", nested(maxJSONDepth+1, `{"type":"array","items":`, `"int"`, "}")},
		{"depth beyond the decoder's", "JSON", strings.Repeat("[", 100_000)},
		{"name", "AVRO", record(long)},
		{"exponent", "JSON", `{"minimum":1e999999999999999999999}`},
		{"subschemas", "JSON", `{"allOf":[` + series(maxSubschemas, "{}", ",") + `]}`},
		{"paths", "JSON", open(`"` + strings.Repeat(long, 100) + `":` + open(series(100, `"p%n":{}`, ",")))},
		{"values", "AVRO", enum("[" + series(maxJSONValues, `"s%n"`, ",") + "]")},
		{"targets", "JSON", `{"allOf":[` + series(maxAddresses+2, `{"$ref":"#/d%n"}`, ",") + `]}`},
		{"id", "JSON", `{"$id":"` + long + `"}`},
		{"depth", "PROTOBUF", proto3 + nested(101, "message M {", "", "}")},
		{"name", "PROTOBUF", proto3 + "package " + long + ";"},
		{"depth of a descriptor", "PROTOBUF", serialize(t, &descriptorpb.FileDescriptorProto{MessageType: []*descriptorpb.DescriptorProto{deep}})},
		{"name in a descriptor", "PROTOBUF", serialize(t, &descriptorpb.FileDescriptorProto{Package: &long})},
		{"declarations", "PROTOBUF", serialize(t, &descriptorpb.FileDescriptorProto{
			MessageType: slices.Repeat([]*descriptorpb.DescriptorProto{{}}, maxDeclarations+1),
		})},
	} {
		if _, err := Parse(test.format, sourcesOf(test.text)); !errors.Is(err, schemas.ErrTooLarge) {
			t.Errorf("%s in %s: got %.200v", test.name, test.format, err)
		}
	}
}

func TestReferencesReadNeitherFilesNorTheNetwork(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("the parser requested %s", r.URL)
		fmt.Fprint(w, "{}")
	}))
	defer server.Close()
	t.Chdir(t.TempDir())
	path, _ := filepath.Abs("p.json")
	if err := errors.Join(os.WriteFile(path, []byte("{}"), 0o600), os.WriteFile("p.proto", []byte(proto3+"message P {}"), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, address := range []string{server.URL + "/p.json", "file://" + path, path, "p.json"} {
		testInvalid(t, "JSON", map[string]string{`{"$ref":"` + address + `"}`: "no reference is named"})
		mustParse(t, "JSON", `{"$schema":"`+address+`"}`)
	}
	testInvalid(t, "PROTOBUF", map[string]string{proto3 + `import "p.proto"; message M { P p = 1; }`: "no reference is named"})
}

func TestLargeSchemasAreJudged(t *testing.T) {
	// Each type uses the one before it twice, so there are 2^60 paths to the innermost.
	avro := func(leaf string) string {
		return "[" + record("R0", field("x", leaf)) + "," + series(60, record("R%n", field("a", `"R%p"`), field("b", `"R%p"`)), ",") + "]"
	}
	json := func(leaf string) string {
		return `{"$ref":"#/$defs/d60","$defs":{"d0":{"type":` + leaf + `},` +
			series(60, `"d%n":`+jacksonOptional(closed(`"a":{"$ref":"#/$defs/d%p"},"b":{"$ref":"#/$defs/d%p"}`)), ",") + `}}`
	}
	events := func(count int) string {
		return oneOf(series(count, with(closed(`"type":{"const":"e%n"},`+stringA), `"required":["type"]`), ","))
	}
	symbols := func(count int) string { return `{"enum":[` + series(count, `"s%n"`, ",") + `]}` }
	testChanges(t, "AVRO", []change{{"shared types", avro(`"int"`), avro(`"long"`), "", "x: the reader's int"}})
	testChanges(t, "JSON", []change{
		{"shared types", json(`"integer"`), json(`"number"`), "", strings.Repeat("a.", 59) + "a: the reader does not allow"},
		{"event types", events(100), events(101), "", "the top level"},
		{"constants", oneOf(series(300, `{"const":%n}`, ",")), oneOf(series(301, `{"const":%n}`, ",")), "", "the top level: no branch"},
		{"symbols", symbols(5000), symbols(5001), "", `the top level: the reader lacks the writer's value "s5001"`},
	})
}

func TestChecksGiveUp(t *testing.T) {
	endless := order(record("R", field("r", `"R","default":{}`)) + `,"default":{}`)
	choices := func(last string) string {
		return `{"type":"object","allOf":[` + series(40, `{"anyOf":[{"required":["a%n"]},{"required":["b%n"]}]}`, ",") + "," + last + `]}`
	}
	testChanges(t, "AVRO", []change{{"endless default", record("Order"), endless, "a: the schemas are too complex", ""}})
	reasons := mustParse(t, "JSON", `{"required":["x"]}`).CheckReads(mustParse(t, "JSON", choices(`{"anyOf":[{"required":["x"]}]}`)))
	if len(reasons) != 1 || !strings.Contains(reasons[0], "too complex") {
		t.Errorf("got %q for 2^40 cases", reasons)
	}
}

func TestReasonsAreBounded(t *testing.T) {
	name := strings.Repeat("é", 400)
	reasons := mustParse(t, "AVRO", record("R", series(100, field(name+"%n", `"int"`), ","))).CheckReads(mustParse(t, "AVRO", record("R")))
	if len(reasons) != maxReasons || !strings.HasPrefix(reasons[0], "...é") {
		t.Errorf("got %d reasons: %q", len(reasons), reasons)
	}
}

func TestOtherFormatIsAReason(t *testing.T) {
	const text = `{"type":"string"}`
	avro, json := mustParse(t, "AVRO", text), mustParse(t, "JSON", text)
	if len(avro.CheckReads(json)) != 1 || avro.Fingerprint() == json.Fingerprint() || avro.Serialized() != text {
		t.Error("Avro and JSON Schema with the same text count as equal")
	}
	testInvalid(t, "XML", map[string]string{text: "not AVRO, PROTOBUF or JSON"})
}

func FuzzAvro(f *testing.F) { fuzzChanges(f, "AVRO", avroChanges) }

func FuzzProtobuf(f *testing.F) {
	serialized := mustParse(f, "PROTOBUF", connectProto).Serialized()
	fuzzChanges(f, "PROTOBUF", append(protobufChanges, change{before: connectProto, after: serialized}))
}

func FuzzJSONSchema(f *testing.F) { fuzzChanges(f, "JSON", jsonChanges) }

func fuzzChanges(f *testing.F, format string, seeds []change) {
	for _, seed := range seeds {
		f.Add(seed.before, seed.after)
	}
	f.Fuzz(func(t *testing.T, before, after string) {
		reader, err := Parse(format, sourcesOf(after))
		if err != nil {
			if strings.HasPrefix(err.Error(), "the parser failed") {
				t.Fatal(err)
			}
			return
		}
		stored := sourcesOf(after)
		stored[len(stored)-1].Text = reader.Text()
		again, err := Parse(format, stored)
		if err != nil || again.Fingerprint() != reader.Fingerprint() {
			t.Fatalf("the stored text is another schema: %v", err)
		}
		// Avro's aliases may name another field. So may a repeated number in Protobuf, which bars a new schema.
		isAmbiguous := format == "AVRO" || reader.Flaw() != nil && strings.Contains(reader.Flaw().Error(), "same tag")
		if reasons := reader.CheckReads(again); len(reasons) > 0 && !isAmbiguous {
			t.Fatalf("the schema does not read itself: %q", reasons)
		}
		if writer, err := Parse(format, sourcesOf(before)); err == nil && len(reader.CheckReads(writer)) > maxReasons+1 {
			t.Fatal("there are too many reasons")
		}
	})
}

// BenchmarkProtobufMessages shows whether the cost grows faster than the file, also if that has only one line.
func BenchmarkProtobufMessages(b *testing.B) {
	for _, separator := range []string{"\n", " "} {
		for _, count := range []int{5000, 20_000} {
			sources := sourcesOf(proto3 + series(count, "message M%n { string id = 1; }", separator))
			b.Run(fmt.Sprintf("%d/%q", count, separator), func(b *testing.B) {
				for b.Loop() {
					if _, err := Parse("PROTOBUF", sources); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
