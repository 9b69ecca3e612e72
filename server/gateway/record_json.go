package gateway

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/browse"
)

// timeLayout is RFC 3339 with milliseconds, the precision of the log.
const timeLayout = "2006-01-02T15:04:05.000Z07:00"

// appendRecord appends a record as the schema Record of openapi.yaml has it.
func appendRecord(b []byte, r *browse.Record) []byte {
	b = strconv.AppendInt(append(b, `{"partition":`...), int64(r.Partition), 10)
	b = strconv.AppendInt(append(b, `,"offset":`...), int64(r.Offset), 10)
	// Producers may send any number, or -1 for none, but RFC 3339 ends with the year 9999.
	if at := time.UnixMilli(r.Timestamp).UTC(); r.Timestamp >= 0 && at.Year() <= 9999 {
		b = appendMember(b, "time", at.Format(timeLayout))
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
	if r.Outcome != "" {
		b = appendMember(b, "transaction", string(r.Outcome))
	}
	if r.Clipped {
		b = strconv.AppendInt(append(b, `,"clippedFrom":`...), int64(r.Bytes), 10)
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

// A newRecord is a record to write.
type newRecord struct {
	partition  *int32    // nil: by the key
	copied     bool      // It was read from a topic, whose partitions may differ.
	time       time.Time // zero: now
	key, value []byte
	headers    []record.Header
}

// A recordLine is the JSON of a record to write. It accepts what appendRecord writes, so that a
// download can be uploaded.
type recordLine struct {
	Partition   *int32
	Time        string
	Key         jsonText
	KeyBase64   []byte
	Value       jsonText
	ValueBase64 []byte
	Headers     []struct {
		Name, Value             jsonText
		NameBase64, ValueBase64 []byte
	}
	Offset      *int64
	Transaction browse.Outcome
	ClippedFrom int64
}

func parseRecordLine(text []byte) (r newRecord, err error) {
	var line recordLine
	if err := decodeStrictly(text, &line); err != nil {
		return r, err
	}
	switch {
	case !line.Value.given && line.ValueBase64 == nil: // A tombstone deletes its key, so it must be explicit.
		return r, errors.New("the record has no value; use null for a tombstone")
	case line.ClippedFrom != 0:
		return r, errors.New("the record is clipped; read it again without clip")
	case line.Transaction == browse.Aborted || line.Transaction == browse.Open:
		return r, fmt.Errorf("the record's transaction is %s; leave the record out, or remove the member transaction", line.Transaction)
	case line.Time != "":
		if r.time, err = parseTime(line.Time); err != nil {
			return r, err
		}
	}
	either := func(name string, text jsonText, binary []byte) []byte {
		if binary == nil {
			return text.bytes
		}
		if text.bytes != nil {
			err = fmt.Errorf("%s and %sBase64 exclude each other", name, name)
		}
		return binary
	}
	r.copied = line.Offset != nil
	r.partition, r.key, r.value = line.Partition, either("key", line.Key, line.KeyBase64), either("value", line.Value, line.ValueBase64)
	for _, h := range line.Headers {
		header := record.Header{Key: either("name", h.Name, h.NameBase64), Value: either("value", h.Value, h.ValueBase64)}
		if r.headers = append(r.headers, header); header.Key == nil {
			return r, errors.New("a header has no name")
		}
	}
	return r, err
}
