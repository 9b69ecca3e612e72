package recordline

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"github.com/stela-db/stela/internal/parse"
	"github.com/stela-db/stela/log/record"
)

const example = `; a line is like {"key":"k","value":"v","headers":[{"name":"n","value":"v"}]}`

// headerOverhead is the size of a record.Header.
const headerOverhead = 48

// recordMembers ends with those that describe a delivery or a decoding, and mean nothing for a copy.
var recordMembers = [...]string{
	"partition", "offset", "time", "key", "value", "headers", "keyBase64", "valueBase64", "timestamp", "topic",
	"transaction", "version", "effect", "clippedFrom", "receipt", "deliveries", "alone", "spare", "keyDecoded", "valueDecoded",
	"tstype", "broker", "revision",
}

// kcatNames translates the members that 'kcat -J' names differently.
var kcatNames = map[string]string{"payload": "value", "ts": "timestamp"}

// mayBeFromKcat reports whether a line has a member that kcat prints and a person would not write. In other
// lines, kcat's names may mean anything.
func mayBeFromKcat(object gjson.Result) bool {
	return object.Get("offset").Exists() || object.Get("tstype").Exists() || object.Get("broker").Exists()
}

func (d *Reader) parseRecord(object gjson.Result) (*Record, error) {
	values := d.values[:]
	if err := readMembers(values, object, recordMembers[:]); err != nil {
		return nil, err
	}
	get := func(name string) gjson.Result { return values[slices.Index(recordMembers[:], name)] }
	r := &Record{Topic: get("topic").String(), Transaction: get("transaction").String(), Effect: Effect(get("effect").String())}
	switch {
	case !get("value").Exists() && get("valueBase64").Type == gjson.Null: // A tombstone deletes its key, so it must be explicit.
		return nil, errors.New("the record has no value; use null for a tombstone")
	case get("clippedFrom").Int() != 0:
		return nil, errors.New("the record is clipped; read it again without clip")
	case r.Transaction != "" && r.Transaction != "committed" && !r.IsAborted():
		return nil, fmt.Errorf("the record's transaction is %.20q; read it again when that has ended, or leave it out", r.Transaction)
	}
	partition, partitionErr := integer("partition", get("partition"), 32)
	offset, offsetErr := integer("offset", get("offset"), 64)
	r.Partition, r.Offset = int32(partition), offset
	// 'stela consume' prints bytes as {"base64":...}. In a line that a person wrote, that object is the data.
	p := bytesParser{printed: r.IsCopy() || r.Topic != ""}
	r.Key, r.Value = p.either("key", get("key"), get("keyBase64")), p.either("value", get("value"), get("valueBase64"))
	headersErr := d.parseHeaders(r, &p, object, get("headers"))
	return r, cmp.Or(partitionErr, offsetErr, p.err, headersErr, d.parseTime(r, get("time"), get("timestamp")), r.parseEffect(get("version")))
}

func (d *Reader) parseTime(r *Record, text, number gjson.Result) (err error) {
	switch {
	case text.String() == "" && number.Type == gjson.Null:
		r.Untimed = true
	case text.String() == "":
		if r.Timestamp, err = strconv.ParseInt(string(textOf(number)), 10, 64); err != nil {
			return fmt.Errorf("timestamp cannot be %.40s; give milliseconds since 1970, or use the member time", number.Raw)
		}
	case number.Type != gjson.Null:
		return errors.New("time and timestamp exclude each other")
	default:
		// A copy keeps even a time that no person would mean, such as the one that stands for -1.
		at, err := time.Parse(time.RFC3339Nano, text.Str)
		if err != nil {
			if at, err = parse.Time(fmt.Sprintf("%.100s", textOf(text)), d.Now); err != nil {
				return fmt.Errorf("time: %w", err)
			}
		}
		r.Timestamp = at.UnixMilli()
	}
	return nil
}

func (r *Record) parseEffect(version gjson.Result) (err error) {
	if r.Effect == NoEffect || r.Effect == "" && !version.Exists() {
		r.Version = version.Int()
		return nil
	}
	r.Version, err = integer("version", version, 64)
	if err != nil || !r.MayTruncate() || !r.Truncates() || r.Version < 0 {
		return errors.New("only the copied marker of a truncation has a version, with the effect none, truncate or erase")
	}
	return nil
}

