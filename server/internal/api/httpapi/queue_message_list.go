package httpapi

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/api/browse"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/queues/queue"
)

// A list of messages is for finding one, so it has only their beginnings.
const maxListedBytes, maxListedErrorBytes, maxListedMessages = 200, 1024, 100

// list lists unsettled messages, or the dead letters that wait for a redrive.
func (h *messageHandler) list(r *httpserver.Request) error {
	query, err := parseQuery(r.HTTP.URI().QueryString(), "partition", "offset", "limit")
	limit, badLimit := parseNumber(query, "limit", maxListedMessages, 1, maxListedMessages)
	if err = cmp.Or(err, badLimit); err != nil {
		return badRequest("%v", err)
	}
	p, offset, err := h.queuePlace(r, query)
	if err != nil {
		return err
	}
	var messages []listedMessage
	limits := browse.Limits{Clip: maxListedBytes}
	err = h.queues.List(r.Context, r.Variable("group"), p, offset, int(limit), func(job queue.Job) {
		m := listedMessage{limits.CopyOf(job.Event), appendJob(nil, job), browse.NamesSchema(job.Event)}
		m.Clipped, m.Headers = m.Clipped || len(m.Headers) > 0, nil
		quotaOf(r).add(m.Bytes)
		messages = append(messages, m)
	})
	if err != nil {
		return definite(err)
	}
	if h.scans.schemas == nil || !slices.ContainsFunc(messages, func(m listedMessage) bool { return m.namesSchema }) {
		respondJSON(r, fasthttp.StatusOK, encodeListed(messages))
		return nil
	}
	// The records are read again for decoding. A list therefore holds no turn while it waits for the
	// partitions' leaders, and no whole record while it waits for a turn.
	return definite(h.scans.respondDecoded(r, contentJSON, limits, func(
		ctx context.Context, _ *budget.Reservation, limits browse.Limits,
	) (scanResult, error) {
		err := h.decodeListed(ctx, p.Topic(), messages, limits)
		return scanResult{body: append(encodeListed(messages), '\n')}, err
	}))
}

// A listedMessage is the beginning of a record, and its state in a queue.
type listedMessage struct {
	browse.Record
	job         []byte // from appendJob
	namesSchema bool
}

// decodeListed adds the decodings to messages. One that retention has removed meanwhile gets none.
func (h *messageHandler) decodeListed(ctx context.Context, topic *meta.Topic, messages []listedMessage, limits browse.Limits) error {
	limits.Decoding.Topic = topic.Name
	for len(messages) > 0 {
		// Neighbours usually share a batch, so one scan reads them all.
		first, n := messages[0], 1
		for n < len(messages) && messages[n].Partition == first.Partition && messages[n].Offset == first.Offset+record.Offset(n) {
			n++
		}
		p, err := h.broker.PartitionOf(topic, first.Partition)
		if err != nil {
			return err
		}
		err = p.Scan(ctx, first.Offset, first.Offset+record.Offset(n), func(e *subscription.Event) bool {
			m, decoded := &messages[e.Offset-first.Offset], limits.CopyOf(e)
			m.KeyDecoded, m.ValueDecoded, m.Clipped = decoded.KeyDecoded, decoded.ValueDecoded, m.Clipped || decoded.Clipped
			return true
		})
		if err != nil {
			return err
		}
		messages = messages[n:]
	}
	return nil
}

func encodeListed(messages []listedMessage) []byte {
	b := []byte(`{"messages":[`)
	for i := range messages {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendRecord(b, &messages[i].Record)
		b = append(b[:len(b)-1], messages[i].job...)
	}
	return append(b, "]}"...)
}

// appendJob appends the members that the schema ListedMessages adds to a record, and closes the object.
func appendJob(b []byte, job queue.Job) []byte {
	b = appendMember(b, "state", string(job.Stage))
	if due := time.UnixMilli(job.Due).UTC(); job.Due > 0 && due.Year() <= 9999 {
		b = appendMember(b, "due", due.Format(timeLayout))
	}
	if job.Error != nil {
		b = appendMember(b, "error", strings.ToValidUTF8(string(job.Error[:min(len(job.Error), maxListedErrorBytes)]), "\ufffd"))
	}
	return append(strconv.AppendInt(append(b, `,"failures":`...), int64(job.Failures), 10), '}')
}
