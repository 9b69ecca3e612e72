package formats

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	_ "github.com/bufbuild/protocompile" // It registers the files below google/protobuf.
	"github.com/bufbuild/protocompile/ast"
	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/options"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/stela-db/stela/internal/schemas"
)

// A detail says how much of a file the linker keeps.
type detail int

const (
	forDecoding      detail = iota // only the types and the features of editions, unchecked
	withKnownOptions               // all but custom options, of which it keeps only Confluent's
	withAllOptions
)

// A protobufLinker resolves the types of a schema. It leaves out most of protoc's checks, because registries
// accept more than protoc does, such as options without their imports and fields whose JSON names collide.
type protobufLinker struct {
	detail  detail
	sources map[string]schemas.Source
	linked  map[string]linker.File // nil while the file's imports are linked
	symbols linker.Symbols
	missing []string // the quoted paths of the imports that have no reference

	// These belong to the file that was linked last, which follows its imports.
	tree *ast.FileNode
	flaw error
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
	var found findings
	parsed, err := parser.ResultFromAST(tree, true, reporter.NewHandler(reporter.NewReporter(found.note, nil)))
	if err != nil && !errors.Is(err, reporter.ErrInvalidSource) {
		return nil, err
	}
	if found.flaw != nil { // Without validation, the parser reports only what leaves the descriptor incomplete.
		if _, err := parser.ResultFromAST(tree, false, handler); err != nil {
			return nil, err
		}
	}
	declared := parsed.FileDescriptorProto()
	if found.hasFeatures && tree.Syntax == nil {
		declared.Syntax, declared.Edition = new("editions"), descriptorpb.Edition_EDITION_2023.Enum()
	} else if found.hasFeatures {
		found.flaw = errors.New("the option features needs an edition; replace the line with the syntax")
	}
	if l.detail != forDecoding {
		found.separateEnums(declared.GetEnumType(), declared.GetMessageType())
	}
	// Kafka Connect uses Confluent's options without importing them.
	if l.dropOptions(declared.ProtoReflect()) && path != confluentMeta && !slices.Contains(declared.GetDependency(), confluentMeta) {
		declared.Dependency = append(declared.Dependency, confluentMeta)
	}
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
		return nil, cmp.Or(found.flaw, err)
	}
	if l.detail == withKnownOptions { // Confluent's registry does not check options.
		handler = reporter.NewHandler(reporter.NewReporter(found.note, nil))
	}
	if _, err := options.InterpretOptions(file, handler); err != nil && !errors.Is(err, reporter.ErrInvalidSource) {
		return nil, err
	}
	file.RemoveAST()
	l.tree, l.flaw = tree, found.flaw
	return file, nil
}

// findings collects what the parser's validation says about a file.
type findings struct {
	flaw        error
	hasFeatures bool // in a file that names no edition
}

// note accepts two ways in which Confluent's Java serializer prints files: it spells out the entries of maps, and it
// leaves out the line with the edition.
func (f *findings) note(err reporter.ErrorWithPos) error {
	switch text := err.Error(); {
	case strings.Contains(text, "map_entry option should not be set"):
	case strings.Contains(text, "'features' may only be used with editions but file uses proto2"):
		f.hasFeatures = true
	case f.flaw == nil:
		f.flaw = err
	}
	return nil
}

// separateEnums renames a value that an earlier enum of its scope has too. Java allows that, but the linker does not.
func (f *findings) separateEnums(enums []*descriptorpb.EnumDescriptorProto, messages []*descriptorpb.DescriptorProto) {
	owners := map[string]*descriptorpb.EnumDescriptorProto{}
	for _, enum := range enums {
		for _, value := range enum.GetValue() {
			if owner := owners[value.GetName()]; owner == nil {
				owners[value.GetName()] = enum
			} else if owner != enum {
				f.flaw = cmp.Or(f.flaw, fmt.Errorf("the enums %s and %s share a scope and the value %s; rename it in one", owner.GetName(), enum.GetName(), value.GetName()))
				value.Name = new(enum.GetName() + "_" + value.GetName())
			}
		}
	}
	for _, message := range messages {
		f.separateEnums(message.GetEnumType(), message.GetNestedType())
	}
}

// dropOptions removes from a declaration what the linker's detail leaves out, and reports whether an option of
// Confluent remains. For decoding, isSpelledOutMap recognizes the entries of a map without their option.
func (l *protobufLinker) dropOptions(declaration protoreflect.Message) (hasMeta bool) {
	for field, value := range declaration.Range {
		switch {
		case field.Message() == nil:
		case l.detail == forDecoding && (field.Name() == "service" || field.Name() == "extension"):
			declaration.Clear(field)
		case !field.IsList():
			hasMeta = l.dropOptions(value.Message()) || hasMeta
		default:
			list, kept := value.List(), 0
			for i := range list.Len() {
				item := list.Get(i)
				if option, ok := item.Message().Interface().(*descriptorpb.UninterpretedOption); !ok || l.keeps(option) {
					hasMeta = l.dropOptions(item.Message()) || isMeta(option) || hasMeta
					list.Set(kept, item)
					kept++
				}
			}
			list.Truncate(kept)
		}
	}
	return hasMeta
}

func (l *protobufLinker) keeps(option *descriptorpb.UninterpretedOption) bool {
	isCustom := slices.ContainsFunc(option.GetName(), (*descriptorpb.UninterpretedOption_NamePart).GetIsExtension)
	if l.detail == forDecoding {
		return !isCustom && option.GetName()[0].GetNamePart() == "features"
	}
	return l.detail == withAllOptions || !isCustom || isMeta(option)
}

var metaOption = regexp.MustCompile(`^\.?confluent\.(file|message|field|enum|enum_value)_meta$`)

func isMeta(option *descriptorpb.UninterpretedOption) bool {
	return option != nil && metaOption.MatchString(option.GetName()[0].GetNamePart())
}
