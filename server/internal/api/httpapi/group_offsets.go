package httpapi

import (
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"strconv"
	"sync"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/internal/parse"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/api/admin"
	"github.com/stela-db/stela/server/internal/api/browse"
	"github.com/stela-db/stela/server/internal/coordination/group"
	"github.com/stela-db/stela/server/internal/security/access"
)

// maxAuditedMoves keeps the details of a reset within a record of the audit log.
const maxAuditedMoves = 500

// A resetPlan is the preview of a reset, and also the request that carries it out. What the operator
// has seen is therefore exactly what happens.
type resetPlan struct {
	Topic      string     `json:"topic"`
	TopicID    string     `json:"topicId"`
	Partitions []moveBody `json:"partitions"`
}

type moveBody struct {
	Partition   *int32         `json:"partition"`
	From        *record.Offset `json:"from"`
	To          *record.Offset `json:"to"`
	FirstOffset record.Offset  `json:"firstOffset"`
	NextOffset  record.Offset  `json:"nextOffset"`
}

// A resetTarget returns the new offset in a partition, given the committed one.
type resetTarget func(partition int32, from record.Offset) (record.Offset, error)

// previewReset returns the offsets that a reset would store, and changes nothing.
func (h *groupHandler) previewReset(r *httpserver.Request) error {
	query, err := parseQuery(r.HTTP.URI().QueryString(), "topic", "partition", "to", "zone", "shift")
	if err == nil && query["topic"] == "" {
		err = errors.New("name a topic and a target, as in ?topic=orders&to=earliest")
	}
	if err != nil {
		return badRequest("%v", err)
	}
	if err := h.guard.checkClient(r, access.Describe, topicNamed(query["topic"])); err != nil {
		return err
	}
	topic, err := h.broker.AppliedRecords(query["topic"])
	if err != nil {
		return err
	}
	only, err := parseNumber(query, "partition", -1, 0, int64(topic.Partitions()-1))
	if err != nil {
		return badRequest("%v", err)
	}
	target, err := parseResetTarget(r, query, topic, int32(only))
	if err != nil {
		return badRequest("%v", err)
	}
	g, err := h.admin.Group(r.Context, r.Variable("group"))
	if err != nil {
		return err
	}
	if g.DisplayOnly {
		return fmt.Errorf("group %.100q: %w", g.Name, group.ErrDisplayOnly)
	}
	committed := map[int32]record.Offset{}
	for _, p := range g.Partitions {
		if p.Topic == query["topic"] {
			committed[p.Partition] = p.Offset
		}
	}
	id := topic.ID()
	plan := resetPlan{Topic: query["topic"], TopicID: hex.EncodeToString(id[:])}
	for partition := range int32(topic.Partitions()) {
		if only >= 0 && partition != int32(only) {
			continue
		}
		from, has := committed[partition]
		if !has {
			from = -1
		}
		to, err := target(partition, from)
		if err != nil {
			return definite(err)
		}
		first, next, err := topic.Offsets(partition)
		if err != nil {
			return err
		}
		plan.Partitions = append(plan.Partitions, moveBody{&partition, &from, new(min(max(to, first), next)), first, next})
	}
	return respondValue(r, plan)
}

func parseResetTarget(r *httpserver.Request, query map[string]string, topic browse.Topic, only int32) (resetTarget, error) {
	always := func(offset record.Offset) (resetTarget, error) {
		return func(int32, record.Offset) (record.Offset, error) { return offset, nil }, nil
	}
	to, hasTarget := query["to"]
	if _, hasShift := query["shift"]; hasShift == hasTarget {
		return nil, errors.New("give either to (earliest, latest, an offset or a time) or shift (a number of offsets)")
	}
	switch offset, err := strconv.ParseUint(to, 10, 63); {
	case !hasTarget:
		shift, err := parseNumber(query, "shift", 0, math.MinInt64/2, math.MaxInt64/2)
		return func(partition int32, from record.Offset) (record.Offset, error) {
			if from < 0 {
				return 0, badRequest("partition %d has no offset to shift; choose another partition or target", partition)
			}
			return from + record.Offset(shift), nil
		}, err
	case to == "earliest":
		return always(0)
	case to == "latest":
		return always(math.MaxInt64)
	case err == nil:
		// A time in seconds or milliseconds would otherwise pass for an offset, and skip everything.
		for partition := range int32(topic.Partitions()) {
			if _, next, err := topic.Offsets(partition); err != nil || record.Offset(offset) <= next {
				return always(record.Offset(offset))
			}
		}
		return nil, fmt.Errorf("no partition has reached offset %d; use latest, or a time such as 2026-11-22T10:00:00Z", offset)
	}
	at, err := parseLocalTime(query, "to", parse.PastTime)
	if err != nil {
		return nil, fmt.Errorf("to: %w, or use earliest, latest or an offset", err)
	}
	locate := sync.OnceValues(func() (browse.Position, error) { return positionAt(r.Context, topic, only, at) })
	return func(partition int32, _ record.Offset) (record.Offset, error) {
		p, err := locate()
		if err != nil {
			return 0, err
		}
		return record.Offset(p.Offsets[partition-p.First]), nil
	}, nil
}

// setOffsets stores the offsets of a plan, unless the group or the topic has changed since its preview.
func (h *groupHandler) setOffsets(r *httpserver.Request) error {
	var plan resetPlan
	const example = `{"topic":"orders","partitions":[{"partition":0,"to":120}]}`
	if err := decodeBody(r, &plan, example); err != nil {
		return err
	}
	name := r.Variable("group")
	if name == "" || plan.Topic == "" || len(plan.Partitions) == 0 {
		return badRequest("name a group in the path, and send a preview or JSON such as %s", example)
	}
	if err := h.guard.checkClient(r, access.Read, topicNamed(plan.Topic)); err != nil {
		return err
	}
	topic, err := findTopic(h.broker, plan.Topic, true)
	if err != nil {
		return err
	}
	if plan.TopicID != "" && plan.TopicID != hex.EncodeToString(topic.ID[:]) {
		return fmt.Errorf("topic %q was deleted and created again: %w", plan.Topic, group.ErrOffsetsMoved)
	}
	moves, audited := make([]admin.Move, len(plan.Partitions)), map[string]any{}
	for i, m := range plan.Partitions {
		if m.Partition == nil || m.To == nil {
			return badRequest("each element of partitions needs partition and to, as in %s", example)
		}
		if moves[i] = (admin.Move{Partition: *m.Partition, From: m.From, To: *m.To}); i < maxAuditedMoves {
			audited[number(*m.Partition)] = map[string]any{"from": m.From, "to": m.To}
		}
	}
	if err := h.quotas.admitReset(r, len(audited)); err != nil {
		return err
	}
	err = h.admin.SetOffsets(r.Context, name, topic, moves)
	if h.audit.recordChange(r, access.Read, groupOf(r), map[string]any{"topic": plan.Topic, "partitions": len(moves), "offsets": audited}, err); err != nil {
		return changeProblem(err)
	}
	r.HTTP.SetStatusCode(fasthttp.StatusNoContent)
	return nil
}
