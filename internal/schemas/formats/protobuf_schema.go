package formats

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/linker"
	_ "google.golang.org/genproto/googleapis/type/calendarperiod"
	_ "google.golang.org/genproto/googleapis/type/color"
	_ "google.golang.org/genproto/googleapis/type/date"
	_ "google.golang.org/genproto/googleapis/type/datetime"
	_ "google.golang.org/genproto/googleapis/type/dayofweek"
	_ "google.golang.org/genproto/googleapis/type/decimal"
	_ "google.golang.org/genproto/googleapis/type/expr"
	_ "google.golang.org/genproto/googleapis/type/fraction"
	_ "google.golang.org/genproto/googleapis/type/interval"
	_ "google.golang.org/genproto/googleapis/type/latlng"
	_ "google.golang.org/genproto/googleapis/type/money"
	_ "google.golang.org/genproto/googleapis/type/month"
	_ "google.golang.org/genproto/googleapis/type/phone_number"
	_ "google.golang.org/genproto/googleapis/type/postaladdress"
	_ "google.golang.org/genproto/googleapis/type/quaternion"
	_ "google.golang.org/genproto/googleapis/type/timeofday"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/stela-db/stela/internal/schemas"
)

// Registries let a schema import Google's and Confluent's common types without a reference. The blank
// imports above register Google's, and these declarations match Confluent's.
var confluentFiles = map[string]string{
	"confluent/type/decimal.proto": `syntax = "proto3"; package confluent.type;
		message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }`,
	"confluent/meta.proto": `syntax = "proto3"; package confluent; import "google/protobuf/descriptor.proto";
		message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; }
		extend google.protobuf.FileOptions { Meta file_meta = 1088; }
		extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
		extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
		extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
		extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }`,
}

// A registry that prints a schema from its descriptor may spell out the entries of maps. The compiler
// rejects their option, and isSpelledOutMap recognizes them without it.
var mapEntryOption = regexp.MustCompile(`\boption\s+map_entry\s*=\s*\w+\s*;`)

func compileProtobuf(sources []schemas.Source) (converter, error) {
	texts := map[string]string{}
	for _, source := range sources {
		if isTooDeep(source.Text) {
			return nil, fmt.Errorf("%s is nested more than %d levels deep", source.Name, maxDepth)
		}
		texts[source.Name] = mapEntryOption.ReplaceAllString(source.Text, "")
	}
	// An import never reads a file of the node.
	find := func(path string) (protocompile.SearchResult, error) {
		if file, err := protoregistry.GlobalFiles.FindFileByPath(path); err == nil && isCommonFile(path) {
			return protocompile.SearchResult{Desc: file}, nil
		}
		for _, files := range []map[string]string{texts, confluentFiles} {
			if text, ok := files[path]; ok {
				return protocompile.SearchResult{Source: strings.NewReader(text)}, nil
			}
		}
		return protocompile.SearchResult{}, fmt.Errorf("no reference is named %q", path)
	}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(protocompile.ResolverFunc(find)), MaxParallelism: 1}
	files, err := compiler.Compile(context.Background(), sources[len(sources)-1].Name)
	if err != nil {
		return nil, err
	}
	types := linker.ResolverFromFile(files[0])
	return func(w *writer, data []byte) {
		r := protobufReader{writer: w, types: types}
		if message, rest := r.selectMessage(files[0], data); r.ok() {
			r.convert(message, rest)
		}
	}, nil
}

var commentOrString = regexp.MustCompile(`(?s)//[^\n]*|/\*.*?(?:\*/|$)|"(?:[^"\\\n]|\\.)*"?|'(?:[^'\\\n]|\\.)*'?`)

// isTooDeep protects the compiler's recursion, because a stack overflow cannot be recovered.
func isTooDeep(schema string) bool {
	depth := 0
	for _, c := range commentOrString.ReplaceAllString(schema, "") {
		switch c {
		case '{', '[', '<':
			if depth++; depth > maxDepth {
				return true
			}
		case '}', ']', '>':
			depth = max(0, depth-1)
		}
	}
	return false
}

func isCommonFile(path string) bool {
	return strings.HasPrefix(path, "google/protobuf/") || strings.HasPrefix(path, "google/type/")
}
