package kafka

// A fieldKind is the encoding of a field.
type fieldKind uint8

const (
	kindFixed fieldKind = iota
	kindString
	kindBytes
	kindArray
	kindStruct // a structure that may be null
)

// allVersions is the last version of a field that the newest version still has.
const allVersions = 1<<15 - 1

// noVersion is the nullableFrom of a field that is never null.
const noVersion = allVersions

// A schemaField is one field in the schema of a request.
type schemaField struct {
	kind           fieldKind
	first, last    int16 // versions that have the field
	nullableFrom   int16 // the first version in which it may be null
	bytes          int   // size of a fixed field
	element        []schemaField
	unboundedCount bool // an array that may exceed maxNames: of group members, which have a limit of their own
}

// The constructors of fields. The names of fields are only comments in the schemas, as just kmsg needs them.
func fixedField(bytes int) schemaField {
	return schemaField{kind: kindFixed, last: allVersions, nullableFrom: noVersion, bytes: bytes}
}

func stringField() schemaField {
	return schemaField{kind: kindString, last: allVersions, nullableFrom: noVersion}
}
func nullableStringField() schemaField { return schemaField{kind: kindString, last: allVersions} }
func bytesField() schemaField {
	return schemaField{kind: kindBytes, last: allVersions, nullableFrom: noVersion}
}

func arrayField(element ...schemaField) schemaField {
	return schemaField{kind: kindArray, last: allVersions, nullableFrom: noVersion, element: element}
}

// nullableStruct is a structure that may be null: a byte says whether it is there.
func nullableStruct(fields ...schemaField) schemaField {
	return schemaField{kind: kindStruct, last: allVersions, element: fields}
}

// primitiveArray is an array whose elements are not structures and so have no tagged fields.
func primitiveArray(element schemaField) schemaField {
	f := arrayField(element)
	f.bytes = 1
	return f
}

func (f schemaField) sinceVersion(version int16) schemaField  { f.first = version; return f }
func (f schemaField) untilVersion(version int16) schemaField  { f.last = version; return f }
func (f schemaField) allowMany() schemaField                  { f.unboundedCount = true; return f }
func (f schemaField) nullableSince(version int16) schemaField { f.nullableFrom = version; return f }

// isPlain reports whether the field is a primitiveArray.
func (f *schemaField) isPlain() bool { return f.kind == kindArray && f.bytes == 1 }

func (f *schemaField) includes(version int16) bool { return version >= f.first && version <= f.last }

// minBytes returns the minimum encoded size of the field.
func (f *schemaField) minBytes(version int16, flexible bool) int {
	switch {
	case !f.includes(version):
		return 0
	case f.kind == kindFixed:
		return f.bytes
	case flexible || f.kind == kindStruct:
		return 1
	case f.kind == kindString:
		return 2
	}
	return 4
}

// minElementBytes returns the minimum encoded size of an array's element, at least 1.
func (f *schemaField) minElementBytes(version int16, flexible bool) int {
	n := 0
	for i := range f.element {
		n += f.element[i].minBytes(version, flexible)
	}
	if flexible && !f.isPlain() {
		n++
	}
	return max(n, 1)
}

// memory estimates the size of the field in kmsg's structures, which have the fields of all versions.
func (f *schemaField) memory() int {
	switch f.kind {
	case kindFixed:
		return max(f.bytes, 8)
	case kindString:
		return 16
	case kindStruct:
		return 8 // counted when it is there
	default: // slices
		return 24
	}
}

// memoryElement estimates the size of an array's element, or of a nullable structure, in kmsg's structures.
func (f *schemaField) memoryElement() int {
	n := 0
	for i := range f.element {
		n += f.element[i].memory()
	}
	if !f.isPlain() {
		n += 16 // the map of unknown tagged fields, and padding
	}
	return n
}
