package evolution

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/avro"
)

// An avroCheck follows the specification's schema resolution, and also compares logical types. The library's own
// check needs each schema as one text, stops at the first reason and has no bound on its time.
type avroCheck struct {
	*check
	seen map[[2]*avro.SchemaField]bool // pairs of records, by their first fields, which all uses of a record share
	// asParser makes fits judge a default as Java's parser does, and not as a reader that needs it.
	asParser bool
}

func (m avroModel) checkReads(c *check, writer model) {
	if w, ok := writer.(avroModel); ok {
		a := avroCheck{check: c, seen: map[[2]*avro.SchemaField]bool{}}
		a.compare(m.root, w.root)
	}
}

// avroPromotions lists the other types that each type reads.
var avroPromotions = map[string][]string{
	"long": {"int"}, "float": {"int", "long"}, "double": {"int", "long", "float"},
	"bytes": {"string"}, "string": {"bytes"}, "record": {"error"}, "error": {"record"},
}

func shortName(name string) string { return name[strings.LastIndexByte(name, '.')+1:] }

// matches reports whether two types correspond, whatever they contain.
func (a *avroCheck) matches(reader, writer *avro.SchemaNode) bool {
	a.spendOn(reader.Aliases, reader.Name, writer.Name)
	return (reader.Type == writer.Type || slices.Contains(avroPromotions[reader.Type], writer.Type)) &&
		(shortName(reader.Name) == shortName(writer.Name) || slices.Contains(reader.Aliases, writer.Name))
}

// spendOn counts the steps for comparing names, and reports whether the check may go on.
func (a *avroCheck) spendOn(list []string, others ...string) bool {
	size := 0
	for _, names := range [][]string{list, others} {
		for _, name := range names {
			size += 4 + len(name)
		}
	}
	return a.spend(1 + size/64)
}

func describeAvro(node *avro.SchemaNode) string {
	return strings.TrimSpace(node.Type + " " + node.Name)
}

func (a *avroCheck) compare(reader, writer *avro.SchemaNode) {
	switch {
	case !a.spend(1):
	case writer.Type == "union":
		for i := range writer.Branches {
			a.compare(reader, &writer.Branches[i])
		}
	case reader.Type == "union":
		if branch := a.selectBranch(reader, writer); branch != nil {
			a.compare(branch, writer)
		} else {
			a.reject("the reader's union has no branch for the writer's %s", describeAvro(writer))
		}
	case !a.matches(reader, writer):
		if reader.Type == writer.Type {
			a.reject("the reader's %s has another name than the writer's %s; add that name to its aliases", describeAvro(reader), writer.Name)
		} else {
			a.reject("the reader's %s cannot read the writer's %s", describeAvro(reader), describeAvro(writer))
		}
	case misreads(reader, writer):
		a.reject("the reader's %s would misread the writer's %s; add a field instead", describeLogical(reader), describeLogical(writer))
	case reader.Type == "array":
		a.enter("[]")
		a.compare(reader.Items, writer.Items)
		a.leave()
	case reader.Type == "map":
		a.enter("{}")
		a.compare(reader.Values, writer.Values)
		a.leave()
	case reader.Type == "fixed" && reader.Size != writer.Size:
		a.reject("the reader's %s has %d bytes, and the writer's has %d", describeAvro(reader), reader.Size, writer.Size)
	case reader.Type == "enum":
		a.compareEnums(reader, writer)
	case len(reader.Fields) > 0:
		a.compareRecords(reader, writer)
	}
}

// misreads reports whether a logical type gives the writer's values another meaning. A schema may gain or lose a logical
// type, because that only says what the values mean. A string is no decimal, though.
func misreads(reader, writer *avro.SchemaNode) bool {
	if reader.LogicalType == "" || writer.LogicalType == "" {
		return reader.Type != writer.Type && strings.HasSuffix(reader.LogicalType+writer.LogicalType, "decimal")
	}
	// Some readers round a decimal to their precision.
	return reader.LogicalType != writer.LogicalType || reader.Scale != writer.Scale || reader.Precision < writer.Precision
}

func describeLogical(node *avro.SchemaNode) string {
	if node.LogicalType == "decimal" {
		return fmt.Sprintf("decimal with precision %d and scale %d", node.Precision, node.Scale)
	}
	return cmp.Or(node.LogicalType, node.Type)
}

// selectBranch returns the branch that readers use: the one with the writer's type and full name, or else the first that matches.
func (a *avroCheck) selectBranch(union, writer *avro.SchemaNode) (first *avro.SchemaNode) {
	for i := range union.Branches {
		if branch := &union.Branches[i]; a.matches(branch, writer) {
			if branch.Name == writer.Name && (branch.Name != "" || branch.Type == writer.Type) {
				return branch
			}
			if first == nil {
				first = branch
			}
		}
	}
	return first
}

