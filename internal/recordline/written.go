package recordline

import (
	"encoding/base64"
	"math"
	"time"
	"unicode/utf8"

	"github.com/stela-db/stela/log/record"
)

// A writtenParser reads the usual lines of Record.Append in one pass, which is several times as fast as splitting,
// checking and parsing them. It reports no errors: it leaves every other text to the general way.
type writtenParser struct {
	rest    []byte // is nil once the text has deviated
	scratch []byte // for the content of a string
}

// parseWritten returns the record at the start of a text and its length, or nil and 0.
func (d *Reader) parseWritten(text []byte) (*Record, int) {
	p, headerBytes := &d.written, d.headerBytes
	p.rest = text
	partition, offset := p.number(`{"partition":`, math.MaxInt32), p.number(`,"offset":`, math.MaxInt64)
	var at time.Time
	if p.expect(`,"time":"`); at.UnmarshalText(p.content()) != nil {
		return nil, 0
	}
	r := &Record{Partition: int32(partition), Offset: offset, Timestamp: at.UnixMilli(), Key: p.bytes(`,"key`), Value: p.bytes(`,"value`)}
	for p.expect(`,"headers":[`); p.rest != nil && !p.accept(`]}`); p.expect(`}`) {
		if r.Headers != nil {
			p.expect(`,`)
		}
		h := record.Header{Key: p.bytes(`{"name`), Value: p.bytes(`,"value`)}
		if headerBytes += headerOverhead + len(h.Key); h.Key == nil || !d.allowsHeaders(headerBytes) {
			return nil, 0
		}
		r.Headers = append(r.Headers, h)
	}
	if p.rest == nil {
		return nil, 0
	}
	d.headerBytes = headerBytes
	return r, len(text) - len(p.rest)
}

func (p *writtenParser) accept(literal string) bool {
	found := len(p.rest) >= len(literal) && string(p.rest[:len(literal)]) == literal
	if found {
		p.rest = p.rest[len(literal):]
	}
	return found
}

func (p *writtenParser) expect(literal string) {
	if !p.accept(literal) {
		p.rest = nil
	}
}

func (p *writtenParser) number(prefix string, limit int64) (n int64) {
	const maxDigits = 18 // They cannot overflow.
	p.expect(prefix)
	digits := 0
	for ; digits < min(len(p.rest), maxDigits) && p.rest[digits] >= '0' && p.rest[digits] <= '9'; digits++ {
		n = 10*n + int64(p.rest[digits]-'0')
	}
	if digits == 0 || digits > 1 && p.rest[0] == '0' || n > limit {
		p.rest = nil
		return 0
	}
	p.rest = p.rest[digits:]
	return n
}

// bytes is the inverse of appendBytes. The prefix ends with the member's name.
func (p *writtenParser) bytes(prefix string) []byte {
	switch p.expect(prefix); {
	case p.accept(`":"`):
		return append([]byte{}, p.content()...)
	case p.accept(`":null`):
		return nil
	case p.accept(`Base64":"`):
		if b, err := base64.StdEncoding.AppendDecode([]byte{}, p.content()); err == nil {
			return b
		}
	}
	p.rest = nil
	return nil
}

// unescaped has the byte that a backslash and a letter stand for.
var unescaped = [256]byte{'"': '"', '\\': '\\', 'n': '\n', 'r': '\r', 't': '\t'}

// content reads a string after its opening quote. The result is valid until the next call.
func (p *writtenParser) content() []byte {
	text, b := p.rest, p.scratch[:0]
	p.rest = nil
	for i := 0; i < len(text) && text[i] >= ' '; i++ {
		c := text[i]
		if c == '"' {
			if utf8.Valid(b) {
				p.rest = text[i+1:]
			}
			break
		}
		if c == '\\' {
			if i++; i == len(text) || unescaped[text[i]] == 0 {
				break
			}
			c = unescaped[text[i]]
		}
		b = append(b, c)
	}
	p.scratch = b
	return b
}
