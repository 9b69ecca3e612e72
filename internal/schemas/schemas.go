// Package schemas decodes keys and values in Confluent's wire format to JSON: a zero byte, the id of a
// schema in a registry, and the data. A header may name the schema instead.
//
// A Registry fetches schemas in the background and caches them. A Session decodes for one reader. It
// applies the permission rule, and waits for the registry only in Await, so that a caller can decode
// while it holds a lock.
//
// The decoders are in the package formats and arrive through Config.Compile, so a program that embeds a
// node does not link their libraries.
package schemas

import "encoding/binary"

// A Source is the text of a schema.
type Source struct {
	Name string // by which other schemas refer to this one
	Text string
	// Sources with one name differ in their Version. References has the indexes of those that this one names.
	Version    int
	References []int
}

// A Compiler returns the decoder of a schema whose format is AVRO, PROTOBUF or JSON. Each source follows
// those to which it refers, so the schema itself is the last one.
type Compiler func(format string, sources []Source) (Decoder, error)

// A Decoder converts the bytes after a schema's id to JSON. It is safe for concurrent use. Even after an
// error, work is the number of bytes that it has read and written.
type Decoder func(data []byte) (text []byte, work int, err error)

// Decoded is the result for one key or value. It has either Text or Error.
type Decoded struct {
	SchemaID int32 // 0 if a header has a guid that is not found
	Format   string
	Text     string // JSON
	Error    string
}

// A Part is the key or the value of a record.
type Part struct {
	Topic string // for which it was serialized
	IsKey bool
	Data  []byte
	Value []byte // the record's value, whose schema tells from which topic a key was copied

	hasHeader bool // A header names the schema, so the first bytes of the data are no id.
	header    []byte
}

const maxTopicBytes = 249

// ApplyHeader takes one of the record's headers into account.
func (p *Part) ApplyHeader(name, value []byte) {
	switch string(name) {
	case "__dlq.errors.topic", "__connect.errors.topic": // A dead letter has the bytes of another topic.
		if len(value) > 0 && len(value) <= maxTopicBytes {
			p.Topic = string(value)
		}
	case "__key_schema_id", "__value_schema_id":
		if p.IsKey == (string(name) == "__key_schema_id") {
			p.hasHeader, p.header = true, value
		}
	}
}

const (
	headerBytes = 5
	// A plain 64-bit number or UUID has one of these sizes, and may start like an id.
	numberBytes, uuidBytes = 8, 16
)

// ID returns the id of the schema that a key or value names, if it names one. Ids start at 1, so a small
// number in eight bytes, which is a common key, names none.
func ID(data []byte) (int32, bool) {
	if len(data) < headerBytes || data[0] != 0 {
		return 0, false
	}
	id := int32(binary.BigEndian.Uint32(data[1:]))
	return id, id > 0
}

// Topic is where registries keep all schemas.
const Topic = "_schemas"

// TopicOf returns the topic whose permissions apply to a subject.
func TopicOf(subject string) string {
	topic, _ := splitSubject(subject)
	return topic
}

// mayUse is the permission rule: a reader may use a schema if it may read a topic to which the schema
// belongs. Otherwise a user could learn any schema through the node's login, by writing the schema's id
// to a topic of their own.
func mayUse(subjects []string, mayRead func(topic string) bool) bool {
	for _, subject := range subjects {
		if mayRead(TopicOf(subject)) {
			return true
		}
	}
	return mayRead(Topic)
}
