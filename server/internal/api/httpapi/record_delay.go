package httpapi

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// checkDelay rejects a write that counts on a delay which no queue of the topic would obey. A topic
// without queues takes the delays that a new queue would obey, because a program may send jobs before
// its first worker has started. So does a topic that has only guests, which must not make a write fail.
func (h *recordWriteHandler) checkDelay(r *httpserver.Request, topic *meta.Topic, records []*recordline.Record) error {
	// It is a header because nodes of earlier releases reject an unknown parameter.
	required, err := strconv.ParseBool(cmp.Or(r.Header("Require-Delay"), "false"))
	if err != nil {
		return badRequest("the header Require-Delay must be true or false")
	}
	if !required || topic.Options.Delays {
		return nil
	}
	ignoring, obeyed := "", false
	for g := range h.broker.View().Groups() {
		if g.Options.Delays && g.Consumes(topic.ID) {
			obeyed = true
		} else if g.Restricts(topic.ID) {
			ignoring = g.Name
		}
	}
	if ignoring != "" && !obeyed {
		return newProblem(fasthttp.StatusUnprocessableEntity, "delay-ignored", "the job would be delivered at once",
			"no queue of topic %s has delays; enable them for %s with 'stela queue alter QUEUE --delays'",
			topic.Name, h.queues.NameFor(h.guard.callerOf(r), ignoring, topic))
	}
	now, limit := h.broker.Now().UnixMilli(), topic.Options.MaxDelayMs()
	for i, job := range records {
		if err := delivery.CheckDelay(job.Content(), now, now, limit); err != nil {
			return newProblem(fasthttp.StatusUnprocessableEntity, "delay-ignored", "the job would not be delivered at its time",
				"record %d: %v", i+1, err)
		}
	}
	return nil
}

// withDelayNotes adds to the failures of a write for which queue the topic has rejected a delay.
func (h *recordWriteHandler) withDelayNotes(r *httpserver.Request, topic *meta.Topic, failures []error) []error {
	for i, err := range failures {
		if err != nil {
			failures[i] = fmt.Errorf("%w%s", err, h.queues.DelayNote(h.guard.callerOf(r), topic.Name, err))
		}
	}
	return failures
}
