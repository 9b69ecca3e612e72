package httpapi

import (
	"cmp"
	"context"
	"time"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// sizeTimeout bounds how long a request adds up the sizes of partitions. The next one continues.
const sizeTimeout = 150 * time.Millisecond

type (
	topicSummary struct {
		Name       string `json:"name"`
		Partitions int    `json:"partitions"`
		Records    int64  `json:"records"`
		Bytes      *int64 `json:"bytes,omitempty"`
		ColdBytes  *int64 `json:"coldBytes,omitempty"`
		Tiered     bool   `json:"tiered,omitempty"`
		EventStore bool   `json:"eventStore,omitempty"`
		Compacted  bool   `json:"compacted,omitempty"`
		Internal   bool   `json:"internal,omitempty"`
		Closed     bool   `json:"closed,omitempty"`
	}
	topicDetails struct {
		topicBody
		Summary    topicSummary  `json:"summary"`
		Settings   []settingBody `json:"settings"`
		Operations []string      `json:"operations"`
	}
	settingBody struct {
		Name          string  `json:"name"`
		Value         *string `json:"value"`
		Set           bool    `json:"set"`
		Inherited     bool    `json:"inherited,omitempty"`
		ReadOnly      bool    `json:"readOnly"`
		Documentation string  `json:"documentation"`
	}
)

// summarizeTopics returns one small object for each topic that the client may describe.
func (s *Server) summarizeTopics(r *httpserver.Request) error {
	ctx, cancel := context.WithTimeout(r.Context, sizeTimeout)
	defer cancel()
	summaries := []topicSummary{}
	for topic := range s.config.Broker.View().Topics() {
		if s.allows(r, access.Describe, topicNamed(topic.Name)) {
			summaries = append(summaries, s.summarize(ctx, topic))
		}
	}
	return respondValue(r, map[string]any{"topics": summaries})
}

// summarize leaves the size out if ctx ends before it is known.
func (s *Server) summarize(ctx context.Context, topic *meta.Topic) topicSummary {
	summary := topicSummary{
		Name: topic.Name, Partitions: len(topic.Partitions), Tiered: topic.Options.Tiered, Closed: topic.Options.Closed,
		EventStore: topic.Options.EventStore, Compacted: topic.Options.Compact, Internal: meta.IsInternal(topic.Name),
	}
	for number := range int32(len(topic.Partitions)) {
		first, next := s.offsets(topic.Name, number)
		summary.Records += int64(next - first)
	}
	if sizes, err := topicSizes(ctx, s.config.Broker, topic); err == nil {
		if summary.Bytes = &sizes.Local; summary.Tiered {
			summary.ColdBytes = &sizes.Cold
		}
	}
	return summary
}

// topicSizes fails if ctx ends first. The next call continues.
func topicSizes(ctx context.Context, b *broker.Broker, topic *meta.Topic) (total broker.Sizes, _ error) {
	for number := range int32(len(topic.Partitions)) {
		p, err := b.PartitionOf(topic, number)
		if err != nil {
			return total, err
		}
		sizes, err := p.Sizes(ctx)
		if err != nil {
			return total, err
		}
		total.Local, total.Cold = total.Local+sizes.Local, total.Cold+sizes.Cold
	}
	return total, nil
}

// describeTopic returns a topic with all its configs, and what the client may do with it.
func (s *Server) describeTopic(r *httpserver.Request) error {
	topic, err := s.findTopic(r.Variable("topic"), true)
	if err = cmp.Or(noQuery(r), err); err != nil {
		return err
	}
	body := topicDetails{
		topicBody: s.describe(r, topic, s.config.Broker.Replicas(r.Context)), Settings: []settingBody{}, Operations: s.operationsOn(r, topicOf(r)),
	}
	ctx, cancel := context.WithTimeout(r.Context, sizeTimeout)
	defer cancel()
	body.Summary = s.summarize(ctx, topic)
	if s.allows(r, access.DescribeConfigs, topicOf(r)) {
		for _, e := range s.config.Broker.View().DescribeTopic(topic) {
			body.Settings = append(body.Settings, settingBody{e.Name, e.Value, e.Source == meta.SourceTopic, e.Inherited, e.ReadOnly, e.Documentation})
		}
	}
	return respondValue(r, body)
}