// parseHeaders reads a list of names and values, or an object in which a repeated name has a list.
func (d *Reader) parseHeaders(r *Record, p *bytesParser, object, headers gjson.Result) error {
	add := func(name, value []byte) error {
		if d.headerBytes += headerOverhead + len(name); !d.allowsHeaders(d.headerBytes) {
			return errors.New("too many headers; use 'stela topic import', or send the records in several requests")
		}
		if r.Headers = append(r.Headers, record.Header{Key: name, Value: value}); name == nil {
			return errors.New("a header has no name")
		}
		return nil
	}
	if headers.IsObject() {
		return each(headers, func(name, value gjson.Result) error {
			key := textOf(name)
			if !value.IsArray() {
				return add(key, p.bytes(value))
			}
			return each(value, func(_, one gjson.Result) error { return add(key, p.bytes(one)) })
		})
	}
	if headers.Get("0").Type == gjson.String && mayBeFromKcat(object) { // In kcat's list, names and values alternate.
		for pair := range slices.Chunk(headers.Array(), 2) {
			if len(pair) < 2 {
				return errors.New("the last header has no value")
			}
			if err := add(textOf(pair[0]), textOf(pair[1])); err != nil {
				return err
			}
		}
		return nil
	}
	return each(headers, func(_, header gjson.Result) error {
		m, err := members(header, "name", "nameBase64", "value", "valueBase64")
		if err != nil {
			return fmt.Errorf("headers: %w", err)
		}
		return add(p.either("name", m[0], m[1]), p.either("value", m[2], m[3]))
	})
}

func (d *Reader) allowsHeaders(bytes int) bool {
	return d.MaxHeaderBytes == 0 || bytes <= d.MaxHeaderBytes
}

// A bytesParser reads keys, values and headers, and remembers an error.
type bytesParser struct {
	printed bool
	err     error
}

func (p *bytesParser) either(name string, text, binary gjson.Result) []byte {
	if binary.Type == gjson.Null {
		return p.bytes(text)
	}
	if text.Type != gjson.Null {
		p.err = fmt.Errorf("%s and %sBase64 exclude each other", name, name)
	}
	return p.decode(binary)
}

func (p *bytesParser) bytes(value gjson.Result) []byte {
	if p.printed && value.IsObject() {
		if m, err := members(value, "base64"); err == nil && m[0].Type == gjson.String {
			return p.decode(m[0])
		}
	}
	return textOf(value)
}

func (p *bytesParser) decode(value gjson.Result) []byte {
	b, err := base64.StdEncoding.DecodeString(value.Str)
	if err != nil || value.Type != gjson.String {
		p.err = fmt.Errorf("%.40q is not a string in base64", value.String())
	}
	return b
}

// textOf returns nil for null, the content of a string, and any other JSON as it is written.
func textOf(value gjson.Result) []byte {
	switch value.Type {
	case gjson.Null:
		return nil
	case gjson.String:
		return []byte(value.Str)
	default:
		return []byte(value.Raw)
	}
}

// integer returns a number that is not negative, or -1 if the value is absent or null.
func integer(name string, value gjson.Result, bits int) (int64, error) {
	if value.Type == gjson.Null {
		return -1, nil
	}
	n, err := strconv.ParseInt(strings.TrimSuffix(string(textOf(value)), ".0"), 10, bits)
	if err != nil || n < 0 {
		return -1, fmt.Errorf("%s cannot be %.40q; give a whole number of 0 or more", name, value.String())
	}
	return n, nil
}

// members returns the values of an object in the order of names. It rejects other and repeated
// members, whose data would be lost.
func members(object gjson.Result, names ...string) ([]gjson.Result, error) {
	values := make([]gjson.Result, len(names))
	return values, readMembers(values, object, names)
}

// readMembers is members with the caller's memory.
func readMembers(values []gjson.Result, object gjson.Result, names []string) error {
	if !object.IsObject() {
		return errors.New("expected a JSON object" + example)
	}
	clear(values)
	return each(object, func(name, value gjson.Result) error {
		i := slices.Index(names, name.Str)
		if i < 0 {
			i = slices.IndexFunc(names, func(known string) bool { return strings.EqualFold(known, name.Str) })
		}
		if i < 0 && mayBeFromKcat(object) {
			i = slices.Index(names, kcatNames[name.Str])
		}
		switch {
		case i < 0:
			return fmt.Errorf("unknown field %.100q%s", name.Str, example)
		case values[i].Exists():
			return fmt.Errorf("the member %s is given twice", names[i])
		default:
			values[i] = value
			return nil
		}
	})
}

// each visits the members of an object or the elements of an array, until an error.
func each(list gjson.Result, visit func(name, value gjson.Result) error) (err error) {
	if list.Type != gjson.Null {
		list.ForEach(func(name, value gjson.Result) bool {
			err = visit(name, value)
			return err == nil
		})
	}
	return err
}
