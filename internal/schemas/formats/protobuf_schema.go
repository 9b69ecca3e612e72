package formats

import (
	"errors"
	"fmt"
	"regexp"

	"github.com/bufbuild/protocompile/ast"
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

	"github.com/stela-db/stela/internal/schemas"
)

const confluentMeta = "confluent/meta.proto"

// Registries let a schema import Google's and Confluent's common types without a reference. The blank
// imports above register Google's, and these declarations match Confluent's.
var confluentFiles = map[string]string{
	"confluent/type/decimal.proto": `syntax = "proto3"; package confluent.type;
		message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }`,
	"confluent/types/decimal.proto": `syntax = "proto3"; import public "confluent/type/decimal.proto";`,
	"confluent/type/variant.proto": `syntax = "proto3"; package confluent.type;
		message Variant { bytes metadata = 1; bytes value = 2; }`,
	confluentMeta: `syntax = "proto3"; package confluent; import "google/protobuf/descriptor.proto";
		message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; repeated Rule rules = 4; }
		message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
		extend google.protobuf.FileOptions { Meta file_meta = 1088; }
		extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
		extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
		extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
		extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }`,
}

// A ProtobufFile is the last source of a schema.
type ProtobufFile struct {
	File    linker.File
	Tree    *ast.FileNode
	IsWhole bool  // It is false if custom options could not be resolved, and are left out of File.
	Flaw    error // the first rule of the language that the file breaks, although it can be linked
}

// LinkProtobuf validates the last source and returns its file.
func LinkProtobuf(sources []schemas.Source) (*ProtobufFile, error) {
	file, err := linkProtobuf(sources, withAllOptions)
	if err == nil || errors.Is(err, schemas.ErrTooLarge) {
		return file, err
	}
	return linkProtobuf(sources, withKnownOptions)
}

func linkProtobuf(sources []schemas.Source, detail detail) (*ProtobufFile, error) {
	l := protobufLinker{detail: detail, sources: map[string]schemas.Source{}, linked: map[string]linker.File{}}
	tokensLeft := maxTokens
	for _, source := range sources {
		tokens := protobufToken.FindAllString(commentOrString.ReplaceAllString(source.Text, " _ "), tokensLeft+1)
		if tokensLeft -= len(tokens); tokensLeft < 0 {
			return nil, LimitError(fmt.Sprintf("it has more than %d words and signs", maxTokens))
		}
		if err := checkScopes(tokens); err != nil {
			return nil, fmt.Errorf("%s: %w", source.Name, err)
		}
		// The newest version of a file also reads what earlier ones have written.
		if other, ok := l.sources[source.Name]; !ok || source.Version >= other.Version {
			l.sources[source.Name] = source
		}
	}
	file, err := l.file(sources[len(sources)-1].Name)
	return &ProtobufFile{File: file, Tree: l.tree, IsWhole: detail == withAllOptions, Flaw: l.flaw}, err
}

func compileProtobuf(sources []schemas.Source) (converter, error) {
	linked, err := linkProtobuf(sources, forDecoding)
	if err != nil {
		return nil, err
	}
	file := linked.File
	types := linker.ResolverFromFile(file)
	return func(w *writer, data []byte) {
		r := protobufReader{writer: w, types: types}
		if message, rest := r.selectMessage(file, data); r.ok() {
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
				return LimitError(fmt.Sprintf("it is nested more than %d levels deep", maxDepth))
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
