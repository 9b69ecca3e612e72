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
	counts := queueCounts{s.Backlog, s.Locked, s.Delayed, s.Dead, 0, s.Accepted, s.Retried, s.Failed, s.Expired, s.Removed, s.Cancelled, s.Skipped, s.Problem, s.Unexamined > 0}
	if s.OldestTime != 0 {
		counts.OldestAgeMs = max(0, nowMillis-s.OldestTime)
	}
	return counts
}

// summarizeQueue adds up a queue, after removing the topics that the client may not describe.
func (s *Server) summarizeQueue(r *httpserver.Request, d *queue.Description) queueSummary {
	describes := func(topic string) bool { return s.allows(r, access.Describe, topicNamed(topic)) }
	d.Partitions = slices.DeleteFunc(d.Partitions, func(p *queue.PartitionStatus) bool { return !describes(p.Partition.Topic().Name) })
	summary, total := queueSummary{Name: d.Name, Topics: []string{}}, queue.Status{}
	for _, p := range d.Partitions {
		total.Add(&p.Status)
		if p.Partition.Number() == 0 {
			summary.Topics = append(summary.Topics, p.Partition.Topic().Name)
		}
	}
	summary.queueCounts = countsOf(&total, s.config.Broker.Now().UnixMilli())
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

// queues lists the queues that the client may describe.
func (s *Server) queues(r *httpserver.Request) error {
	if err := cmp.Or(noQuery(r), s.config.Broker.CheckQuorum()); err != nil {
		return err
	}
	visible := slices.DeleteFunc(slices.Collect(s.config.Broker.View().Groups()), func(g *meta.Group) bool {
		return !g.IsQueue || !s.allows(r, access.Describe, access.Resource{Type: access.Group, Name: g.Name})
	})
	descriptions, err := s.config.Queues.Describe(r.Context, visible...)
	if err != nil {
		return definite(err)
	}
	summaries := make([]queueSummary, len(descriptions))
	for i := range descriptions {
		summaries[i] = s.summarizeQueue(r, &descriptions[i])
	}
	return respondValue(r, map[string]any{"queues": summaries})
}

func (s *Server) describeQueue(r *httpserver.Request) error {
	g, err := s.config.Queues.Find(r.Variable("group"))
	if err = cmp.Or(noQuery(r), s.config.Broker.CheckQuorum(), err); err != nil {
		return err
	}
	descriptions, err := s.config.Queues.Describe(r.Context, g)
	if err != nil {
		return definite(err)
	}
	members, err := s.config.Queues.Members(r.Context, g.Name)
	if err != nil {
		return definite(err)
	}
	body := queueDetails{queueSummary: s.summarizeQueue(r, &descriptions[0]), Partitions: []queuePartitionBody{}, Members: []memberBody{}, Operations: s.operationsOn(r, groupOf(r))}
	for _, p := range descriptions[0].Partitions {
		body.Partitions = append(body.Partitions, queuePartitionBody{
			p.Partition.Topic().Name, p.Partition.Number(), int64(p.Oldest), countsOf(&p.Status, s.config.Broker.Now().UnixMilli()),
		})
	}
	for i := range members {
		body.Members = append(body.Members, memberBody{ID: members[i].ID, ClientID: members[i].ClientID, Host: members[i].Host})
	}
	if s.allows(r, access.DescribeConfigs, groupOf(r)) {
		for _, e := range s.config.Broker.View().DescribeGroup(g.Name) {
			if isSet := e.Source == meta.SourceGroup; isSet || e.NoEffect() == "" && !strings.HasPrefix(e.Name, "consumer.") {
				body.Configs = append(body.Configs, queueConfigBody{e.Name, *e.Value, !isSet, e.Documentation})
			}
		}
	}
	return respondValue(r, body)
}
