package httpapi

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/schemas"
	"github.com/stela-db/stela/server/internal/api/browse"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A request waits for schemas at most maxSchemaWaits times, and for maxSchemaWait in all.
const (
	maxSchemaWaits = 2
	maxSchemaWait  = 3 * time.Second
)

// errSchemasPending makes withDecoding repeat a read.
var errSchemasPending = errors.New("schemas are being fetched")

// withDecoding calls read, which must end by returning the error of complete. If the read has missed
// schemas, withDecoding waits for them and repeats it, so a slow registry holds no lock and no scan's turn.
func (s *scans) withDecoding(r *httpserver.Request, read func(d *browse.Decoding, complete func() error) error) error {
	session := s.schemas.Session(func(topic string) bool { return s.guard.allows(r, access.Read, topicNamed(topic)) })
	if session == nil {
		return read(&browse.Decoding{}, func() error { return nil })
	}
	wait := maxSchemaWait
	if deadline, ok := r.Context.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(r.Context, wait)
	defer cancel()
	for waits := 0; ; waits++ {
		err := read(&browse.Decoding{Session: session}, func() error {
			if session.Pending() && waits < maxSchemaWaits && ctx.Err() == nil {
				return errSchemasPending
			}
			return nil
		})
		if !errors.Is(err, errSchemasPending) {
			return err
		}
		resume := quotaOf(r).pause()
		session.Await(ctx)
		resume()
	}
}

// respondDecoded is respond with Limits.Decoding. It may call scan several times. Every
// route that decodes goes through it, because the turns of scans bound the memory of decoding.
func (s *scans) respondDecoded(r *httpserver.Request, contentType string, limits browse.Limits, scan scanner) error {
	return s.withDecoding(r, func(d *browse.Decoding, complete func() error) error {
		limits.Decoding, limits.BytesOnly = d, contentType == contentLines
		return s.respond(r, contentType, limits, func(
			ctx context.Context, room *budget.Reservation, limits browse.Limits,
		) (scanResult, error) {
			result, err := scan(ctx, room, limits)
			if err != nil {
				return result, err
			}
			if err = complete(); err != nil {
				s.scanned.Add(int64(result.scanned))
				quotaOf(r).add(result.scanned)
				r.HTTP.Response.Header.Del("Link")
			} else if d.Undecoded != "" {
				r.SetHeader("Undecoded", "true")
			}
			return result, err
		})
	})
}

// appendDecoded adds a member with the schema Decoded to the object at the end of b.
func appendDecoded(b []byte, name string, d *schemas.Decoded) []byte {
	if d == nil {
		return b
	}
	b = httpserver.AppendString(append(b[:len(b)-1], ','), name)
	b = strconv.AppendInt(append(b, `:{"schemaId":`...), int64(d.SchemaID), 10)
	if d.Format != "" {
		b = appendMember(b, "format", d.Format)
	}
	if d.Error != "" {
		return append(appendMember(b, "error", d.Error), "}}"...)
	}
	return append(appendMember(b, "text", d.Text), "}}"...)
}
