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

// A layout is a generated message, in the two orders in which its author and Java's client write it.
type layout struct{ written, printed string }

func generateLayout(d dice, name string, depth int) layout {
	var written, fields, oneofs, messages []string
	for i := range d.roll(1, 6) {
		m, number := d.at(10+i), i+1
		option := pick(m, 1, "", "", " [deprecated = true]", ` [json_name = "j`+fmt.Sprint(i)+`"]`, ` [(confluent.field_meta).tags = "PII"]`)
		switch choice := m.roll(2, 4+3*min(depth, 1)); choice {
		case 0:
			fields = append(fields, fmt.Sprintf("optional string f%d = %d%s;", i, number, option))
			written = append(written, fields[len(fields)-1])
		case 1:
			oneofs = append(oneofs, fmt.Sprintf("oneof o%d { int32 f%[1]d = %d%s; }", i, number, option))
			written = append(written, oneofs[len(oneofs)-1])
		case 2, 3:
			fields = append(fields, fmt.Sprintf("map<string, %s> the_map%d = %d%s;", pick(m, 3, "int64", name), i, number, option))
			written = append(written, fields[len(fields)-1])
		default:
			nested := generateLayout(m, fmt.Sprint(name, i), depth-1)
			written, messages = append(written, nested.written), append(messages, nested.printed)
		}
		written = append(written, pick(m, 4, " ", "\n", " // é\n", "\n/* } */"))
	}
	start := "message " + name + " {" + pick(d, 2, "", "", "option deprecated = true;", "// x\n")
	return layout{start + strings.Join(written, "") + "}", start + strings.Join(slices.Concat(fields, oneofs, messages), " ") + "}"}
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
		for _, registered := range []string{text, original.Serialized()} {
			served := mustParse(t, "PROTOBUF", mustParse(t, "PROTOBUF", registered).Portable())
			var descriptor descriptorpb.FileDescriptorProto
			data, _ := base64.StdEncoding.DecodeString(served.Serialized())
			proto.Unmarshal(data, &descriptor)
			for client, got := range map[string]map[string]string{
				"Java": declaredIndexes(served.Text()), "Go": compile(served.Text()),
				"Python": compiledIndexes(descriptor.GetMessageType(), "", map[string]string{}),
			} {
				if !maps.Equal(got, want) {
					t.Fatalf("%s finds %v instead of %v in\n%s\nwhich is served for\n%s", client, got, want, served.Text(), text)
				}
			}
			if its := served.Fingerprint(); its.IsAmbiguous() || !its.Matches(original.Fingerprint()) || served.Portable() != served.Text() ||
				len(served.CheckReads(original))+len(original.CheckReads(served)) > 0 {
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
