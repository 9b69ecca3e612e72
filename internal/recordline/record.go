// Package recordline writes and reads records as JSON Lines. Downloads, uploads, exports and imports
// share this format, which keeps every byte of a record.
//
// An export also has a first line that describes the topic, and a last line that counts the records,
// so that an import notices a file that was cut.
package recordline

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
)

// Format is the version of the exports that this release writes and reads.
const Format = 1

// A Topic is the first line of an export.
type Topic struct {
	Format     int               `json:"export"`
	Name       string            `json:"topic"`
	Partitions int32             `json:"partitions"`
	Configs    map[string]string `json:"configs"` // only those that the topic sets or inherits, without the brokers' defaults
	// Bounds has an element for each partition if the records come from a backup. It is not part of the line.
	Bounds []Bounds `json:"-"`
}

// Bounds are the log start and the end of a partition.
type Bounds struct {
	Start, End int64
}

// Append appends the line without a line feed.
func (t Topic) Append(b []byte) []byte {
	t.Format = Format
	text, _ := json.Marshal(t) // It has only strings and numbers.
	return append(b, text...)
}

// AppendEnd appends the last line of an export without a line feed.
func AppendEnd(b []byte, records int64) []byte { return fmt.Appendf(b, `{"exported":%d}`, records) }

// A Record is one line.
type Record struct {
	Topic       string // Only the output of commands that read several topics has it.
	Partition   int32  // -1 if the line has none
	Offset      int64  // -1 if the line has none
	Timestamp   int64  // in milliseconds since 1970; 0 if Untimed
	Untimed     bool   // The line has no time, so the record gets that of its write.
	Key, Value  []byte // nil for null
	Headers     []record.Header
	Transaction string // "committed", "aborted", "open", or "" outside of transactions
	// LogAppendTime says that the topic has set the Timestamp. It is not part of a line.
	LogAppendTime bool

	// Effect is set only if MayTruncate, and Version is then the event's own version.
	Effect  Effect
	Version int64
}

// IsCopy reports whether the record was read from a topic.
func (r *Record) IsCopy() bool { return r.Offset >= 0 }

// IsAborted reports whether the record's transaction was aborted. A copy must leave the record out.
func (r *Record) IsAborted() bool { return r.Transaction == "aborted" }

// IsErased reports whether the record is what remains of an erased event.
func (r *Record) IsErased() bool { return r.Value == nil && string(r.header("ce_erased")) == "true" }

// Content returns the key, the value and the headers.
func (r *Record) Content() *record.Record {
	return &record.Record{Key: r.Key, Value: r.Value, Headers: r.Headers}
}

func (r *Record) header(name string) []byte {
	value, _ := r.Content().Header(name)
	return value
}

// A Digest stands for the timestamp and the content of a record.
type Digest [16]byte

// Digest tells null from empty, and depends on the order of the headers.
func (r *Record) Digest() Digest {
	b := binary.AppendVarint(make([]byte, 0, 512), r.Timestamp)
	b = appendField(appendField(b, r.Key), r.Value)
	for _, h := range r.Headers {
		b = appendField(append(binary.AppendUvarint(b, uint64(len(h.Key))), h.Key...), h.Value)
	}
	sum := sha256.Sum256(b)
	return Digest(sum[:])
}

func appendField(b, field []byte) []byte {
	if field == nil {
		return append(b, 0)
	}
	return append(binary.AppendUvarint(b, uint64(len(field))+1), field...)
}

// Append appends a record that was read from a topic, without a line feed.
func (r *Record) Append(b []byte) []byte {
	b = strconv.AppendInt(append(b, `{"partition":`...), int64(r.Partition), 10)
	b = strconv.AppendInt(append(b, `,"offset":`...), r.Offset, 10)
	// Producers may send any number, or -1 for none, but RFC 3339 ends with the year 9999.
	if at := time.UnixMilli(r.Timestamp).UTC(); r.Timestamp >= 0 && at.Year() <= 9999 {
		b = append(at.AppendFormat(append(b, `,"time":"`...), "2006-01-02T15:04:05.000Z"), '"')
	} else {
		b = strconv.AppendInt(append(b, `,"timestamp":`...), r.Timestamp, 10)
	}
	b = appendBytes(append(b, ','), "key", r.Key)
	b = appendBytes(append(b, ','), "value", r.Value)
	b = append(b, `,"headers":[`...)
	for i, h := range r.Headers {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendBytes(append(b, '{'), "name", append([]byte{}, h.Key...))
		b = append(appendBytes(append(b, ','), "value", h.Value), '}')
	}
	b = append(b, ']')
	if r.Transaction != "" {
		b = httpserver.AppendString(append(b, `,"transaction":`...), r.Transaction)
	}
	if r.Effect != "" {
		b = fmt.Appendf(b, `,"version":%d,"effect":%q`, r.Version, r.Effect)
	}
	return append(b, '}')
}

// appendBytes appends a member whose value is null or a string. For bytes that are not text, the
// name gets the suffix Base64.
func appendBytes(b []byte, name string, value []byte) []byte {
	b = append(append(b, '"'), name...)
	switch {
	case value == nil:
		return append(b, `":null`...)
	case isText(value):
		return httpserver.AppendString(append(b, `":`...), value)
	}
	return append(base64.StdEncoding.AppendEncode(append(b, `Base64":"`...), value), '"')
}

// isText reports whether bytes are UTF-8 with few control characters, each of which takes six bytes in JSON.
func isText(b []byte) bool {
	controls := 0
	for _, c := range b {
		if c < ' ' && c != '\n' && c != '\r' && c != '\t' || c == 0x7f {
			controls++
		}
	}
	return controls <= 8+len(b)/8 && utf8.Valid(b)
}
