package evolution

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

var (
	javaAvro = flag.String("java-avro", "", "the class path of Java's Avro, for TestAvroAgreesWithJava")
	javaSeed = flag.Uint64("seed", 1, "the seed of TestAvroAgreesWithJava")
)

// The pairs have no wrong defaults, and no union has two types with one short name. Java's check calls some of
// those compatible although its readers fail. TestAvroChanges covers them.
func TestAvroAgreesWithJava(t *testing.T) {
	if *javaAvro == "" {
		t.Skip("needs Java's Avro; runs in `make avro`")
	}
	const pairs = 5000
	var texts []string
	for i := range uint64(pairs) {
		reader, writer := generatePair(generateAvro, mix(*javaSeed, i), i)
		texts = append(texts, reader, writer)
	}
	java := exec.CommandContext(t.Context(), "java", "-cp", *javaAvro, "../../../tests/clients/java/AvroVerdicts.java")
	java.Stdin, java.Stderr = strings.NewReader(strings.Join(texts, "\n")), os.Stderr
	output, err := java.Output()
	verdicts := strings.Fields(string(output))
	if err != nil || len(verdicts) != pairs {
		t.Fatalf("Java returned %d verdicts: %v", len(verdicts), err)
	}
	counts := map[string]int{}
	for i, verdict := range verdicts {
		reader, writer := texts[2*i], texts[2*i+1]
		reasons := mustParse(t, "AVRO", reader).CheckReads(mustParse(t, "AVRO", writer))
		reasons = slices.DeleteFunc(reasons, func(reason string) bool { return strings.Contains(reason, "would misread") }) // Java ignores logical types.
		if counts[verdict]++; (verdict == "COMPATIBLE") != (len(reasons) == 0) {
			t.Fatalf("Java says %s, and the reasons are %q, for the reader\n%s\nand the writer\n%s", verdict, reasons, reader, writer)
		}
	}
	if t.Log(counts); min(counts["COMPATIBLE"], counts["INCOMPATIBLE"]) < pairs/4 {
		t.Error("one of the verdicts is too rare")
	}
}

func generateAvro(d dice) string {
	g := avroGenerator{}
	root, _ := pick(d, 99, g.record, g.record, g.record, g.union)(d, "R", 3)
	text, _ := json.Marshal(root)
	return string(text)
}

// An avroGenerator's methods return a type and a default for it. Each name comes from the type's place, so
// that short names differ.
type avroGenerator struct {
	records []string // the full names of those that may be used again
}

type object = map[string]any

// noDefault stands for the default of a type for which the generator writes none.
type noDefault struct{}

func (g *avroGenerator) named(d dice, kind, place string) object {
	namespace, name := pick(d, 90, "s", "s", "s", "t"), place+pick(d, 91, "", "", "", "x")
	definition := object{"type": kind, "name": namespace + "." + name}
	if d.roll(92, 2) == 0 {
		definition["name"], definition["namespace"] = name, namespace
	}
	if alias := pick(d, 93, "", "", place, "s."+place, "t."+place+"x"); alias != "" {
		definition["aliases"] = []string{alias}
	}
	if kind == "record" {
		g.records = append(g.records, namespace+"."+name)
	}
	return definition
}

func (g *avroGenerator) record(d dice, place string, depth int) (any, any) {
	definition, fields := g.named(d, "record", place), []any{}
	for i := range 3 {
		f := d.at(i)
		if f.roll(80, 4) == 0 {
			continue
		}
		kind, value := g.anyType(f, fmt.Sprint(place, i), depth-1, true)
		field := object{"name": fmt.Sprint(pick(f, 81, "f", "f", "f", "g"), i), "type": kind}
		if _, isMissing := value.(noDefault); !isMissing && f.roll(82, 3) > 0 {
			field["default"] = value
		}
		if alias := pick(f, 83, "", "", "", "f", "g"); alias != "" && fmt.Sprint(alias, i) != field["name"] {
			field["aliases"] = []string{fmt.Sprint(alias, i+f.roll(84, 8)/7)}
		}
		fields = append(fields, field)
	}
	if definition["fields"] = fields; len(fields) == 0 {
		return definition, object{}
	}
	return definition, noDefault{}
}

func (g *avroGenerator) union(d dice, place string, depth int) (_, first any) {
	branches, seen := []any{}, map[string]bool{}
	for i := range d.roll(70, 4) {
		// A branch that is left out would take its definitions along.
		trial := *g
		branch, value := trial.anyType(d.at(70+i), fmt.Sprint(place, "u", i), depth, false)
		key := fmt.Sprint(branch)
		if definition, ok := branch.(object); ok {
			if key = fmt.Sprint(definition["type"]); definition["name"] != nil {
				key = fmt.Sprint(definition["name"])
			}
		}
		if key = shortName(key); !seen[key] {
			if seen[key], *g, branches = true, trial, append(branches, branch); len(branches) == 1 {
				first = value
			}
		}
	}
	if len(branches) == 0 {
		return branches, noDefault{}
	}
	return branches, first
}

func (g *avroGenerator) anyType(d dice, place string, depth int, mayBeUnion bool) (any, any) {
	choice := d.roll(60, 7+6*min(max(depth, 0), 1))
	switch {
	case choice <= 1:
		return pick[any](d, 61, "int", "long", "float", "double", object{"type": "int", "logicalType": "date"},
			object{"type": "long", "logicalType": "timestamp-millis"}), 1
	case choice == 2:
		return pick[any](d, 61, "string", "bytes", object{"type": "string", "logicalType": "uuid"},
			object{"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": d.roll(62, 3)}), "a"
	case choice == 3 && d.roll(61, 3) == 0:
		return "boolean", true
	case choice == 3, choice == 6 && len(g.records) == 0:
		return "null", nil
	case choice == 4:
		definition := g.named(d, "enum", place)
		if definition["symbols"] = pick(d, 61, []string{"A"}, []string{"A", "B"}, []string{"C", "B", "A"}); d.roll(62, 3) == 0 {
			definition["default"] = "A"
		}
		return definition, "A"
	case choice == 5:
		definition, size := g.named(d, "fixed", place), 1+d.roll(61, 2)
		definition["size"] = size
		return definition, strings.Repeat("a", size)
	case choice == 6:
		return pick(d, 61, g.records...), noDefault{}
	case choice == 7:
		items, _ := g.anyType(d.at(61), place, depth-1, true)
		return object{"type": "array", "items": items}, []any{}
	case choice == 8:
		values, _ := g.anyType(d.at(61), place, depth-1, true)
		return object{"type": "map", "values": values}, object{}
	case choice >= 11 && mayBeUnion:
		return g.union(d, place, depth)
	}
	return g.record(d, place, depth)
}
