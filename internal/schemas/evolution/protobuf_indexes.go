package evolution

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/ast"
	"github.com/bufbuild/protocompile/parser"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/stela-db/stela/internal/schemas"
)

// A record names a nested message by its index, and clients count in two ways. The compiler adds an implicit message for
// each map and each group, which generated code counts. Confluent's clients for Java and JavaScript count only the declared ones.
//
// Both agree if no implicit message precedes a declared one. A text can always be written like that: its messages move
// to the top of their parent, and an empty spacer takes the index of each implicit message among them. Spelling
// out the entries of the maps would do for Java, but protoc and the clients for Go reject such a text. Java prints its
// classes like that, so the portable text turns those entries back into maps.

// spacerSuffix follows the name of an implicit message in that of its spacer.
const spacerSuffix = "_"

type messageProto = descriptorpb.DescriptorProto

// implicitMessages returns the nested messages that belong to a map or a group, by name.
func implicitMessages(parent *messageProto) map[string]*messageProto {
	groups, implicit := map[string]bool{}, map[string]*messageProto{}
	for _, field := range parent.GetField() {
		if field.GetType() == descriptorpb.FieldDescriptorProto_TYPE_GROUP {
			groups[shortName(field.GetTypeName())] = true
		}
	}
	for _, nested := range parent.GetNestedType() {
		if nested.GetOptions().GetMapEntry() || groups[nested.GetName()] {
			implicit[nested.GetName()] = nested
		}
	}
	return implicit
}

// capitalizeEntries gives the entries of a message's maps the compiler's names. Confluent's Java client has other capitals
// in the schema of a DynamicMessage, such as labelsEntry. It also moves the entries last, so beside nested messages that
// schema must stay another one: Go would take it for the layout of its own file.
func capitalizeEntries(parent *messageProto) {
	implicit := implicitMessages(parent)
	if len(implicit) < len(parent.GetNestedType()) {
		return
	}
	for _, field := range parent.GetField() {
		old := shortName(field.GetTypeName())
		if !implicit[old].GetOptions().GetMapEntry() {
			continue
		}
		var name strings.Builder
		for word := range strings.FieldsFuncSeq(field.GetName()+"_entry", func(r rune) bool { return r == '_' }) {
			name.WriteString(strings.ToUpper(word[:1]) + word[1:])
		}
		if strings.EqualFold(name.String(), old) {
			implicit[old].Name, field.TypeName = new(name.String()), new(strings.TrimSuffix(field.GetTypeName(), old)+name.String())
		}
	}
}

// withoutSpacers returns a message's nested messages, with each implicit one at the index of its spacer.
func withoutSpacers(parent *messageProto) []*messageProto {
	implicit, list := implicitMessages(parent), slices.Clone(parent.GetNestedType())
	moved := map[*messageProto]int{}
	for i, nested := range list {
		name, hasSuffix := strings.CutSuffix(nested.GetName(), spacerSuffix)
		if original := implicit[name]; hasSuffix && original != nil && len(nested.GetField())+len(nested.GetNestedType())+len(nested.GetEnumType()) == 0 {
			list[i], moved[original] = original, i
		}
	}
	kept := list[:0]
	for i, nested := range list {
		if place, ok := moved[nested]; !ok || place == i {
			kept = append(kept, nested)
		}
	}
	return kept
}

// isSpacer reports whether a message only keeps the indexes of later ones, so that no record has its type.
func isSpacer(message protoreflect.MessageDescriptor) bool {
	name, hasSuffix := strings.CutSuffix(string(message.Name()), spacerSuffix)
	parent, isNested := message.Parent().(protoreflect.MessageDescriptor)
	return hasSuffix && isNested && message.Fields().Len()+message.Messages().Len() == 0 && parent.Messages().ByName(protoreflect.Name(name)) != nil
}

