package schemas

import (
	"context"
	"fmt"
	"slices"
)

// A serializer may name the schema in a header, and leave the data without a prefix. The header has a zero
// byte and an id, or the byte 1 and a guid. Protobuf's message indexes follow in the header too.

const guidBytes = 16

// NamesSchema reports whether the data or a header may name a schema.
func (p *Part) NamesSchema() bool {
	_, _, ok := p.name()
	return ok
}

// name returns the query for the part's schema, and what follows the schema's name in the data or in the header.
func (p *Part) name() (q query, rest []byte, ok bool) {
	named := p.Data
	if p.hasHeader {
		named = p.header
	}
	switch id, hasID := ID(named); {
	case p.Data == nil:
	case hasID:
		return query{id: id, place: place{p.Topic, p.IsKey}}, named[headerBytes:], true
	case p.hasHeader && len(named) > guidBytes && named[0] == 1:
		q.guid = [guidBytes]byte(named[1:])
		return q, named[1+guidBytes:], q != query{}
	}
	return query{}, nil, false
}

// payload returns the bytes for a Decoder.
func (p *Part) payload(rest []byte) []byte {
	switch {
	case !p.hasHeader:
		return rest
	case len(rest) == 0:
		return p.Data
	}
	return slices.Concat(rest, p.Data)
}

// label returns the id or the guid of a query.
func (q query) label() string {
	if g := q.guid; q.id == 0 {
		return fmt.Sprintf("%x-%x-%x-%x-%x", g[:4], g[4:6], g[6:8], g[8:10], g[10:])
	}
	return fmt.Sprint(q.id)
}

// askByGUID fetches the schema that a guid names. It is the same in all contexts, so the first one serves.
func (d *download) askByGUID(ctx context.Context, q query) (*candidate, error) {
	var ids []struct {
		Context string
		ID      int32
	}
	if err := d.get(ctx, "/schemas/guids/"+q.label()+"/ids", &ids); err != nil {
		return nil, err
	}
	if len(ids) == 0 {
		return nil, errUnknown
	}
	scope := ""
	if name := ids[0].Context; len(name) > 1 {
		scope = ":" + name + ":"
	}
	return d.ask(ctx, ids[0].ID, scope)
}
