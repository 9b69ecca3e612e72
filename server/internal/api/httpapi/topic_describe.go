package httpapi

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/security/access"
)

// sizeTimeout bounds how long a request adds up the sizes of partitions. The next one continues.
const sizeTimeout = 150 * time.Millisecond

// The response bodies, as in openapi.yaml.
type (
	topicList struct {
		Topics []topicBody `json:"topics"`
	}
	topicBody struct {
		Name       string            `json:"name"`
		ID         string            `json:"id"`
		CreatedAt  string            `json:"createdAt"`
		EventStore bool              `json:"eventStore"`
		Configs    map[string]string `json:"configs"`
		Partitions []partitionBody   `json:"partitions"`
	}
	partitionBody struct {
		Partition   int32   `json:"partition"`
		Shard       int     `json:"shard"`
		Leader      int32   `json:"leader"`
		Epoch       int32   `json:"epoch"`
		Replicas    []int32 `json:"replicas"`
		InSync      []int32 `json:"inSync"`
		FirstOffset int64   `json:"firstOffset"`
		NextOffset  int64   `json:"nextOffset"`
	}
)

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

// list returns all topics that the client may describe, or the one that the query names.
func (h *topicHandler) list(r *httpserver.Request) error {
	query, err := parseQuery(r.HTTP.URI().QueryString(), "name", "view")
	if err != nil {
		return badRequest("%v", err)
	}
	if view, ok := query["view"]; ok {
		if view != "summary" || len(query) > 1 {
			return badRequest("view %q: the only one is summary, which takes no name", truncate(view))
		}
		return h.listSummaries(r)
	}
	view, replicas := h.broker.View(), h.broker.Replicas(r.Context)
	list := topicList{Topics: []topicBody{}}
	if name, ok := query["name"]; ok {
		// The answer is the same whether there is such a topic or not.
		if err := h.guard.checkClient(r, access.Describe, access.Resource{Type: access.Topic, Name: name}); err != nil {
			return err
		}
		topic := view.TopicByName(name)
		if topic == nil {
			return fmt.Errorf("topic %q: %w", truncate(name), meta.ErrUnknownTopic)
		}
		list.Topics = append(list.Topics, h.bodyOf(r, topic, replicas))
	} else {
		for topic := range view.Topics() {
			if h.guard.allows(r, access.Describe, access.Resource{Type: access.Topic, Name: topic.Name}) {
				list.Topics = append(list.Topics, h.bodyOf(r, topic, replicas))
			}
		}
	}
	return respondValue(r, list)
}

func (h *topicHandler) bodyOf(r *httpserver.Request, topic *meta.Topic, replicas *broker.Replicas) topicBody {
	body := topicBody{
		Name: topic.Name, ID: hex.EncodeToString(topic.ID[:]), CreatedAt: topic.Created.UTC().Format(timeLayout),
		EventStore: topic.Options.EventStore, Configs: topic.EffectiveConfigs(), Partitions: make([]partitionBody, 0, len(topic.Partitions)),
	}
	delete(body.Configs, meta.KeyCopyDefaults) // Its values are among the others.
	if !h.guard.allows(r, access.DescribeConfigs, access.Resource{Type: access.Topic, Name: topic.Name}) {
		body.Configs = map[string]string{}
	}
	for i, info := range topic.Partitions {
		first, next := h.offsets(topic.Name, int32(i))
		leader, epoch := h.broker.Leader(info.Partition)
		body.Partitions = append(body.Partitions, partitionBody{
			Partition: int32(i), Shard: int(info.Shard), Leader: leader, Epoch: epoch,
			Replicas: replicas.Nodes(), InSync: replicas.InSync(info.Shard), FirstOffset: int64(first), NextOffset: int64(next),
		})
	}
	return body
}

// offsets returns the start and the end of a partition as this node knows them, or -1 when it does not.
func (h *topicHandler) offsets(topic string, number int32) (first, next record.Offset) {
	partition, err := h.broker.Partition(topic, number)
	if err != nil {
		return -1, -1
	}
	if first, err = partition.LogStart(); err != nil {
		return -1, -1
	}
	if next, err = partition.HighWatermark(); err != nil {
		return -1, -1
	}
	return first, next
}

// listSummaries returns one small object for each topic that the client may describe.
func (h *topicHandler) listSummaries(r *httpserver.Request) error {
	ctx, cancel := context.WithTimeout(r.Context, sizeTimeout)
	defer cancel()
	summaries := []topicSummary{}
	for topic := range h.broker.View().Topics() {
		if h.guard.allows(r, access.Describe, topicNamed(topic.Name)) {
			summaries = append(summaries, h.summarize(ctx, topic))
		}
	}
	return respondValue(r, map[string]any{"topics": summaries})
}

// summarize leaves the size out if ctx ends before it is known.
func (h *topicHandler) summarize(ctx context.Context, topic *meta.Topic) topicSummary {
	summary := topicSummary{
		Name: topic.Name, Partitions: len(topic.Partitions), Tiered: topic.Options.Tiered, Closed: topic.Options.Closed,
		EventStore: topic.Options.EventStore, Compacted: topic.Options.Compact, Internal: meta.IsInternal(topic.Name),
	}
	for number := range int32(len(topic.Partitions)) {
		first, next := h.offsets(topic.Name, number)
		summary.Records += int64(next - first)
	}
	if sizes, err := h.broker.TopicSizes(ctx, topic); err == nil {
		if summary.Bytes = &sizes.Local; summary.Tiered {
			summary.ColdBytes = &sizes.Cold
		}
	}
	return summary
}

// describe returns a topic with all its configs, and what the client may do with it.
func (h *topicHandler) describe(r *httpserver.Request) error {
	topic, err := findTopic(h.broker, r.Variable("topic"), true)
	if err = cmp.Or(noQuery(r), err); err != nil {
		return err
	}
	body := topicDetails{
		topicBody: h.bodyOf(r, topic, h.broker.Replicas(r.Context)), Settings: []settingBody{}, Operations: h.guard.operationsOn(r, topicOf(r)),
	}
	ctx, cancel := context.WithTimeout(r.Context, sizeTimeout)
	defer cancel()
	body.Summary = h.summarize(ctx, topic)
	if h.guard.allows(r, access.DescribeConfigs, topicOf(r)) {
		for _, e := range h.broker.View().DescribeTopic(topic) {
			body.Settings = append(body.Settings, settingBody{e.Name, e.Value, e.Source == meta.SourceTopic, e.Inherited, e.ReadOnly, e.Documentation})
		}
	}
	return respondValue(r, body)
}
