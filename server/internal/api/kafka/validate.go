package kafka

// validateBody checks the body of a request against its schema before kmsg decodes it: array lengths must fit
// the remaining bytes, null is allowed only where the schema says so, tagged fields are few and small, and
// decoding must not allocate more than the limits allow. It returns an estimate of the memory that decoding
// takes. A few bytes may follow the last field.
func validateBody(schema []schemaField, body []byte, version int16, flexible bool) (memory int, err error) {
	s := bodyValidator{
		buf: body, flexible: flexible,
		version: version,
		limit:   min(memoryFloor+memoryFactor*len(body), maxDecodeMemory),
	}
	s.validateStruct(schema, 0)
	s.checkTrailing()
	return s.memory, s.err
}

// The memory that kmsg uses for unknown tagged fields: a map, and its entries.
const (
	mapMemory = 384
	tagMemory = 48
)

type bodyValidator struct {
	requestReader
	version  int16
	memory   int // estimated so far
	limit    int
	elements int // of all arrays so far
}

// validateStruct checks the fields of a structure and its tagged fields.
func (v *bodyValidator) validateStruct(schema []schemaField, depth int) {
	for i := range schema {
		if v.err != nil {
			return
		}
		if f := &schema[i]; f.includes(v.version) {
			v.field(f, depth)
		}
	}
	if v.err == nil {
		first := mapMemory
		v.tags(func(_ uint32, value []byte) {
			v.countMemory(first + tagMemory + len(value))
			first = 0
		})
	}
}

func (v *bodyValidator) field(f *schemaField, depth int) {
	switch f.kind {
	case kindFixed:
		v.next(f.bytes)
	case kindString:
		v.countMemory(16 + len(v.nullable(f, v.stringLength())))
	case kindBytes:
		v.nullable(f, v.blobLength())
	case kindArray:
		v.array(f, depth+1)
	case kindStruct:
		if v.int8() != -1 && v.err == nil {
			v.countMemory(f.memoryElement())
			v.validateStruct(f.element, depth)
		}
	}
}

// nullable reads n bytes, or none when n is -1 and the field may be null.
func (v *bodyValidator) nullable(f *schemaField, n int) []byte {
	if n == -1 && v.version >= f.nullableFrom {
		return nil
	}
	return v.next(n)
}

// blobLength reads the length of bytes: -1 for null.
func (v *bodyValidator) blobLength() int {
	if v.flexible {
		return int(int64(v.uvarint()) - 1)
	}
	return int(v.int32())
}

func (v *bodyValidator) array(f *schemaField, depth int) {
	if depth > maxDepth {
		v.fail("arrays %d deep", depth)
		return
	}
	n := v.count(f.minElementBytes(v.version, v.flexible))
	if v.elements += max(n, 0); v.elements > maxPartitions || depth == 1 && n > maxNames && !f.unboundedCount {
		v.fail("%d elements", v.elements)
		return
	}
	if n == -1 && v.version < f.nullableFrom {
		v.fail("null where an array must be")
	}
	v.countMemory(max(n, 0) * f.memoryElement())
	for range n {
		if v.err != nil {
			return
		}
		if f.isPlain() {
			v.field(&f.element[0], depth)
		} else {
			v.validateStruct(f.element, depth)
		}
	}
}

func (v *bodyValidator) countMemory(bytes int) {
	if v.memory += bytes; v.memory > v.limit {
		v.fail("decoding takes more than %d bytes", v.limit)
	}
}
