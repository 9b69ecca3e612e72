package httpapi

import (
	"strconv"

	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/server/internal/api/browse"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

// timeLayout is RFC 3339 with milliseconds, the precision of the log.
const timeLayout = "2006-01-02T15:04:05.000Z07:00"

func lineOf(e *subscription.Event) recordline.Record {
	return recordline.Record{Partition: e.Partition, Offset: int64(e.Offset), Timestamp: e.Timestamp, Key: e.Key, Value: e.Value, Headers: e.Headers}
}

// reserveRecord grows room for used bytes and what appendRecord adds to them.
func reserveRecord(room *budget.Reservation, used int, r *browse.Record) error {
	for _, decoded := range [...]*schemas.Decoded{r.KeyDecoded, r.ValueDecoded} {
		if decoded != nil {
			used += httpserver.StringBytes(decoded.Text)
		}
	}
	return reserveJSON(room, used, r.Key, r.Value, r.Headers)
}

// appendRecord appends a record as the schema Record of openapi.yaml has it.
func appendRecord(b []byte, r *browse.Record) []byte {
	line := lineOf(&r.Event)
	line.Transaction = string(r.Outcome)
	if b = line.Append(b); r.Clipped {
		b = append(strconv.AppendInt(append(b[:len(b)-1], `,"clippedFrom":`...), int64(r.Bytes), 10), '}')
	}
	return appendDecoded(appendDecoded(b, "keyDecoded", r.KeyDecoded), "valueDecoded", r.ValueDecoded)
}
