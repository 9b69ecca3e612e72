package client

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/internal/cloudevents"
)

const (
	batchHeaderBytes = 61
	batchCRCFrom     = 21 // the checksum covers everything from here on

	// recordOverheadBytes is an estimate of the size of a record without its data.
	recordOverheadBytes = 256
)

// encodeBatch encodes the events as one record batch (KIP-98, format 2), in dst's memory if that is enough. The records have the
// headers that the HTTP API gives them: the CloudEvents binding for Kafka, binary mode.
func encodeBatch(dst []byte, key string, events []Event, now time.Time) ([]byte, error) {
	size := batchHeaderBytes
	for i := range events {
		size += len(events[i].Data) + recordOverheadBytes
	}
	b := slices.Grow(dst, size)[:batchHeaderBytes]
	clear(b)
	first := events[0].Time
	if first.IsZero() {
		first = now
	}
	newest := first
	for i := range events {
		e := &events[i]
		if err := e.check(); err != nil {
			return nil, err
		}
		if slices.ContainsFunc(events[:i], func(earlier Event) bool { return earlier.ID == e.ID && earlier.Source == e.Source }) {
			return nil, fmt.Errorf("event %d has the same id and source as an earlier one", i)
		}
		at := e.Time
		if at.IsZero() {
			at = now
		}
		if at.After(newest) {
			newest = at
		}
		start := len(b)
		b = appendRecord(b, at.UnixMilli()-first.UnixMilli(), int64(i), key, e)
		b = insertLength(b, start)
	}
	const format, noProducer = 2, ^uint64(0)
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-12))
	b[16] = format
	binary.BigEndian.PutUint32(b[23:], uint32(len(events)-1))
	binary.BigEndian.PutUint64(b[27:], uint64(first.UnixMilli()))
	binary.BigEndian.PutUint64(b[35:], uint64(newest.UnixMilli()))
	binary.BigEndian.PutUint64(b[43:], noProducer)
	binary.BigEndian.PutUint16(b[51:], uint16(noProducer&0xffff))
	binary.BigEndian.PutUint32(b[53:], uint32(noProducer&0xffffffff))
	binary.BigEndian.PutUint32(b[57:], uint32(len(events)))
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[batchCRCFrom:], crc32.MakeTable(crc32.Castagnoli)))
	return b, nil
}

// insertLength inserts the length of b[start:] before it.
func insertLength(b []byte, start int) []byte {
	var length [binary.MaxVarintLen64]byte
	n := binary.PutVarint(length[:], int64(len(b)-start))
	return slices.Insert(b, start, length[:n]...)
}

// appendRecord appends one record without its length.
func appendRecord(b []byte, timeDelta, offsetDelta int64, key string, e *Event) []byte {
	headers := append(make([]Attribute, 0, 16), Attribute{"ce_id", e.ID}, Attribute{"ce_specversion", "1.0"},
		Attribute{"ce_type", e.Type}, Attribute{"ce_source", e.Source})
	if e.Subject != "" {
		headers = append(headers, Attribute{"ce_subject", e.Subject})
	}
	if !e.Time.IsZero() {
		at, _ := cloudevents.FormatTime(e.Time)
		headers = append(headers, Attribute{"ce_time", at})
	}
	var typed []string
	for _, a := range e.Extensions {
		headers = append(headers, Attribute{"ce_" + a.Name, a.Value})
		if e.isTyped(a.Name) {
			typed = append(typed, a.Name)
		}
	}
	content := e.contentType()
	if content != "" {
		headers = append(headers, Attribute{"content-type", content})
	}
	if typed != nil {
		headers = append(headers, Attribute{cloudevents.HeaderTyped, strings.Join(typed, ",")})
	}
	if form := e.form(); e.Data != nil && form.NeedsHeader(content) {
		headers = append(headers, Attribute{cloudevents.HeaderData, string(form)})
	}
	b = append(b, 0) // attributes
	b = binary.AppendVarint(b, timeDelta)
	b = binary.AppendVarint(b, offsetDelta)
	b = appendText(b, key)
	if e.Data == nil {
		b = binary.AppendVarint(b, -1)
	} else {
		b = append(binary.AppendVarint(b, int64(len(e.Data))), e.Data...)
	}
	b = binary.AppendVarint(b, int64(len(headers)))
	for _, h := range headers {
		b = appendText(appendText(b, h.Name), h.Value)
	}
	return b
}

func appendText(b []byte, text string) []byte {
	return append(binary.AppendVarint(b, int64(len(text))), text...)
}
