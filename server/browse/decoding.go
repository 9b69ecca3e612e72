package browse

import (
	"cmp"

	"github.com/tidwall/gjson"

	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/server/subscription"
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
	// Undecoded is why a search could not look into a record, for the first such record.
	Undecoded string

	searchWork         int // since the last call of takeWork
	pageWork, pageText int
}

// search returns the JSON of a key or value, or nil.
func (d *Decoding) search(data []byte) []byte {
	if d == nil {
		return nil
	}
	before := d.Session.Work()
	decoded := d.Session.Decode(data)
	if decoded == nil {
		return nil
	}
	d.searchWork += d.Session.Work() - before
	d.Undecoded = cmp.Or(d.Undecoded, decoded.Error)
	return []byte(decoded.Text)
}

// takeWork returns what a filter's decoding adds to the examined bytes.
func (d *Decoding) takeWork() (work int) {
	if d != nil {
		work, d.searchWork = decodingWeight*d.searchWork, 0
	}
	return work
}

// isKey reports whether a key decodes to the wanted JSON or string.
func (d *Decoding) isKey(key []byte, wanted string) bool {
	text := d.search(key)
	return len(text) > 0 && (string(text) == wanted || text[0] == '"' && gjson.ParseBytes(text).Str == wanted)
}

func (d *Decoding) hasField(e *subscription.Event, f *Field) bool {
	data := e.Value
	if f.inKey {
		data = e.Key
	}
	if _, named := schemas.ID(data); !named {
		return f.in(data)
	}
	if d != nil && d.Session == nil {
		d.Undecoded = "a record names a schema, and the node runs without --schema-registry"
	}
	return f.in(d.search(data))
}

// show decodes a key or value of a page's record, and marks the record if limit clips the result.
func (d *Decoding) show(r *Record, data []byte, limit int) *schemas.Decoded {
	id, named := schemas.ID(data)
	if !named || d == nil || d.Session == nil {
		return nil
	}
	if d.pageWork > maxPageWork || d.pageText > maxPageText {
		r.Clipped = r.Clipped || limit > 0 // The console reads a clipped record again when it is opened.
		return &schemas.Decoded{SchemaID: id, Error: "the page is too large to decode; read fewer records at once"}
	}
	before := d.Session.Work()
	decoded := d.Session.Decode(data)
	if limit > 0 && len(decoded.Text) > limit {
		decoded.Text, r.Clipped = string(clip([]byte(decoded.Text[:limit+1]), limit)), true
	}
	d.pageWork, d.pageText = d.pageWork+d.Session.Work()-before, d.pageText+len(decoded.Text)
	return decoded
}
