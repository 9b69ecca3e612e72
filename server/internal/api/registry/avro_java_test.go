package registry

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"testing"
)

var (
	javaAvro = flag.String("java-avro", "", "the class path of Java's Avro, for TestAvroSurvivesJava")
	javaSeed = flag.Uint64("seed", 1, "the seed of TestAvroSurvivesJava")
)

// Kafka Connect fetches a schema, parses and prints it, and looks that text up. A generated class has the same text.
func TestAvroSurvivesJava(t *testing.T) {
	if *javaAvro == "" {
		t.Skip("needs Java's Avro; runs in `make avro`")
	}
	const wanted = 5000
	const shared = `{"type":"record","name":"Shared","namespace":"lib","fields":[{"name":"a","type":{"type":"fixed","name":"Key","size":1},"doc":"x"}]}`
	n := newNode(t, &memoryLog{})
	n.run(step{"POST /subjects/shared/versions", with(shared), ""})
	var lines []string
	var ids []int32 // zero for a rejected schema
	for valid := 0; valid < wanted; {
		g := avroGenerator{Rand: rand.New(rand.NewPCG(*javaSeed, uint64(len(ids))))}
		var members []string
		if g.IntN(4) == 0 {
			g.named, members = []string{"lib.Shared", "lib.Key"}, []string{`"references":[{"name":"lib.Shared","subject":"shared","version":1}]`}
		}
		text, _ := g.record(3)
		var result struct{ ID int32 }
		json.Unmarshal([]byte(n.call(fmt.Sprint("POST /subjects/s", len(ids), "/versions"), with(text, members...))), &result)
		if result.ID != 0 {
			text, valid = n.call(fmt.Sprint("GET /schemas/ids/", result.ID, "/schema"), ""), valid+1
		}
		if members != nil {
			text = shared + "\t" + text
		}
		lines, ids = append(lines, text), append(ids, result.ID)
	}
	java := exec.CommandContext(t.Context(), "java", "-cp", *javaAvro, "../../../../tests/clients/java/AvroPrints.java")
	java.Stdin, java.Stderr = strings.NewReader(strings.Join(lines, "\n")), os.Stderr
	output, err := java.Output()
	prints := strings.Split(strings.TrimSpace(string(output)), "\n")
	if err != nil || len(prints) != len(lines) {
		t.Fatalf("Java printed %d of %d schemas: %v", len(prints), len(lines), err)
	}
	var faults []string
	for i, printed := range prints {
		switch isValid := !strings.HasPrefix(printed, "invalid"); {
		case isValid != (ids[i] != 0):
			faults = append(faults, fmt.Sprintf("%s\nhas the id %d, and Java prints\n%s", lines[i], ids[i], printed))
		case isValid:
			if got := n.call(fmt.Sprint("POST /subjects/s", i), with(printed)); !strings.Contains(got, fmt.Sprintf(`"id":%d,`, ids[i])) {
				faults = append(faults, fmt.Sprintf("%s\nis not found as\n%s\n%s", lines[i], printed, got))
			}
		}
	}
	if t.Logf("the registry has rejected %d of %d schemas", len(ids)-wanted, len(ids)); len(faults) > 0 {
		t.Errorf("%d schemas fail, such as\n%s", len(faults), strings.Join(faults[:min(3, len(faults))], "\n\n"))
	}
}

// An avroGenerator writes schemas in the ways in which people and libraries do, and now and then with a mistake. Its
// methods return a type and a default for it, which may be empty.
type avroGenerator struct {
	*rand.Rand
	named     []string // the full names of the types that may be used again
	namespace string
	count     int
}

func (g *avroGenerator) pick(options ...string) string { return options[g.IntN(len(options))] }

// rarely returns the usual text, or a mistake.
func (g *avroGenerator) rarely(usual string, mistakes ...string) string {
	if g.IntN(150) == 0 {
		return g.pick(mistakes...)
	}
	return usual
}

func (g *avroGenerator) number() string {
	return g.pick("0", "-0.0", "1.50", "0.0001", "1e-7", "1E3", "12345678.9", "10000000.0", "0.1234567890123456789", "1e22", "9007199254740993", "123456789012345678.0")
}

// object adds attributes that Java keeps, drops or prints differently, unless the object has them.
func (g *avroGenerator) object(attributes ...string) string {
	for range g.IntN(3) {
		extra := g.pick(`"doc":"é // \"x\""`, `"doc":""`, `"doc":null`, `"name":"n"`, `"aliases":["b","x.a","b"]`, `"aliases":[]`, `"size":3`, `"symbols":["Z"]`,
			`"fields":[]`, `"items":"int"`, `"values":"int"`, `"own":null`, `"avro.java.string":"String"`, `"own":{"z":[`+g.number()+`],"a":{"doc":"x"}}`)
		if name, _, _ := strings.Cut(extra, ":"); !strings.Contains("\n"+strings.Join(attributes, "\n"), "\n"+name) {
			attributes = append(attributes, extra)
		}
	}
	g.Shuffle(len(attributes), func(i, j int) { attributes[i], attributes[j] = attributes[j], attributes[i] })
	return "{" + strings.Join(attributes, g.pick(",", ", ", ", ", ", /* a \"comment\" */ ")) + "}"
}

