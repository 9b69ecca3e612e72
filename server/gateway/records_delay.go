package gateway

import (
	"cmp"
	"strconv"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/recordline"
	"github.com/stela-db/stela/server/delivery"
	"github.com/stela-db/stela/server/meta"
)

// checkDelay rejects a write that counts on a delay which no queue of the topic would obey. A topic
// without queues takes the delays that a new queue would obey, because a program may send jobs before
// its first worker has started.
func (s *Server) checkDelay(r *httpserver.Request, topic *meta.Topic, records []*recordline.Record) error {
	// It is a header because nodes of earlier releases reject an unknown parameter.
	required, err := strconv.ParseBool(cmp.Or(r.Header("Require-Delay"), "false"))
	if err != nil {
		return badRequest("the header Require-Delay must be true or false")
	}
	if !required || topic.Options.Delays {
		return nil
	}
	for g := range s.config.Broker.View().Groups() {
		if g.Consumes(topic.ID) {
			// The response names no queue, because the client may not be allowed to describe it.
			return newProblem(fasthttp.StatusUnprocessableEntity, "delay-ignored", "the job would be delivered at once",
				"no queue of topic %s has delays; enable them with 'stela queue alter QUEUE --delays'", topic.Name)
		}
	}
	if !topic.Options.Delete || topic.Options.EventStore {
		return nil
	}
	now := s.config.Broker.Now().UnixMilli()
	for i, job := range records {
		if err := delivery.CheckDelay(job.Content(), now, now, topic.Options.RetentionMs); err != nil {
			return newProblem(fasthttp.StatusUnprocessableEntity, "delay-ignored", "the job would not be delivered at its time",
				"record %d: %v", i+1, err)
		}
	}
	return nil
}
