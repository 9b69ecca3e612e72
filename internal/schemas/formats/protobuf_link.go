package formats

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	_ "github.com/bufbuild/protocompile" // It registers the files below google/protobuf.
	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/options"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/stela-db/stela/internal/schemas"
)

// A protobufLinker resolves the types of a schema. It leaves out protoc's checks, because registries accept
// more than protoc does, such as options without their imports and fields whose JSON names collide.
type protobufLinker struct {
	sources map[string]schemas.Source
	linked  map[string]linker.File // nil while the file's imports are linked
	symbols linker.Symbols
	missing []string // the quoted paths of the imports that have no reference
}

// file returns a linked file. An import never reads a file of the node.
func (l *protobufLinker) file(path string) (_ linker.File, err error) {
	if file, ok := l.linked[path]; ok {
		if file == nil {
			return nil, fmt.Errorf("%q imports itself", path)
		}
		return file, nil
	}
	l.linked[path] = nil
	isCommon := strings.HasPrefix(path, "google/protobuf/") || strings.HasPrefix(path, "google/type/")
	if common, missing := protoregistry.GlobalFiles.FindFileByPath(path); isCommon && missing == nil {
		l.linked[path], err = linker.NewFileRecursive(common)
	} else {
		l.linked[path], err = l.link(path)
	}
	return l.linked[path], err
}

func (l *protobufLinker) link(path string) (linker.File, error) {
	text := cmp.Or(l.sources[path].Text, confluentFiles[path])
	if text == "" { // Registries know some files of options without a reference. Only a type from such a file is missed.
		text, l.missing = `syntax = "proto3";`, append(l.missing, strconv.Quote(path))
	}
	handler := reporter.NewHandler(nil)
	tree, err := parser.Parse(path, strings.NewReader(text), handler)
	if err != nil {
		return nil, err
	}
	parsed, err := parser.ResultFromAST(tree, false, handler)
	if err != nil {
		return nil, err
	}
	declared := parsed.FileDescriptorProto()
	dropOptions(declared.ProtoReflect())
	imports := make(linker.Files, len(declared.GetDependency()))
	for i, name := range declared.GetDependency() {
		if imports[i], err = l.file(name); err != nil {
			return nil, err
		}
	}
	file, err := linker.Link(parsed, imports, &l.symbols, handler)
	if err != nil && len(l.missing) > 0 {
		return nil, fmt.Errorf("%w (no reference is named %.200s)", err, strings.Join(l.missing, " or "))
	}
	if err != nil {
		return nil, err
	}
	if _, err := options.InterpretOptions(file, handler); err != nil {
		return nil, err
	}
	file.RemoveAST()
	return file, nil
}

// dropOptions removes the services, extensions and options in a declaration, except for the features of editions,
// which alone affect decoding. isSpelledOutMap recognizes the entries of a map without their option.
func dropOptions(declaration protoreflect.Message) {
	for field, value := range declaration.Range {
		switch {
		case field.Message() == nil:
		case field.Name() == "service", field.Name() == "extension":
			declaration.Clear(field)
		case !field.IsList():
			dropOptions(value.Message())
		default:
			list, kept := value.List(), 0
			for i := range list.Len() {
				item := list.Get(i)
				if option, ok := item.Message().Interface().(*descriptorpb.UninterpretedOption); !ok || isFeature(option) {
					dropOptions(item.Message())
					list.Set(kept, item)
					kept++
				}
			}
			list.Truncate(kept)
		}
	}
}

func isFeature(option *descriptorpb.UninterpretedOption) bool {
	for _, part := range option.GetName() {
		if part.GetIsExtension() {
			return false
		}
	}
	return option.GetName()[0].GetNamePart() == "features"
}
