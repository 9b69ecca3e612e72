package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/stela-db/stela/internal/budget"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/api/browse"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

// receive locks messages of a queue, and waits for the first one if the client asks for that.
func (h *messageHandler) receive(r *httpserver.Request) error {
	limit, wait, err := h.parseReceive(r)
	if err != nil {
		return err
	}
	// It is a header because nodes of earlier releases reject an unknown parameter.
	busy, err := strconv.ParseBool(cmp.Or(r.Header("Worker-Busy"), "false"))
	if err != nil {
		return badRequest("the header Worker-Busy must be true or false")
	}
	topic, err := h.queueTopic(r)
	if err != nil {
		return err
	}
	use := quotaOf(r)
	request := queue.Receive{
		Group: r.Variable("group"), Topic: topic, Limit: limit, Bytes: use.readable(h.memory.perResponse / 2), Busy: busy,
	}
	end := time.Now().Add(wait)
	size, err := h.memory.respond(r, func(room *budget.Reservation) ([]byte, error) {
		messages, err := h.lock(r, room, request, end)
		if err != nil {
			return nil, definite(err)
		}
		body, err := encodeMessages(room, messages, h.lockMillis(r))
		if err == nil { // The login or the permissions may have been revoked during the waits.
			err = cmp.Or(h.guard.reauthorize(r, queueWorker), h.guard.checkClient(r, access.Read, groupOf(r)))
		}
		if err != nil {
			h.queues.Return(context.WithoutCancel(r.Context), request.Group, messages)
		}
		return body, err
	})
	if err != nil {
		return err
	}
	use.add(size)
	r.HTTP.Response.Header.SetContentType(contentJSON)
	return nil
}

// lock locks messages for a client that is still there. It waits until end for the first one.
func (h *messageHandler) lock(
	r *httpserver.Request, room *budget.Reservation, request queue.Receive, end time.Time,
) (messages []queue.Message, err error) {
	defer quotaOf(r).pause()()
	hasLeft := r.WatchClient()
	request.Reserve = room.Grow
	// After a wait for memory, another worker may have taken the message. The memory is not kept for the next one.
	if room.Covers(freeResponseBytes + 1) {
		messages, err = h.queues.Receive(r.Context, &request)
	}
	if err == nil && len(messages) == 0 {
		room.Release()
		request.Wait = max(0, time.Until(end))
		messages, err = h.queues.Receive(r.Context, &request)
	}
	if hasLeft() {
		h.queues.Return(context.WithoutCancel(r.Context), request.Group, messages)
		return nil, err
	}
	return messages, err
}

func (h *messageHandler) parseReceive(r *httpserver.Request) (limit int, wait time.Duration, err error) {
	body, err := bodyOf(r)
	if err != nil {
		return 0, 0, err
	}
	if text := bytes.TrimSpace(body); len(text) > 0 && string(text) != "{}" {
		return 0, 0, badRequest("a receive has no body; use the query, as in ?limit=10&wait=5")
	}
	query, err := parseQuery(r.HTTP.URI().QueryString(), "limit", "wait")
	most, badLimit := parseNumber(query, "limit", 1, 1, maxMessages)
	wait, badWait := parseWait(query)
	if err = cmp.Or(err, badLimit, badWait); err != nil {
		return 0, 0, badRequest("%v", err)
	}
	return int(most), wait, nil
}

// encodeMessages returns the schema Messages of openapi.yaml, for which it has grown room.
func encodeMessages(room *budget.Reservation, messages []queue.Message, lockMillis int64) ([]byte, error) {
	b := []byte(`{"messages":[`)
	for i := range messages {
		m := &messages[i]
		if i > 0 {
			b = append(b, ',')
		}
		if err := reserveJSON(room, len(b), m.Key, m.Value, m.Headers); err != nil {
			return nil, err
		}
		b = appendRecord(b, &browse.Record{Event: m.Event, Outcome: browse.Outcome(m.Transaction)})
		b = appendMember(b[:len(b)-1], "receipt", m.Receipt.String())
		if m.Alone {
			b = append(b, `,"alone":true`...)
		}
		if m.Spare {
			b = append(b, `,"spare":true`...)
		}
		b = append(strconv.AppendInt(append(b, `,"deliveries":`...), int64(m.Deliveries), 10), '}')
	}
	b = append(strconv.AppendInt(append(b, `],"lockMs":`...), lockMillis, 10), '}')
	return b, room.Grow(len(b))
}
