package formats

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/twmb/avro"

	"github.com/stela-db/stela/internal/schemas"
)

// compileAvro returns a converter that writes while it reads. The library builds a whole value in memory,
// and in nested arrays or records of nulls, a few bytes can stand for gigabytes.
func compileAvro(sources []schemas.Source) (converter, error) {
	l := newAvroLinker()
	root, err := l.parse(sources)
	if err != nil {
		return nil, err
	}
	if root.Type == "bytes" {
		return func(w *writer, data []byte) { (&avroReader{writer: w}).bytes(root, loneBytes(root, data)) }, nil
	}
	// References may bring several versions of a type. A serializer that keeps one definition for each
	// name then writes the first or the last version everywhere.
	readings := []avroNames{nil}
	if !maps.Equal(l.first, l.last) {
		readings = append(readings, l.first, l.last)
	}
	return func(w *writer, data []byte) {
		for _, substitutes := range readings {
			*w = writer{limit: w.limit, work: w.work + len(w.text)}
			r := avroReader{writer: w, data: data, substitutes: substitutes, unions: l.unions}
			if r.value(root); r.ok() && len(r.data) > 0 {
				r.mismatch("%d bytes are left over", len(r.data))
			}
			if !errors.Is(w.err, errMismatch) {
				return
			}
		}
	}, nil
}

// loneBytes returns the value of a schema that is only bytes. Confluent's Java serializer, and so Kafka Connect,
// writes no length before it. Other serializers write a decimal with its length, as the specification says.
func loneBytes(root *avro.SchemaNode, data []byte) []byte {
	length, size := binary.Varint(data)
	if root.LogicalType != "" && root.Props["connect.name"] == nil && size > 0 && length == int64(len(data)-size) {
		return data[size:]
	}
	return data
}

// An avroReader converts Avro's binary encoding. After an error, its methods return zeros.
type avroReader struct {
	*writer
	data        []byte                    // not yet read
	substitutes avroNames                 // replace the types of the same names
	unions      map[*avro.SchemaNode]bool // as in avroLinker
}

func (r *avroReader) long() int64 {
	n, size := binary.Varint(r.data)
	if size <= 0 {
		r.mismatch("a number is incomplete or too long")
		return 0
	}
	r.data = r.data[size:]
	return n
}

func (r *avroReader) take(n int64) []byte {
	if n < 0 || n > int64(len(r.data)) {
		r.mismatch("a value needs %d bytes, and %d are left", n, len(r.data))
		return make([]byte, 16) // enough for any type of a fixed size that is interpreted
	}
	taken := r.data[:n]
	r.data = r.data[n:]
	return taken
}

func (r *avroReader) within(n, least, most int64) int64 {
	if n < least || n > most {
		r.mismatch("%d is outside the range of its type", n)
	}
	return n
}

func (r *avroReader) characters() string {
	b := r.take(r.long())
	if !utf8.Valid(b) {
		r.mismatch("a string is not UTF-8")
	}
	return string(b)
}

func (r *avroReader) choice(choices int) (int64, bool) {
	i := r.long()
	if i < 0 || i >= int64(choices) {
		r.mismatch("a union or enum has no alternative %d", i)
	}
	return i, r.ok()
}

func (r *avroReader) value(node *avro.SchemaNode) { r.branch(node, false) }

