package httpapi

import (
	"time"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/members"
	"github.com/stela-db/stela/internal/metrics"
)

type (
	healthBody struct {
		Status        string            `json:"status"`
		Summary       string            `json:"summary"`
		NextStep      string            `json:"nextStep,omitempty"`
		FeatureLevel  uint32            `json:"featureLevel"`
		Topics        int               `json:"topics"`
		Partitions    int               `json:"partitions"`
		LatencyBounds []float64         `json:"latencyBounds"`
		Nodes         []nodeHealthBody  `json:"nodes"`
		Shards        []shardHealthBody `json:"shards"`
	}
	nodeHealthBody struct {
		Node          int32    `json:"node"`
		State         string   `json:"state"`
		Problem       string   `json:"problem,omitempty"`
		Warnings      []string `json:"warnings,omitempty"`
		Role          string   `json:"role,omitempty"` // unless it is active
		Votes         int      `json:"votes"`
		RoundTrip     *float64 `json:"roundTripSeconds,omitempty"`
		Lag           *float64 `json:"lagSeconds,omitempty"`
		HTTP          string   `json:"http,omitempty"`
		Version       string   `json:"version,omitempty"`
		HeldLevel     uint32   `json:"heldLevel,omitempty"`
		DiskBytes     int64    `json:"diskBytes"`
		FreeBytes     int64    `json:"freeBytes"`
		ReceivedBytes int64    `json:"receivedBytes"`
		SentBytes     int64    `json:"sentBytes"`
		Writes        []int64  `json:"writes,omitempty"`
	}
	shardHealthBody struct {
		Shard      int     `json:"shard"`
		Leader     int32   `json:"leader"`
		Term       uint64  `json:"term"`
		InSync     []int32 `json:"inSync"`
		Partitions int     `json:"partitions"`
	}
)

// health returns a diagnosis, and what each node says about itself.
func (h *clusterHandler) health(r *httpserver.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	health, view := h.admin.Health(r.Context), h.broker.View()
	body := healthBody{
		Status: health.Status, Summary: health.Summary, NextStep: health.NextStep, Topics: view.TopicCount(), Partitions: view.PartitionCount(),
		FeatureLevel: view.Level(), Shards: []shardHealthBody{},
	}
	for _, bound := range metrics.LatencyBounds() {
		body.LatencyBounds = append(body.LatencyBounds, bound.Seconds())
	}
	for _, n := range health.Nodes {
		node := nodeHealthBody{
			Node: n.Node, State: n.State, Problem: n.Problem, Version: n.Version, DiskBytes: max(0, n.DiskBytes), FreeBytes: max(0, n.FreeBytes),
			ReceivedBytes: n.ReceivedBytes, SentBytes: n.SentBytes, Writes: n.Writes, HeldLevel: n.HeldLevel, Warnings: n.Warnings,
			RoundTrip: optionalSeconds(n.RoundTrip), Lag: optionalSeconds(n.Lag),
		}
		if node.Votes = n.Change.Votes; n.Change.State != members.Active {
			node.Role = string(n.Change.State)
		}
		if registered := view.Broker(n.Node); registered != nil {
			node.HTTP = registered.HTTPAddress
		}
		body.Nodes = append(body.Nodes, node)
	}
	for _, shard := range health.Shards {
		body.Shards = append(body.Shards, shardHealthBody{int(shard.Shard), shard.Leader, uint64(shard.Term), append([]int32{}, shard.InSync...), shard.Partitions})
	}
	return respondValue(r, body)
}

func optionalSeconds(d *time.Duration) *float64 {
	if d == nil {
		return nil
	}
	return new(d.Round(time.Microsecond).Seconds())
}