// name returns the attributes that name a new type, and its namespace.
func (g *avroGenerator) name() (attributes []string, namespace string) {
	g.count++
	short := g.rarely(fmt.Sprint("T", g.count), "", "1st", "a-b", "Größe", "T1")
	namespace = g.rarely(g.pick("shop", "a.b", g.namespace), "my-shop", "a..b")
	switch way := g.IntN(3); {
	case way == 0 && namespace == g.namespace:
		attributes = []string{`"name":"` + short + `"`}
	case way == 1 && namespace != "":
		attributes = []string{`"name":"` + namespace + "." + short + `"`, `"namespace":"ignored"`}
	default:
		attributes = []string{`"name":"` + short + `"`, `"namespace":"` + namespace + `"`}
	}
	g.named = append(g.named, strings.TrimPrefix(namespace+"."+short, "."))
	return attributes, namespace
}

func (g *avroGenerator) record(depth int) (kind, value string) {
	attributes, namespace := g.name()
	outer := g.namespace
	g.namespace = namespace
	fields := make([]string, g.IntN(4))
	for i := range fields {
		kind, value := g.anyType(depth-1, true)
		field := []string{`"name":"` + g.rarely(fmt.Sprint("f", i), "order-id", "", "f0", "a.b") + `"`, `"type":` + g.rarely(kind, `{"type":`+kind+"}")}
		if value != "" && g.IntN(2) == 0 {
			field = append(field, `"default":`+g.rarely(value, "null", `"x"`, "1.5", "1.0", "[]", "3000000000"))
		}
		if g.IntN(5) == 0 {
			field = append(field, `"order":"`+g.rarely(g.pick("ascending", "DESCENDING", "ignore"), "up")+`"`)
		}
		fields[i] = g.object(field...)
	}
	g.namespace = outer
	return g.object(append(attributes, `"type":"`+g.pick("record", "record", "error")+`"`, `"fields":[`+strings.Join(fields, ",")+"]")...), ""
}

func (g *avroGenerator) primitive(name string, attributes ...string) string {
	if attributes == nil && g.IntN(2) == 0 {
		return `"` + name + `"`
	}
	return g.object(append(attributes, `"type":"`+name+`"`)...)
}

func (g *avroGenerator) anyType(depth int, mayBeUnion bool) (kind, value string) {
	switch choice := g.IntN(8 + 5*min(max(depth, 0), 1)); {
	case choice == 0:
		return g.primitive(g.pick("int", "long")), g.pick("0", "-7")
	case choice == 1:
		return g.primitive(g.pick("float", "double")), g.pick(g.number(), g.number(), `"NaN"`, `"-Infinity"`, `"1.50"`)
	case choice == 2:
		return g.primitive(g.pick("string", "bytes")), g.pick(`""`, `"\u00ff\/"`)
	case choice == 3:
		return g.primitive("long", `"logicalType":"`+g.pick("timestamp-millis", "date", "unknown")+`"`), "1"
	case choice == 4:
		return g.primitive("bytes", `"logicalType":"decimal"`, `"precision":4`, `"scale":`+g.pick("0", "2", "9")), ""
	case choice == 5:
		attributes, _ := g.name()
		attributes = append(attributes, `"type":"enum"`, `"symbols":["B",`+g.rarely(`"A"`, `"a b"`, `"B"`, `""`)+"]", g.pick(`"x":1`, `"default":`+g.rarely(`"B"`, `"C"`, "null")))
		return g.object(attributes...), `"B"`
	case choice == 6:
		attributes, _ := g.name()
		return g.object(append(attributes, `"type":"fixed"`, `"size":`+g.rarely("1", `"1"`, "-1"))...), `"a"`
	case choice == 7:
		name := g.pick(g.named...)
		return `"` + g.pick(name, strings.TrimPrefix(name, g.namespace+".")) + `"`, ""
	case choice == 8:
		items, _ := g.anyType(depth-1, true)
		return g.object(`"type":"array"`, `"items":`+items), "[]"
	case choice == 9:
		values, value := g.anyType(depth-1, true)
		if value != "" {
			value = `{"k":` + value + "}"
		}
		return g.object(`"type":"map"`, `"values":`+values), value
	case choice == 10 && mayBeUnion:
		branch, value := g.anyType(depth-1, false)
		return g.pick(`["null",`+branch+"]", "["+branch+`,{"type":"null"}]`), g.pick("null", value)
	}
	return g.record(depth)
}
