package httpapi

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/api/admin"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/patience"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A groupHandler describes and deletes consumer groups, and resets their offsets.
type groupHandler struct {
	broker *broker.Broker
	admin  *admin.Admin
	guard  *guard
	audit  *auditor
	quotas *throttler
}

func (h *groupHandler) addRoutes(routes *router) {
	const path = "/v1/groups/{group}"
	routes.addThrottled("GET", "/v1/groups", "groups", anyUser, access.RequestPercentage, h.list)
	routes.addThrottled("GET", path, "group_describe", onGroup(access.Describe), access.RequestPercentage, h.describe)
	routes.add("DELETE", path, "group_delete", onGroup(access.Delete), h.delete)
	routes.addThrottled("GET", path+"/reset", "group_reset_preview", onGroup(access.Describe), access.RequestPercentage, h.previewReset) // and Describe on the topic
	routes.add("PUT", path+"/offsets", "group_offsets", onGroup(access.Read), h.setOffsets)                                              // and Read on the topic
}

// maxTrailingMarkers is the largest lag for which a description checks whether it has any record.
const maxTrailingMarkers = 8

type (
	groupHead struct {
		Name         string `json:"name"`
		Type         string `json:"type"`
		ProtocolType string `json:"protocolType"`
		State        string `json:"state"`
		DisplayOnly  bool   `json:"displayOnly,omitempty"`
	}
	groupSummary struct {
		groupHead
		Members *int     `json:"members,omitempty"`
		Topics  []string `json:"topics,omitempty"`
		Lag     *int64   `json:"lag,omitempty"`
		Lags    []int64  `json:"lags,omitempty"`
		Offsets []int64  `json:"offsets,omitempty"`
		Ages    []int64  `json:"oldestAgesMs,omitempty"`
		lagGaps
	}
	groupDetails struct {
		groupHead
		Members    []memberBody         `json:"members"`
		Partitions []groupPartitionBody `json:"partitions"`
		Operations []string             `json:"operations"`
		lagGaps
	}
	// lagGaps says what a group's lag leaves out. Only without any of them does a lag of 0 mean that it has read all.
	lagGaps struct {
		TopicsHidden bool  `json:"topicsHidden,omitempty"`
		Missed       int64 `json:"missed,omitempty"`
		Uncommitted  int   `json:"uncommitted,omitempty"`
	}
	memberBody struct {
		ID         string `json:"id"`
		InstanceID string `json:"instanceId,omitempty"`
		ClientID   string `json:"clientId"`
		Host       string `json:"host"`
	}
	groupPartitionBody struct {
		spanBody
		Offset int64  `json:"offset"`
		Lag    int64  `json:"lag"`
		Age    int64  `json:"oldestAgeMs"`
		Member string `json:"member,omitempty"`
	}
	spanBody struct {
		Topic       string `json:"topic"`
		Partition   int32  `json:"partition"`
		FirstOffset int64  `json:"firstOffset"`
		NextOffset  int64  `json:"nextOffset"`
	}
)

func headOf(g *admin.Group) groupHead {
	return groupHead{g.Name, g.Type, g.ProtocolType, g.State, g.DisplayOnly}
}

func spanOf(s admin.Span) spanBody {
	return spanBody{s.Topic, s.Partition, int64(s.First), int64(s.Next)}
}

// hideTopics removes the topics that the client may not describe from a group, and returns what the lag of the
// others leaves out.
func (h *groupHandler) hideTopics(r *httpserver.Request, g *admin.Group) lagGaps {
	all := len(g.Partitions)
	g.Partitions = slices.DeleteFunc(g.Partitions, func(p admin.GroupPartition) bool {
		return !h.guard.allows(r, access.Describe, topicNamed(p.Topic))
	})
	gaps := lagGaps{TopicsHidden: len(g.Partitions) < all}
	for _, p := range g.Partitions {
		if p.Offset >= 0 {
			gaps.Missed += max(0, int64(p.First-p.Offset))
		} else if p.Next > 0 {
			gaps.Uncommitted++
		}
	}
	return gaps
}

// oldestAge returns how many milliseconds the oldest record that a group has not committed is old at least. It
// returns -1 if there is no such record, and 0 if the age is unknown.
func (h *groupHandler) oldestAge(ctx context.Context, p *admin.GroupPartition) int64 {
	if p.Lag() == 0 {
		return -1
	}
	partition, err := h.broker.Partition(p.Topic, p.Partition)
	if err != nil {
		return 0
	}
	offset, age := max(p.Offset, p.First), int64(0)
	if bound, err := partition.TimeBound(offset); err == nil && bound > 0 {
		age = max(0, time.Now().UnixMilli()-bound)
	}
	// Many consumers never commit past the markers that end transactions, and have nothing left to read.
	if p.Lag() <= maxTrailingMarkers {
		found := false
		err := partition.Scan(patience.None(ctx), offset, p.Next, func(*subscription.Event) bool {
			found = true
			return false
		})
		if err == nil && !found {
			return -1
		}
	}
	return age
}

// list lists the groups of all nodes. As in Kafka, Describe on the cluster shows every name and
// state, but members and offsets need Describe on the group.
func (h *groupHandler) list(r *httpserver.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	all, err := h.admin.Groups(r.Context)
	if err != nil {
		return err
	}
	summaries, seesAll := []groupSummary{}, h.guard.allows(r, access.Describe, access.TheCluster)
	for i := range all {
		g := &all[i]
		summary := groupSummary{groupHead: headOf(g)}
		if h.guard.allows(r, access.Describe, access.Resource{Type: access.Group, Name: g.Name}) {
			summary.Members, summary.Lag = new(len(g.Members)), new(int64)
			summary.lagGaps = h.hideTopics(r, g)
			for _, p := range g.Partitions {
				summary.Topics = append(summary.Topics, p.Topic)
				*summary.Lag += p.Lag()
				summary.Lags = append(summary.Lags, p.Lag())
				summary.Offsets = append(summary.Offsets, int64(p.Offset))
				summary.Ages = append(summary.Ages, h.oldestAge(r.Context, &p))
			}
			if *summary.Lag == 0 {
				summary.Lags, summary.Offsets, summary.Ages = nil, nil, nil
			}
			summary.Topics = slices.Compact(summary.Topics)
		} else if !seesAll {
			continue
		}
		summaries = append(summaries, summary)
	}
	return respondValue(r, map[string]any{"groups": summaries})
}

func (h *groupHandler) describe(r *httpserver.Request) error {
	g, err := h.admin.Group(r.Context, r.Variable("group"))
	if err = cmp.Or(noQuery(r), err); err != nil {
		return err
	}
	body := groupDetails{groupHead: headOf(&g), Members: []memberBody{}, Partitions: []groupPartitionBody{}, Operations: h.guard.operationsOn(r, groupOf(r))}
	for _, m := range g.Members {
		body.Members = append(body.Members, memberBody(m))
	}
	body.lagGaps = h.hideTopics(r, &g)
	for _, p := range g.Partitions {
		body.Partitions = append(body.Partitions, groupPartitionBody{spanOf(p.Span), int64(p.Offset), p.Lag(), h.oldestAge(r.Context, &p), p.Member})
	}
	return respondValue(r, body)
}

func (h *groupHandler) delete(r *httpserver.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	err := h.admin.DeleteGroup(r.Context, r.Variable("group"))
	if h.audit.recordChange(r, access.Delete, groupOf(r), nil, err); err != nil {
		return changeProblem(err)
	}
	r.HTTP.SetStatusCode(fasthttp.StatusNoContent)
	return nil
}