func (s *schema) HasNestedRecords() bool {
	m, isProtobuf := s.model.(*protobufModel)
	if !isProtobuf {
		return false
	}
	used, haveImplicit := map[protoreflect.FullName]bool{}, map[protoreflect.FullName]bool{}
	for _, message := range m.messages {
		for i := range message.Fields().Len() {
			field := message.Fields().Get(i)
			if kind := field.Message(); kind != nil {
				used[kind.FullName()] = true
			}
			if field.IsMap() || field.Kind() == protoreflect.GroupKind {
				haveImplicit[message.FullName()] = true
			}
		}
	}
	for name, message := range m.messages {
		// A message without fields may only give a scope to other declarations, as is usual for enums.
		isScope := message.Fields().Len() == 0 && message.Enums().Len()+message.Messages().Len() > 0
		if !used[name] && !isScope && !isSpacer(message) && message.ParentFile().Path() == m.file.Path() && isWithin(message, haveImplicit) {
			return true
		}
	}
	return false
}

// isWithin reports whether a message is nested, at any depth, in one of the given parents.
func isWithin(message protoreflect.Descriptor, parents map[protoreflect.FullName]bool) bool {
	for parent := message.Parent(); parent != nil; parent = parent.Parent() {
		if parents[parent.FullName()] {
			return true
		}
	}
	return false
}

// An indexer finds the indexes of a file's nested messages, and writes the text in which all clients find the compiler's.
type indexer struct {
	text   string
	parsed parser.Result // of text, and not linked
	starts []int         // the offsets of the tokens and comments, by ast.Item

	// These are the indexes of all but the implicit messages and the spacers, in their order.
	compiled, declared, normalized []int
}

// An edit replaces a part of the text.
type edit struct {
	from, to int
	text     string
}

func digestOf(indexes []int) uint64 {
	digest := fnv.New64a()
	fmt.Fprint(digest, indexes)
	return digest.Sum64()
}

// file returns the portable text. It also removes the spacers from the linked file, and capitalizes its entries.
func (x *indexer) file(linked *descriptorpb.FileDescriptorProto) string {
	x.starts = itemOffsets(x.parsed.AST())
	var edits []edit
	for i, message := range linked.GetMessageType() {
		edits = append(edits, x.message(message, x.parsed.FileDescriptorProto().GetMessageType()[i]))
	}
	return x.apply(0, len(x.text), edits)
}

// itemOffsets returns where each token and comment begins. The library tells that only together with the column, for
// which it reads the whole line, and a file may have only one.
func itemOffsets(file *ast.FileNode) (starts []int) {
	items, end := file.Items(), 0
	for item, ok := items.First(); ok; item, ok = items.Next(item) {
		info := file.ItemInfo(item)
		start := end + len(info.LeadingWhitespace())
		starts, end = append(starts, start), start+len(info.RawText())
	}
	return starts
}

// message returns the edit that gives a declared message its portable text.
func (x *indexer) message(linked, unlinked *messageProto) edit {
	fields, spelled := x.restoreMaps(unlinked, implicitMessages(linked)) // It needs the names that the text has.
	capitalizeEntries(linked)
	implicit, order := implicitMessages(linked), withoutSpacers(linked)
	indexes := make(map[*messageProto]int, len(order))
	for i, nested := range order {
		indexes[nested] = i
	}
	var edits []edit // one for each declared message that is not implicit
	texts, declared, entries, needed := make([]string, len(order)), 0, 0, 0
	followsImplicit, mustMove := false, false
	for i, nested := range linked.GetNestedType() {
		source := unlinked.GetNestedType()[i]
		node, isDeclared := x.parsed.MessageNode(source).(*ast.MessageNode)
		switch index, isKept := indexes[nested]; {
		case !isKept:
			edits = append(edits, x.keep(node))
		case !isDeclared || implicit[nested.GetName()] != nil:
			followsImplicit = true
			texts[index] = fmt.Sprintf("message %s%s {} %s", nested.GetName(), spacerSuffix, schemas.SpacerNote)
		default:
			x.compiled, x.declared = append(x.compiled, index), append(x.declared, declared)
			x.normalized = append(x.normalized, declared-entries)
			edits = append(edits, x.message(nested, source))
			texts[index], needed, mustMove = edits[len(edits)-1].text, index+1, followsImplicit
		}
		if isDeclared {
			if declared++; nested.GetOptions().GetMapEntry() {
				entries++
			}
		}
	}
	linked.NestedType = order
	node := x.parsed.MessageNode(unlinked).(*ast.MessageNode)
	if mustMove || len(fields) > 0 {
		edits = append(x.moveUp(node, append(edits, spelled...), texts[:needed]), fields...)
		slices.SortStableFunc(edits, func(a, b edit) int { return cmp.Compare(a.from, b.from) })
	}
	whole := x.keep(node)
	whole.text = x.apply(whole.from, whole.to, edits)
	return whole
}

