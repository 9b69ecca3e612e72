package browse

import (
	"bytes"
	"cmp"
	"encoding/json"

	"github.com/tidwall/gjson"

	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

const (
	// decodingWeight is how many examined bytes a byte of a decoder's work counts as.
	decodingWeight = 2
	// A page decodes no further records after maxPageWork, or once it has maxPageText bytes of JSON.
	maxPageWork = 48 << 20
	maxPageText = 12 << 20
)

// A Decoding decodes the records of one read with their schemas. A nil Decoding decodes nothing.
type Decoding struct {
	Session *schemas.Session // nil without a registry
	Topic   string           // whose records are being read
	// Undecoded is why a search could not look into a record, for the first such record.
	Undecoded string

	searchWork         int  // since the last call of take
	hasFailed          bool // likewise
	pageWork, pageText int
}

// The two parts of a record.
const ofKey, ofValue = true, false

func dataOf(e *subscription.Event, isKey bool) []byte {
	if isKey {
		return e.Key
	}
	return e.Value
}

// partOf returns a key or value, and whether it may name a schema.
func (d *Decoding) partOf(e *subscription.Event, isKey bool) (_ schemas.Part, named bool) {
	if d == nil {
		return schemas.Part{}, false
	}
	part := schemas.Part{Topic: d.Topic, IsKey: isKey, Data: dataOf(e, isKey), Value: e.Value}
	for _, h := range e.Headers {
		part.ApplyHeader(h.Key, h.Value)
	}
	return part, part.NamesSchema()
}

// NamesSchema reports whether a record's key or value may name a schema.
func NamesSchema(e *subscription.Event) bool {
	var d Decoding
	_, inKey := d.partOf(e, ofKey)
	_, inValue := d.partOf(e, ofValue)
	return inKey || inValue
}

// search returns the JSON of a key or value, or nil.
func (d *Decoding) search(e *subscription.Event, isKey bool) []byte {
	part, named := d.partOf(e, isKey)
	if !named {
		return nil
	}
	before := d.Session.Work()
	decoded := d.Session.Decode(part)
	if decoded == nil {
		return nil
	}
	if d.searchWork += d.Session.Work() - before; decoded.Error != "" {
		d.fail(decoded.Error)
	}
	return []byte(decoded.Text)
}

func (d *Decoding) fail(reason string) {
	if d != nil {
		d.Undecoded, d.hasFailed = cmp.Or(d.Undecoded, reason), true
	}
}

// take returns what a filter's decoding of a record adds to the examined bytes, and whether it has failed.
func (d *Decoding) take() (work int, hasFailed bool) {
	if d != nil {
		work, hasFailed = decodingWeight*d.searchWork, d.hasFailed
		d.searchWork, d.hasFailed = 0, false
	}
	return work, hasFailed
}

// isKey reports whether a record's key decodes to the wanted JSON or string.
func (d *Decoding) isKey(e *subscription.Event, wanted string) bool {
	text := d.search(e, ofKey)
	return len(text) > 0 && (string(text) == wanted || text[0] == '"' && gjson.ParseBytes(text).Str == wanted)
}

func (d *Decoding) hasField(e *subscription.Event, f *Field) bool {
	if text := d.search(e, f.inKey); len(text) > 0 {
		return f.in(text)
	}
	data := bytes.TrimPrefix(dataOf(e, f.inKey), []byte("\ufeff"))
	switch _, named := d.partOf(e, f.inKey); {
	case len(data) == 0:
	case json.Valid(data):
		return f.in(data)
	case named && d.Session == nil:
		d.fail("a record names a schema, and the node runs without --schema-registry")
	case f.inKey:
		d.fail("a key is not JSON; search for the key or a text instead")
	default:
		d.fail("a value is not JSON; search for a text instead")
	}
	return false
}

// show decodes a key or value of a page's record, and marks the copy r if limit clips the result.
func (d *Decoding) show(r *Record, e *subscription.Event, isKey bool, limit int) *schemas.Decoded {
	part, named := d.partOf(e, isKey)
	if !named || d.Session == nil {
		return nil
	}
	if d.pageWork > maxPageWork || d.pageText > maxPageText {
		r.Clipped = r.Clipped || limit > 0 // The console reads a clipped record again when it is opened.
		id, _ := schemas.ID(part.Data)
		return &schemas.Decoded{SchemaID: id, Error: "the page is too large to decode; read fewer records at once"}
	}
	before := d.Session.Work()
	decoded := d.Session.Decode(part)
	if decoded == nil {
		return nil
	}
	if limit > 0 && len(decoded.Text) > limit {
		decoded.Text, r.Clipped = string(clip([]byte(decoded.Text[:limit+1]), limit)), true
	}
	d.pageWork, d.pageText = d.pageWork+d.Session.Work()-before, d.pageText+len(decoded.Text)
	return decoded
}
