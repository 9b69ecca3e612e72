package httpapi

import (
	"cmp"
	"slices"
	"strings"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/queues/queue"
	"github.com/stela-db/stela/server/internal/security/access"
)

type (
	queueCounts struct {
		Backlog           int64  `json:"backlog"`
		InFlight          int64  `json:"inFlight"`
		Delayed           int64  `json:"delayed"`
		Dying             int64  `json:"dying"`
		OldestAgeMs       int64  `json:"oldestAgeMs"`
		Accepted          int64  `json:"accepted"`
		Retried           int64  `json:"retried"`
		Failed            int64  `json:"failed"`
		Expired           int64  `json:"expired"`
		Removed           int64  `json:"removed"`
		Cancelled         int64  `json:"cancelled"`
		Skipped           int64  `json:"skipped"` // for their event type
		Problem           string `json:"problem,omitempty"`
		DelayedIncomplete bool   `json:"delayedIncomplete,omitempty"`
	}
	queueSummary struct {
		Name   string   `json:"name"`
		Topics []string `json:"topics"`
		queueCounts
		DeadLetterTopic string `json:"deadLetterTopic,omitempty"`
		DeadLetters     int64  `json:"deadLetters"`
		TopicsHidden    bool   `json:"topicsHidden,omitempty"`
	}
	queueDetails struct {
		queueSummary
		Partitions []queuePartitionBody `json:"partitions"`
		Members    []memberBody         `json:"members"`
		Configs    []queueConfigBody    `json:"configs,omitempty"`
		Operations []string             `json:"operations"`
	}
	queuePartitionBody struct {
		Topic     string `json:"topic"`
		Partition int32  `json:"partition"`
		Offset    int64  `json:"offset"`
		queueCounts
	}
	queueConfigBody struct {
		Name          string `json:"name"`
		Value         string `json:"value"`
		Default       bool   `json:"default"`
		Documentation string `json:"documentation"`
	}
)

func countsOf(s *queue.Status, nowMillis int64) queueCounts {
	return queueCounts{s.Backlog, s.Locked, s.Delayed, s.Dead, s.OldestAge(nowMillis), s.Accepted, s.Retried, s.Failed, s.Expired, s.Removed, s.Cancelled, s.Skipped, s.Problem, s.Unexamined > 0}
}

// summarize adds up a queue, after removing the topics that the client may not describe.
func (h *queueHandler) summarize(r *httpserver.Request, d *queue.Description) queueSummary {
	describes := func(topic string) bool { return h.guard.allows(r, access.Describe, topicNamed(topic)) }
	all := len(d.Partitions)
	d.Partitions = slices.DeleteFunc(d.Partitions, func(p *queue.PartitionStatus) bool { return !describes(p.Partition.Topic().Name) })
	summary, total := queueSummary{Name: d.Name, Topics: []string{}}, queue.Status{}
	summary.TopicsHidden = len(d.Partitions) < all
	for _, p := range d.Partitions {
		total.Add(&p.Status)
		if p.Partition.Number() == 0 {
			summary.Topics = append(summary.Topics, p.Partition.Topic().Name)
		}
	}
	summary.queueCounts = countsOf(&total, h.broker.Now().UnixMilli())
	if topic := d.Options.DeadLetterTopic; topic != "" && describes(topic) {
		summary.DeadLetterTopic, summary.DeadLetters = topic, d.DeadLetters
	} else if summary.Problem != "" {
		for _, p := range d.Partitions {
			p.Problem = ""
		}
		summary.Problem = "dead letters cannot be stored; the reason needs Describe on their topic"
	}
	return summary
}

// list lists the queues that the client may describe.
func (h *queueHandler) list(r *httpserver.Request) error {
	if err := cmp.Or(noQuery(r), h.broker.CheckQuorum()); err != nil {
		return err
	}
	visible := slices.DeleteFunc(slices.Collect(h.broker.View().Groups()), func(g *meta.Group) bool {
		return !g.IsQueue || !h.guard.allows(r, access.Describe, access.Resource{Type: access.Group, Name: g.Name})
	})
	descriptions, err := h.queues.Describe(r.Context, visible...)
	if err != nil {
		return definite(err)
	}
	summaries := make([]queueSummary, len(descriptions))
	for i := range descriptions {
		summaries[i] = h.summarize(r, &descriptions[i])
	}
	return respondValue(r, map[string]any{"queues": summaries})
}

func (h *queueHandler) describe(r *httpserver.Request) error {
	g, err := h.queues.Find(r.Variable("group"))
	if err = cmp.Or(noQuery(r), h.broker.CheckQuorum(), err); err != nil {
		return err
	}
	descriptions, err := h.queues.Describe(r.Context, g)
	if err != nil {
		return definite(err)
	}
	members, err := h.queues.Members(r.Context, g.Name)
	if err != nil {
		return definite(err)
	}
	body := queueDetails{queueSummary: h.summarize(r, &descriptions[0]), Partitions: []queuePartitionBody{}, Members: []memberBody{}, Operations: h.guard.operationsOn(r, groupOf(r))}
	for _, p := range descriptions[0].Partitions {
		body.Partitions = append(body.Partitions, queuePartitionBody{
			p.Partition.Topic().Name, p.Partition.Number(), int64(p.Oldest), countsOf(&p.Status, h.broker.Now().UnixMilli()),
		})
	}
	for i := range members {
		body.Members = append(body.Members, memberBody{ID: members[i].ID, ClientID: members[i].ClientID, Host: members[i].Host})
	}
	if h.guard.allows(r, access.DescribeConfigs, groupOf(r)) {
		for _, e := range h.broker.View().DescribeGroup(g.Name) {
			if isSet := e.Source == meta.SourceGroup; isSet || e.NoEffect() == "" && !strings.HasPrefix(e.Name, "consumer.") {
				body.Configs = append(body.Configs, queueConfigBody{e.Name, *e.Value, !isSet, e.Documentation})
			}
		}
	}
	return respondValue(r, body)
}
