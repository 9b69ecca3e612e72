package schemas

import "errors"

// ErrTooLarge marks a schema that is beyond a limit on its size or depth.
var ErrTooLarge = errors.New("the schema is too large")

// A Parser validates a schema for the built-in registry. Its arguments are those of a Compiler. It reads
// neither files nor the network, and its errors are meant for the schema's author.
type Parser func(format string, sources []Source) (Schema, error)

// A Schema is a valid schema with its references resolved. It is safe for concurrent use.
type Schema interface {
	// Text returns the text to store. That is the text that was parsed, unless it was a serialized Protobuf descriptor.
	Text() string
	// Serialized returns a Protobuf schema's descriptor in base64, and the text of any other schema.
	Serialized() string
	// Fingerprint is equal for schemas that differ only in their spelling. It does not cover the texts of references.
	Fingerprint() [32]byte
	// CheckReads returns the reasons why this schema may fail to read data that was written with another one. Each
	// names the field. A change that cannot be judged is a reason too, and so is another format.
	CheckReads(writer Schema) []string
}
