package httpapi

import (
	"context"
	"time"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/api/browse"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A lossBody is what one config would remove from a topic.
type lossBody struct {
	Config  string `json:"config"`
	Limit   *int64 `json:"limit,omitempty"` // the config's value after the change, unless it is cleanup.policy
	Records int64  `json:"records"`         // an upper bound, because it counts offsets
}

// previewLosses counts the records that a topic would lose if one config changed.
func (h *topicHandler) previewLosses(r *httpserver.Request) error {
	query, err := parseQuery(r.HTTP.URI().QueryString(), "config", "value")
	if err != nil {
		return badRequest("%v", err)
	}
	if query["config"] == "" {
		return badRequest("name a config, as in ?config=retention.ms&value=86400000; without a value, it returns to its default")
	}
	if err := h.guard.checkClient(r, access.Describe, topicOf(r)); err != nil {
		return err
	}
	topic, err := findTopic(h.broker, r.Variable("topic"), true)
	if err != nil {
		return err
	}
	change := map[string]*string{query["config"]: nil}
	if value, given := query["value"]; given {
		change[query["config"]] = &value
	}
	if err := h.changes.alterConfigs(r, meta.ResourceTopic, topicOf(r), change, nil, true); err != nil {
		return definite(err)
	}
	losses, err := h.countLosses(r.Context, topic, h.broker.View().OptionsAfter(topic, change))
	if err != nil {
		return definite(err)
	}
	return respondValue(r, map[string]any{"losses": losses})
}

// countLosses has an entry for each limit that becomes stricter and affects a record.
func (h *topicHandler) countLosses(ctx context.Context, topic *meta.Topic, after meta.TopicOptions) ([]lossBody, error) {
	losses, before := []lossBody{}, topic.Options
	records, err := h.broker.AppliedRecords(topic.Name)
	if err != nil || after.EventStore {
		return losses, err
	}
	starts, err := browse.NewPosition(records, -1, func(partition int32) (record.Offset, error) {
		start, _, err := records.Offsets(partition)
		return start, err
	})
	if err != nil {
		return nil, err
	}
	olderThan := func(ms int64) func() (browse.Position, error) {
		return func() (browse.Position, error) {
			return positionAt(ctx, records, -1, time.UnixMilli(max(0, time.Now().UnixMilli()-ms)))
		}
	}
	beyondSize := func() (browse.Position, error) {
		return browse.NewPosition(records, -1, func(partition int32) (record.Offset, error) {
			p, err := h.broker.PartitionOf(topic, partition)
			if err != nil {
				return 0, err
			}
			return p.StartWithin(ctx, after.RetentionBytes)
		})
	}
	isLower := func(limit, old int64) bool {
		return after.Delete && limit >= 0 && (!before.Delete || old < 0 || limit < old)
	}
	for _, rule := range []struct {
		lossBody
		applies bool
		end     func() (browse.Position, error)
	}{
		{lossBody{Config: meta.KeyRetentionMs, Limit: &after.RetentionMs}, isLower(after.RetentionMs, before.RetentionMs), olderThan(after.RetentionMs)},
		{lossBody{Config: meta.KeyRetentionBytes, Limit: &after.RetentionBytes}, isLower(after.RetentionBytes, before.RetentionBytes), beyondSize},
		{lossBody{Config: meta.KeyCleanupPolicy}, after.Compact && !before.Compact, func() (browse.Position, error) { return browse.End(records, -1) }},
		{lossBody{Config: meta.KeyCleanupPolicy}, after.Compact && after.MinCompactionLagMs < before.MinCompactionLagMs, olderThan(after.MinCompactionLagMs)},
	} {
		if !rule.applies {
			continue
		}
		ends, err := rule.end()
		if err != nil {
			return nil, err
		}
		for i, start := range starts.Offsets {
			rule.Records += max(0, ends.Offsets[i]-start)
		}
		if rule.Records > 0 {
			losses = append(losses, rule.lossBody)
		}
	}
	return losses, nil
}
