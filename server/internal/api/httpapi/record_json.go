package httpapi

import (
	"strconv"

	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/server/internal/api/browse"
	"github.com/stela-db/stela/server/internal/events/subscription"
)

// timeLayout is RFC 3339 with milliseconds, the precision of the log.
const timeLayout = "2006-01-02T15:04:05.000Z07:00"

func lineOf(e *subscription.Event) recordline.Record {
	return recordline.Record{Partition: e.Partition, Offset: int64(e.Offset), Timestamp: e.Timestamp, Key: e.Key, Value: e.Value, Headers: e.Headers}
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

// recordLines returns a download, in which the markers of truncations say what an upload has to repeat.
func (s *Server) recordLines(topic string, records []browse.Record) (b []byte, _ error) {
	for i := range records {
		r, line := &records[i], lineOf(&records[i].Event)
		if _, ok := line.Marker(); ok && !r.Clipped {
			p, err := s.config.Broker.Partition(topic, r.Partition)
			if err != nil {
				return nil, err
			}
			if p.Topic().Options.EventStore {
				version, start, err := p.PlaceInStream(r.Key, r.Offset)
				if err != nil {
					return nil, err
				}
				line.SetEffect(version, start.Start, start.Erased)
				b = append(line.Append(b), '\n')
				continue
			}
		}
		b = append(appendRecord(b, r), '\n')
	}
	return b, nil
}