func (a *avroCheck) compareEnums(reader, writer *avro.SchemaNode) {
	// A large enum may be used in many fields, and is usually unchanged.
	if !a.spendOn(writer.Symbols) || slices.Equal(reader.Symbols, writer.Symbols) {
		return
	}
	a.spendOn(reader.Symbols)
	a.spend((len(reader.Symbols) + len(writer.Symbols)) / 4)
	known := setOf(reader.Symbols)
	missing := slices.DeleteFunc(slices.Clone(writer.Symbols), func(symbol string) bool { return known[symbol] })
	if len(missing) > 0 && (!reader.HasEnumDefault || !known[reader.EnumDefault]) {
		a.reject("the reader's %s has no default, and lacks the writer's symbols %s", describeAvro(reader), strings.Join(missing, ", "))
	}
}

func setOf[T comparable](items []T) map[T]bool {
	set := make(map[T]bool, len(items))
	for _, item := range items {
		set[item] = true
	}
	return set
}

func (a *avroCheck) compareRecords(reader, writer *avro.SchemaNode) {
	pair := [2]*avro.SchemaField{&reader.Fields[0]}
	if len(writer.Fields) > 0 {
		pair[1] = &writer.Fields[0]
	}
	if a.seen[pair] {
		return
	}
	a.seen[pair] = true
	a.spend(len(writer.Fields))
	written := make(map[string]*avro.SchemaField, len(writer.Fields))
	for i := range writer.Fields {
		written[writer.Fields[i].Name] = &writer.Fields[i]
	}
	for i := 0; i < len(reader.Fields) && a.spendOn(reader.Fields[i].Aliases, reader.Fields[i].Name); i++ {
		a.enter("." + reader.Fields[i].Name)
		a.compareField(&reader.Fields[i], written)
		a.leave()
	}
}

func (a *avroCheck) compareField(field *avro.SchemaField, written map[string]*avro.SchemaField) {
	source := written[field.Name]
	for _, alias := range field.Aliases {
		if other := written[alias]; source == nil {
			source = other
		} else if other != nil && other != source {
			a.reject("the reader's field matches both %s and %s of the writer; remove an alias", source.Name, other.Name)
			return
		}
	}
	switch {
	case source != nil:
		a.compare(&field.Type, &source.Type)
	case !field.HasDefault:
		a.reject("the writer lacks this field, and the reader has no default for it")
	case !a.defaultFits(field):
		a.reject("the writer lacks this field, and the reader's default is not a value of its type")
	}
}

// defaultFits reports whether a field's default is a value of its type. Registries hold schemas with wrong defaults,
// but a reader fails when it needs one.
func (a *avroCheck) defaultFits(field *avro.SchemaField) bool {
	if text, isText := field.Default.(string); isText && (field.Type.Type == "float" || field.Type.Type == "double") {
		_, err := strconv.ParseFloat(text, 64) // JSON has no number for NaN and Infinity.
		return a.spendOn(nil, text) && err == nil
	}
	return a.fits(field.Default, &field.Type)
}

func (a *avroCheck) fits(value any, node *avro.SchemaNode) bool {
	a.enter("") // A record's default may need that of its fields without end.
	defer a.leave()
	if !a.spendOn(node.Symbols) {
		return false
	}
	text, isText := value.(string)
	number, isNumber := value.(json.Number)
	object, isObject := value.(map[string]any)
	switch node.Type {
	case "null":
		return value == nil
	case "boolean":
		return value == true || value == false
	case "int", "long":
		f, err := number.Float64()
		if a.asParser {
			_, err = number.Int64()
		}
		return err == nil && (node.Type == "long" || f == float64(int32(f)))
	case "float", "double":
		return isNumber
	case "string", "bytes", "fixed":
		return isText
	case "enum":
		return isText && (a.asParser || slices.Contains(node.Symbols, text))
	case "union":
		return slices.ContainsFunc(node.Branches, func(branch avro.SchemaNode) bool { return a.fits(value, &branch) })
	case "array":
		items, isArray := value.([]any)
		return isArray && !slices.ContainsFunc(items, func(item any) bool { return !a.fits(item, node.Items) })
	case "map":
		for _, item := range object {
			if !a.fits(item, node.Values) {
				return false
			}
		}
		return isObject
	}
	return isObject && !slices.ContainsFunc(node.Fields, func(field avro.SchemaField) bool {
		if item, ok := object[field.Name]; ok {
			return !a.fits(item, &field.Type)
		}
		return !field.HasDefault || !a.defaultFits(&field)
	})
}
