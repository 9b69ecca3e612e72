package httpapi

import (
	"cmp"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// reset makes a queue start again in one of its topics.
func (h *queueHandler) reset(r *httpserver.Request) error {
	var body struct{ Topic, From string }
	const example = `{"topic":"mail","from":"latest"}`
	if err := decodeBody(r, &body, example); err != nil {
		return err
	}
	if body.Topic == "" || body.From == "" {
		return badRequest("name a topic and a start, as in %s", example)
	}
	from, badStart := h.parseStart(body.From)
	topics, err := h.readableTopics(r, body.Topic)
	if err = cmp.Or(badStart, err, h.broker.CheckQuorum()); err != nil {
		return err
	}
	name := r.Variable("group")
	if _, err := h.queues.FindWith(name, topics[0]); err != nil {
		return err
	}
	if err := h.quotas.admitReset(r, 1); err != nil {
		return err
	}
	offsets, err := h.queues.Locate(r.Context, topics[0], from)
	if err != nil {
		return definite(err)
	}
	starts := map[int32]record.Offset{}
	for partition, offset := range offsets {
		starts[int32(partition)] = offset
	}
	backlog := h.queues.BacklogOfQueue(r.Context, name)
	err = h.queues.Reset(r.Context, h.guard.callerOf(r), name, map[*meta.Topic]map[int32]record.Offset{topics[0]: starts})
	if h.audit.recordChange(r, access.Read, groupOf(r), map[string]any{"topic": body.Topic, "resetTo": truncate(body.From)}, err); err != nil {
		return changeProblem(err)
	}
	reportDiscards(h.guard, r, backlog)
	r.HTTP.SetStatusCode(fasthttp.StatusNoContent)
	return nil
}
