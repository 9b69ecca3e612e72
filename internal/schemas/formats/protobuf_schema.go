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
	tokensLeft := maxTokens
	for _, source := range sources {
		text := mapEntryOption.ReplaceAllString(source.Text, "")
		tokens := protobufToken.FindAllString(commentOrString.ReplaceAllString(text, " _ "), tokensLeft+1)
		if tokensLeft -= len(tokens); tokensLeft < 0 {
			return nil, fmt.Errorf("it has more than %d words and signs", maxTokens)
		}
		if err := checkScopes(tokens); err != nil {
			return nil, fmt.Errorf("%s: %w", source.Name, err)
		}
		texts[source.Name] = text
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

var protobufToken = regexp.MustCompile(`\w+|\S`)

// maxTokens bounds the compiler's memory for a schema and its references.
const maxTokens = 300_000

// checkScopes bounds the length of nested names, and the compiler's recursion, because a stack overflow
// cannot be recovered. The longest word of a declaration stands for its name.
func checkScopes(tokens []string) error {
	var lengths [maxDepth + 2]int // of the full name at each open level
	level := 1
	for _, token := range tokens {
		switch token {
		case "{", "[", "<":
			if level > maxDepth {
				return fmt.Errorf("it is nested more than %d levels deep", maxDepth)
			}
			level++
			lengths[level] = 0
		case "}", "]", ">":
			level = max(1, level-1)
		}
		if token == ";" || token == "}" {
			lengths[level] = 0
		}
		if lengths[level] = max(lengths[level], lengths[level-1]+len(token)); lengths[level] > maxNameBytes {
			return errLongName
		}
	}
	return nil
}

func isCommonFile(path string) bool {
	return strings.HasPrefix(path, "google/protobuf/") || strings.HasPrefix(path, "google/type/")
}
