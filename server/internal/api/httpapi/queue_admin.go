package httpapi

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/parse"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

func (s *Server) callerOf(r *httpserver.Request) queue.Caller {
	if s.config.Access == nil {
		return queue.Caller{}
	}
	return queue.Caller{Client: clientOf(r), Via: r.Route()}
}

// readableTopics finds topics, each once, that the client must be allowed to read.
func (s *Server) readableTopics(r *httpserver.Request, names ...string) (topics []*meta.Topic, err error) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if err := s.checkClient(r, access.Read, topicNamed(name)); err != nil {
			return nil, err
		}
		topic, err := s.findTopic(name, true)
		if err != nil {
			return nil, err
		}
		topics = append(topics, topic)
	}
	return topics, nil
}

// parseStart parses a value of share.auto.offset.reset, or a past time.
func (s *Server) parseStart(text string) (meta.Reset, error) {
	if from, err := meta.ParseReset(text); err == nil {
		return from, nil
	}
	at, err := parse.PastTime(text, s.config.Broker.Now().UTC())
	if err != nil {
		return meta.Reset{}, badRequest("start: %v, or use earliest, latest or by_duration:PT1H", err)
	}
	return meta.Reset{At: max(at.UnixMilli(), 1)}, nil
}

// resetQueue makes a queue start again in one of its topics.
func (s *Server) resetQueue(r *httpserver.Request) error {
	var body struct{ Topic, From string }
	const example = `{"topic":"mail","from":"latest"}`
	if err := s.decodeBody(r, &body, example); err != nil {
		return err
	}
	if body.Topic == "" || body.From == "" {
		return badRequest("name a topic and a start, as in %s", example)
	}
	from, badStart := s.parseStart(body.From)
	topics, err := s.readableTopics(r, body.Topic)
	if err = cmp.Or(badStart, err, s.config.Broker.CheckQuorum()); err != nil {
		return err
	}
	name := r.Variable("group")
	if _, err := s.config.Queues.FindWith(name, topics[0]); err != nil {
		return err
	}
	if err := s.admitReset(r, 1); err != nil {
		return err
	}
	offsets, err := s.config.Queues.Locate(r.Context, topics[0], from)
	if err != nil {
		return definite(err)
	}
	starts := map[int32]record.Offset{}
	for partition, offset := range offsets {
		starts[int32(partition)] = offset
	}
	backlog := s.config.Queues.BacklogOfQueue(r.Context, name)
	err = s.config.Queues.Reset(r.Context, s.callerOf(r), name, map[*meta.Topic]map[int32]record.Offset{topics[0]: starts})
	if s.recordChange(r, access.Read, groupOf(r), map[string]any{"topic": body.Topic, "resetTo": truncate(body.From)}, err); err != nil {
		return changeProblem(err)
	}
	s.reportDiscards(r, backlog)
	r.HTTP.SetStatusCode(fasthttp.StatusNoContent)
	return nil
}

// deleteQueue deletes a queue with its configs, which a later queue of the same name would inherit.
func (s *Server) deleteQueue(r *httpserver.Request) error {
	if err := cmp.Or(noQuery(r), s.config.Broker.CheckQuorum()); err != nil {
		return err
	}
	backlog := s.config.Queues.BacklogOfQueue(r.Context, r.Variable("group"))
	err := s.config.Queues.Delete(r.Context, r.Variable("group"), s.allows(r, access.AlterConfigs, groupOf(r)))
	if s.recordChange(r, access.Delete, groupOf(r), nil, err); err != nil {
		return changeProblem(err)
	}
	s.reportDiscards(r, backlog)
	r.HTTP.SetStatusCode(fasthttp.StatusNoContent)
	return nil
}

// reportDiscards says how many unsettled messages a change has discarded, if the client may describe
// their queues and topics. It uses a header, because released clients expect the status 204.
func (s *Server) reportDiscards(r *httpserver.Request, backlog *queue.Backlog) {
	discards, complete := backlog.Discarded()
	var total int64
	for _, d := range discards {
		total += d.Records
		complete = complete && s.allows(r, access.Describe, access.Resource{Type: access.Group, Name: d.Queue}) &&
			s.allows(r, access.Describe, topicNamed(d.Topic))
	}
	count := "unknown"
	if complete {
		count = strconv.FormatInt(total, 10)
	}
	r.SetHeader("Discarded-Messages", count)
}

// redrive returns dead letters to their queue. Since it may produce copies, it needs Write on the queue's topics.
func (s *Server) redrive(r *httpserver.Request) error {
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
	g, err := s.config.Queues.Find(r.Variable("group"))
	if err != nil {
		return err
	}
	if topic := g.Options.DeadLetterTopic; topic != "" {
		err = s.checkClient(r, access.Read, topicNamed(topic))
	}
	for _, topic := range s.config.Broker.View().TopicsOf(g) {
		if err == nil {
			err = s.checkClient(r, access.Write, topicNamed(topic.Name))
		}
	}
	if err = cmp.Or(err, s.config.Broker.CheckQuorum()); err != nil {
		return err
	}
	var result queue.Redriven
	details := map[string]any{}
	if isOne {
		if err := s.checkPlace(r, s.config.Broker.View().TopicByName(g.Options.DeadLetterTopic), partition, offset); err != nil {
			return err
		}
		result, err = s.config.Queues.RedriveOne(r.Context, g, partition, offset)
		details["letter"] = fmt.Sprintf("%d/%d", partition, offset)
	} else {
		result, err = s.config.Queues.Redrive(r.Context, g, int(limit))
	}
	counts := map[string]any{"returned": result.Returned, "skipped": result.Skipped, "lost": result.Lost, "postponed": result.Postponed}
	if result.Problem != "" {
		counts["problem"] = result.Problem
	}
	if details["redrive"] = counts; result.Returned+result.Skipped+result.Lost > 0 {
		s.recordChange(r, access.Read, groupOf(r), details, afterEffect(err))
	}
	if err != nil {
		return changeProblem(err)
	}
	return respondValue(r, counts)
}
