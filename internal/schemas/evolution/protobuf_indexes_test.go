package evolution

import (
	"encoding/base64"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/bufbuild/protocompile/protoutil"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/stela-db/stela/internal/schemas/formats"
)

// A layout is a generated message, as its author writes it, and as Java's client prints that text and its class.
type layout struct{ written, printed, class string }

func generateLayout(d dice, name string, depth int) layout {
	var written, fields, oneofs, messages, classFields, classMessages []string
	for i := range d.roll(1, 6) {
		m, number := d.at(10+i), i+1
		option := pick(m, 1, "", "", " [deprecated = true]", ` [json_name = "j`+fmt.Sprint(i)+`"]`, ` [(confluent.field_meta).tags = "PII"]`)
		switch choice := m.roll(2, 4+3*min(depth, 1)); choice {
		case 0:
			fields = append(fields, fmt.Sprintf("optional string f%d = %d%s;", i, number, option))
			written, classFields = append(written, fields[len(fields)-1]), append(classFields, fields[len(fields)-1])
		case 1:
			oneofs = append(oneofs, fmt.Sprintf("oneof o%d { int32 f%[1]d = %d%s; }", i, number, option))
			written = append(written, oneofs[len(oneofs)-1])
		case 2, 3:
			value := pick(m, 3, "int64", name)
			fields = append(fields, fmt.Sprintf("map<string, %s> the_map%d = %d%s;", value, i, number, option))
			classFields = append(classFields, fmt.Sprintf("repeated TheMap%dEntry the_map%[1]d = %d%s;", i, number, option))
			classMessages = append(classMessages, fmt.Sprintf("message TheMap%dEntry { option map_entry = true; string key = 1; %s value = 2; }", i, value))
			written = append(written, fields[len(fields)-1])
		default:
			nested := generateLayout(m, fmt.Sprint(name, i), depth-1)
			written, messages = append(written, nested.written), append(messages, nested.printed)
			classMessages = append(classMessages, nested.class)
		}
		written = append(written, pick(m, 4, " ", "\n", " // é\n", "\n/* } */"))
	}
	start := "message " + name + " {" + pick(d, 2, "", "", "option deprecated = true;", "// x\n")
	join := func(parts ...[]string) string { return start + strings.Join(slices.Concat(parts...), " ") + "}" }
	return layout{start + strings.Join(written, "") + "}", join(fields, oneofs, messages), join(classFields, oneofs, classMessages)}
}

// compiledIndexes returns the messages by the indexes that generated code has for them.
func compiledIndexes(messages []*messageProto, path string, into map[string]string) map[string]string {
	for i, m := range messages {
		if !strings.Contains(m.GetName(), "Entry") {
			into[fmt.Sprint(path, "/", i)] = m.GetName()
			compiledIndexes(m.GetNestedType(), fmt.Sprint(path, "/", i), into)
		}
	}
	return into
}

// withoutEntries returns the messages that JavaScript finds in a descriptor.
func withoutEntries(messages []*messageProto) (kept []*messageProto) {
	for _, m := range messages {
		if !m.GetOptions().GetMapEntry() {
			kept = append(kept, &messageProto{Name: m.Name, NestedType: withoutEntries(m.GetNestedType())})
		}
	}
	return kept
}

var (
	comment     = regexp.MustCompile(`//.*|/\*.*?\*/`)
	declaration = regexp.MustCompile(`message (\w+)\s*\{|[{}]`)
)

// declaredIndexes returns the messages by the indexes that Java's client finds in a text.
func declaredIndexes(text string) map[string]string {
	found, paths, counts := map[string]string{}, []string{""}, map[string]int{}
	for _, match := range declaration.FindAllStringSubmatch(comment.ReplaceAllString(text, ""), -1) {
		switch parent := paths[len(paths)-1]; {
		case match[0] == "}":
			paths = paths[:len(paths)-1]
		case match[0] == "{":
			paths = append(paths, "other")
		default:
			paths = append(paths, fmt.Sprint(parent, "/", counts[parent]))
			if counts[parent]++; !strings.Contains(match[1], "Entry") {
				found[paths[len(paths)-1]] = match[1]
			}
		}
	}
	return found
}

func TestAllClientsFindTheSameMessages(t *testing.T) {
	compile := func(text string) map[string]string {
		linked, err := formats.LinkProtobuf(sourcesOf(text))
		if err != nil || linked.Flaw != nil {
			t.Fatalf("%s: %v", text, err)
		}
		return compiledIndexes(protoutil.ProtoFromFileDescriptor(linked.File).GetMessageType(), "", map[string]string{})
	}
	rewritten := 0
	for seed := range uint64(100) {
		m := generateLayout(dice{seed: seed}, "M", 2)
		text := proto3 + "package p; " + m.written
		want, original := compile(text), mustParse(t, "PROTOBUF", text)
		for _, registered := range []string{text, original.Serialized(), proto3 + "package p; " + m.class} {
			served := mustParse(t, "PROTOBUF", mustParse(t, "PROTOBUF", registered).Portable())
			var descriptor descriptorpb.FileDescriptorProto
			data, _ := base64.StdEncoding.DecodeString(served.Serialized())
			proto.Unmarshal(data, &descriptor)
			for client, got := range map[string]map[string]string{
				"Java": declaredIndexes(served.Text()), "Go": compile(served.Text()),
				"Python":     compiledIndexes(descriptor.GetMessageType(), "", map[string]string{}),
				"JavaScript": compiledIndexes(withoutEntries(descriptor.GetMessageType()), "", map[string]string{}),
			} {
				if !maps.Equal(got, want) {
					t.Fatalf("%s finds %v instead of %v in\n%s\nwhich is served for\n%s", client, got, want, served.Text(), text)
				}
			}
			if its := served.Fingerprint(); its.IsAmbiguous() || !its.Matches(original.Fingerprint()) || served.Portable() != served.Text() ||
				strings.Contains(served.Text(), "map_entry") || len(served.CheckReads(original))+len(original.CheckReads(served)) > 0 {
				t.Fatalf("%s\nis not the same schema as\n%s", served.Text(), text)
			}
		}
		if printed := mustParse(t, "PROTOBUF", proto3+"package p; "+m.printed); !printed.Fingerprint().Matches(original.Fingerprint()) {
			t.Fatalf("%s\nis not found as\n%s", text, m.printed)
		}
		if original.Portable() != text {
			rewritten++
		}
	}
	if rewritten < 20 {
		t.Errorf("only %d files have a message after a map", rewritten)
	}
}
