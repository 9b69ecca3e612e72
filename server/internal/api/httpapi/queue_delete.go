package httpapi

import (
	"cmp"
	"strconv"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

// delete deletes a queue with its configs, which a later queue of the same name would inherit.
func (h *queueHandler) delete(r *httpserver.Request) error {
	if err := cmp.Or(noQuery(r), h.broker.CheckQuorum()); err != nil {
		return err
	}
	backlog := h.queues.BacklogOfQueue(r.Context, r.Variable("group"))
	err := h.queues.Delete(r.Context, r.Variable("group"), h.guard.allows(r, access.AlterConfigs, groupOf(r)))
	if h.audit.recordChange(r, access.Delete, groupOf(r), nil, err); err != nil {
		return changeProblem(err)
	}
	reportDiscards(h.guard, r, backlog)
	r.HTTP.SetStatusCode(fasthttp.StatusNoContent)
	return nil
}

// reportDiscards says how many unsettled messages a change has discarded, if the client may describe
// their queues and topics. It uses a header, because released clients expect the status 204.
func reportDiscards(g *guard, r *httpserver.Request, backlog *queue.Backlog) {
	discards, complete := backlog.Discarded()
	var total int64
	for _, d := range discards {
		total += d.Records
		complete = complete && g.allows(r, access.Describe, access.Resource{Type: access.Group, Name: d.Queue}) &&
			g.allows(r, access.Describe, topicNamed(d.Topic))
	}
	count := "unknown"
	if complete {
		count = strconv.FormatInt(total, 10)
	}
	r.SetHeader("Discarded-Messages", count)
}