// branch converts a value. If isNamed, a record starts with the name of its type.
func (r *avroReader) branch(node *avro.SchemaNode, isNamed bool) {
	if node.Name != "" {
		node = cmp.Or(r.substitutes[node.Name], node)
	}
	switch node.Type {
	case "null":
		r.raw("null")
	case "boolean":
		r.raw(strconv.FormatBool(r.within(int64(r.take(1)[0]), 0, 1) == 1))
	case "int":
		r.integer(node.LogicalType, r.within(r.long(), math.MinInt32, math.MaxInt32))
	case "long":
		r.integer(node.LogicalType, r.long())
	case "float":
		r.float(float64(math.Float32frombits(binary.LittleEndian.Uint32(r.take(4)))), 32)
	case "double":
		r.float(math.Float64frombits(binary.LittleEndian.Uint64(r.take(8))), 64)
	case "string":
		r.quoted(r.characters())
	case "bytes":
		r.bytes(node, r.take(r.long()))
	case "fixed":
		r.bytes(node, r.take(int64(node.Size)))
	case "enum":
		if i, ok := r.choice(len(node.Symbols)); ok {
			r.quoted(node.Symbols[i])
		}
	case "union":
		if i, ok := r.choice(len(node.Branches)); ok {
			r.branch(&node.Branches[i], r.unions[node])
		}
	case "array":
		r.blocks("[", "]", node.Items, r.item)
	case "map":
		r.blocks("{", "}", node.Values, func() { r.member(r.characters()) })
	case "record", "error":
		if r.begin("{"); isNamed {
			r.member("@type")
			r.quoted(node.Name)
		}
		for i := 0; i < len(node.Fields) && r.ok(); i++ {
			r.member(node.Fields[i].Name)
			r.value(&node.Fields[i].Type)
		}
		r.end("}")
	default:
		r.fail(fmt.Errorf("it does not define the type %q", node.Type))
	}
}

// blocks converts an array or a map, and calls start before each element.
func (r *avroReader) blocks(opening, closing string, element *avro.SchemaNode, start func()) {
	r.begin(opening)
	for count := r.long(); count != 0 && r.ok(); count = r.long() {
		if count < 0 {
			count = -count
			r.long() // the size of the block
		}
		for ; count != 0 && r.ok(); count-- {
			start()
			r.value(element)
		}
	}
	r.end(closing)
}

func (r *avroReader) bytes(node *avro.SchemaNode, b []byte) {
	switch node.LogicalType {
	case "decimal":
		r.decimal(b, node.Scale)
	case "big-decimal":
		inner := avroReader{writer: r.writer, data: b}
		r.decimal(inner.take(inner.long()), int(int32(inner.long())))
	case "uuid":
		r.quoted(fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:]))
	case "duration":
		part := binary.LittleEndian.Uint32
		r.raw(fmt.Sprintf(`{"months":%d,"days":%d,"milliseconds":%d}`, part(b), part(b[4:]), part(b[8:])))
	default:
		r.binary(b)
	}
}

const (
	clockLayout   = "15:04:05.999999999"
	localLayout   = time.DateOnly + "T" + clockLayout
	secondsPerDay = 24 * 60 * 60
)

// avroTimes are the logical types that count fractions of a second.
var avroTimes = map[string]struct {
	perSecond int64
	layout    string
}{
	"time-millis": {1e3, clockLayout}, "time-micros": {1e6, clockLayout},
	"timestamp-millis": {1e3, time.RFC3339Nano}, "timestamp-micros": {1e6, time.RFC3339Nano}, "timestamp-nanos": {1e9, time.RFC3339Nano},
	"local-timestamp-millis": {1e3, localLayout}, "local-timestamp-micros": {1e6, localLayout}, "local-timestamp-nanos": {1e9, localLayout},
}

// integer writes a number, or the time for which it stands. A time outside its range stays a number.
func (r *avroReader) integer(logical string, n int64) {
	var at time.Time
	kind, isTime := avroTimes[logical]
	if isTime {
		at = time.Unix(n/kind.perSecond, n%kind.perSecond*(1e9/kind.perSecond)).UTC()
		isTime = kind.layout != clockLayout || n >= 0 && at.Unix() < secondsPerDay
	} else if logical == "date" {
		at, kind.layout, isTime = time.Unix(n*secondsPerDay, 0).UTC(), time.DateOnly, n == int64(int32(n))
	}
	if isTime && at.Year() >= 0 && at.Year() <= 9999 {
		r.quoted(at.Format(kind.layout))
	} else {
		r.text = strconv.AppendInt(r.text, n, 10)
	}
}
