package schemas

import "errors"

// ErrTooLarge marks a schema that is beyond a limit on its size or depth.
var ErrTooLarge = errors.New("the schema is too large")

// SpacerNote is the comment of each spacer that Schema.Portable adds to a text.
const SpacerNote = "/* keeps the indexes below, which records use */"

// A Parser validates a schema for the built-in registry. Its arguments are those of a Compiler. It reads
// neither files nor the network, and its errors are meant for the schema's author.
type Parser func(format string, sources []Source) (Schema, error)

// A Schema is a usable schema with its references resolved. It is safe for concurrent use.
type Schema interface {
	// Text returns the text to store. That is the text that was parsed, without Avro's comments, or that of a Protobuf descriptor.
	Text() string
	// Portable returns a text that every client parses, and in which it finds a Protobuf schema's messages at the compiler's indexes. It may be Text.
	Portable() string
	// Serialized returns a Protobuf schema's descriptor in base64, and the text of any other schema.
	Serialized() string
	// Fingerprint returns the schema's identity.
	Fingerprint() Fingerprint
	// Normalized returns the fingerprint for a Java client that normalizes, and so does not count the entries of maps
	// even if the text declares them.
	Normalized() Fingerprint
	// HasNestedRecords reports whether a Protobuf file has a message, inside one with a map, that none of its
	// fields uses, and that is therefore meant to be the type of records.
	HasNestedRecords() bool
	// Words returns some names that every spelling of the schema contains, if it has the same references.
	Words() []string
	// Flaw returns why some clients could not use the schema, or nil. A registry may hold such a schema, but accepts no new one.
	Flaw() error
	// CheckReads returns the reasons why this schema may fail to read data that was written with another one. Each
	// names the field. A change that cannot be judged is a reason too, and so is another format.
	CheckReads(writer Schema) []string
}

// A Fingerprint identifies a schema in any spelling.
type Fingerprint struct {
	// Sum covers all but the indexes below. For Avro, that includes the types that the schema takes from its references.
	Sum [32]byte
	// These are digests of the indexes by which records name nested Protobuf messages. Generated code counts the messages
	// that the compiler adds for maps, and Confluent's Java client counts only those that a text declares.
	Compiled, Declared uint64
}

// IsAmbiguous reports whether clients disagree on the index of a message.
func (f Fingerprint) IsAmbiguous() bool { return f.Compiled != f.Declared }

// Matches reports whether two texts may stand for the same schema. An ambiguous one may mean either of its indexes.
func (f Fingerprint) Matches(other Fingerprint) bool {
	return f.Sum == other.Sum && (f.Compiled == other.Compiled || f.Compiled == other.Declared || f.Declared == other.Compiled || f.Declared == other.Declared)
}