// restoreMaps returns the edits that turn a message's lists of declared entries into maps, and those declarations.
func (x *indexer) restoreMaps(unlinked *messageProto, implicit map[string]*messageProto) (fields, entries []edit) {
	unused := map[string]*messageProto{}
	for _, nested := range unlinked.GetNestedType() {
		if implicit[nested.GetName()] != nil {
			unused[nested.GetName()] = nested
		}
	}
	textOf := func(node ast.Node) string { return x.parsed.AST().NodeInfo(node).RawText() }
	for _, field := range unlinked.GetField() {
		list, isList := x.parsed.FieldNode(field).(*ast.FieldNode)
		entry := unused[shortName(field.GetTypeName())]
		if !isList || !list.Label.Repeated || len(entry.GetField()) != 2 {
			continue
		}
		if node, isDeclared := x.parsed.MessageNode(entry).(*ast.MessageNode); isDeclared {
			key, value := x.parsed.FieldNode(entry.GetField()[0]), x.parsed.FieldNode(entry.GetField()[1])
			kind := fmt.Sprintf("map<%s, %s>", textOf(key.FieldType()), textOf(value.FieldType()))
			fields = append(fields, edit{x.starts[list.Start().AsItem()], x.keep(list.FldType).to, kind})
			entries = append(entries, x.keep(node))
			delete(unused, entry.GetName())
		}
	}
	return fields, entries
}

// moveUp returns the edits that remove a message's nested messages, and put some texts at its top.
func (x *indexer) moveUp(node *ast.MessageNode, nested []edit, texts []string) []edit {
	first := x.keep(node.Decls[0]).from
	space := x.text[x.spaceBefore(first):first]
	top := x.keep(node.OpenBrace).to
	edits := []edit{{top, top, strings.Join(append([]string{""}, texts...), space)}}
	for _, e := range nested {
		// The line break before a message may end a comment, so it goes only if another one follows.
		if rest := strings.TrimLeft(x.text[e.to:], " \t\r"); strings.HasPrefix(rest, "\n") {
			e.from = x.spaceBefore(e.from)
		}
		edits = append(edits, edit{e.from, e.to, ""})
	}
	return edits
}

func (x *indexer) spaceBefore(offset int) int {
	return len(strings.TrimRight(x.text[:offset], " \t\r\n"))
}

// keep returns the edit that leaves a node and the comments before it as they are.
func (x *indexer) keep(node ast.Node) edit {
	info := x.parsed.AST().NodeInfo(node)
	from := x.starts[node.Start().AsItem()]
	to := from + len(info.RawText())
	if comments := info.LeadingComments(); comments.Len() > 0 {
		from = x.starts[comments.Index(0).AsItem()]
	}
	return edit{from, to, x.text[from:to]}
}

// apply returns a part of the text with some edits, which are in its order.
func (x *indexer) apply(from, to int, edits []edit) string {
	var text strings.Builder
	for _, e := range edits {
		text.WriteString(x.text[from:e.from])
		text.WriteString(e.text)
		from = e.to
	}
	return text.String() + x.text[from:to]
}
