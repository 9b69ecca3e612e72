package httpapi

import (
	"cmp"
	"fmt"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

// redrive returns dead letters to their queue. Since it may produce copies, it needs Write on the queue's topics.
func (h *queueHandler) redrive(r *httpserver.Request) error {
	query, err := parseQuery(r.HTTP.URI().QueryString(), "limit", "partition", "offset")
	limit, badLimit := parseNumber(query, "limit", maxMessages, 1, maxMessages)
	partition, offset, badPlace := parsePlace(query)
	if err = cmp.Or(err, badLimit, badPlace); err != nil {
		return badRequest("%v", err)
	}
	isOne := query["offset"] != ""
	if isOne != (query["partition"] != "") || isOne && query["limit"] != "" {
		return badRequest("give either a limit, or the partition and the offset of one dead letter")
	}
	g, err := h.queues.Find(r.Variable("group"))
	if err != nil {
		return err
	}
	if topic := g.Options.DeadLetterTopic; topic != "" {
		err = h.guard.checkClient(r, access.Read, topicNamed(topic))
	}
	for _, topic := range h.broker.View().TopicsOf(g) {
		if err == nil {
			err = h.guard.checkClient(r, access.Write, topicNamed(topic.Name))
		}
	}
	if err = cmp.Or(err, h.broker.CheckQuorum()); err != nil {
		return err
	}
	var result queue.Redriven
	details := map[string]any{}
	if isOne {
		if err := h.history.checkPlace(r, h.broker.View().TopicByName(g.Options.DeadLetterTopic), partition, offset); err != nil {
			return err
		}
		result, err = h.queues.RedriveOne(r.Context, g, partition, offset)
		details["letter"] = fmt.Sprintf("%d/%d", partition, offset)
	} else {
		result, err = h.queues.Redrive(r.Context, g, int(limit))
	}
	counts := map[string]any{"returned": result.Returned, "skipped": result.Skipped, "lost": result.Lost, "postponed": result.Postponed}
	if result.Problem != "" {
		counts["problem"] = result.Problem
	}
	if details["redrive"] = counts; result.Returned+result.Skipped+result.Lost > 0 {
		h.audit.recordChange(r, access.Read, groupOf(r), details, afterEffect(err))
	}
	if err != nil {
		return changeProblem(err)
	}
	return respondValue(r, counts)
}
