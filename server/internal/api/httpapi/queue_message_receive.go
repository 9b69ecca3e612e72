package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"strconv"
	"time"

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
	use, name := quotaOf(r), r.Variable("group")
	resume, hasLeft := use.pause(), r.WatchClient()
	messages, err := h.queues.Receive(r.Context, &queue.Receive{
		Group: name, Topic: topic, Limit: limit, Bytes: use.readable(h.memory.perResponse / 2), Wait: wait, Busy: busy,
	})
	if hasLeft() {
		h.queues.Return(context.WithoutCancel(r.Context), name, messages)
		messages = nil
	}
	if resume(); err != nil {
		return definite(err)
	}
	body := appendMessages(nil, messages, h.lockMillis(r))
	held := int64(min(len(body), h.memory.total))
	// The login or the permissions may have been revoked during the waits.
	if !h.memory.TryAcquire(held) && h.memory.Acquire(r.Context, held, h.memory.timeout) != nil {
		err = outOfMemory("no memory for a response")
	} else if err = cmp.Or(h.guard.reauthorize(r, queueWorker), h.guard.checkClient(r, access.Read, groupOf(r))); err != nil {
		h.memory.Release(held)
	}
	if err != nil {
		h.queues.Return(context.WithoutCancel(r.Context), name, messages)
		return err
	}
	use.add(len(body))
	r.HTTP.Response.Header.SetContentType(contentJSON)
	h.memory.send(r, body, held)
	return nil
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

// appendMessages appends the schema Messages of openapi.yaml.
func appendMessages(b []byte, messages []queue.Message, lockMillis int64) []byte {
	b = append(b, `{"messages":[`...)
	for i := range messages {
		m := &messages[i]
		if i > 0 {
			b = append(b, ',')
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
	return append(strconv.AppendInt(append(b, `],"lockMs":`...), lockMillis, 10), '}')
}
