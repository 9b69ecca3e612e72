package httpapi

import (
	"cmp"
	"errors"
	"maps"
	"net/url"
	"slices"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// A topicChange is the body of a request that creates or alters a topic.
type topicChange struct {
	Partitions *int32
	Configs    map[string]jsonText // null removes a config
}

func (h *topicHandler) create(r *httpserver.Request) error {
	var body struct {
		Name string
		topicChange
	}
	if err := decodeBody(r, &body, `{"name":"orders","partitions":6,"configs":{"retention.ms":86400000}}`); err != nil {
		return err
	}
	if err := meta.CheckTopicName(body.Name); err != nil {
		return err
	}
	wanted := meta.CreateTopic{Name: body.Name, Partitions: *cmp.Or(body.Partitions, new(int32(-1))), ReplicationFactor: -1}
	for _, name := range slices.Sorted(maps.Keys(body.Configs)) {
		wanted.Configs = append(wanted.Configs, meta.Setting{Name: name, Value: body.Configs[name].pointer()})
	}
	if err := h.changes.addTopic(r, wanted); err != nil {
		return changeProblem(err)
	}
	r.SetHeader("Location", r.Prefix()+"/v1/topics/"+url.PathEscape(body.Name))
	return h.respondChanged(r, fasthttp.StatusCreated, topicNamed(body.Name))
}

// alter changes configs and adds partitions. It validates both before it does either.
func (h *topicHandler) alter(r *httpserver.Request) error {
	var body topicChange
	const example = `{"partitions":12,"configs":{"retention.ms":null}}`
	if err := decodeBody(r, &body, example); err != nil {
		return err
	}
	if body.Partitions == nil && len(body.Configs) == 0 {
		return badRequest("there is nothing to change; send JSON such as %s", example)
	}
	var steps []func(validateOnly bool) error
	added, name := 0, r.Variable("topic")
	if len(body.Configs) > 0 {
		if err := h.guard.checkClient(r, access.AlterConfigs, topicOf(r)); err != nil {
			return err
		}
		steps = append(steps, func(validateOnly bool) error {
			return h.changes.alterConfigs(r, meta.ResourceTopic, topicOf(r), configValues(body.Configs), nil, validateOnly)
		})
	}
	if body.Partitions != nil {
		if err := h.guard.checkClient(r, access.Alter, topicOf(r)); err != nil {
			return err
		}
		topic, err := findTopic(h.broker, name, false)
		if err != nil {
			return err
		}
		if added = int(*body.Partitions) - len(topic.Partitions); added != 0 {
			// Partitions come first, because a topic takes no more of them once it is an event store.
			steps = slices.Insert(steps, 0, func(validateOnly bool) error { return h.addPartitions(r, *body.Partitions, validateOnly) })
		}
	}
	if _, err := findTopic(h.broker, name, true); err != nil {
		return err
	}
	if err := h.changes.admit(r, added); err != nil {
		return err
	}
	if len(steps) > 1 {
		if err := cmp.Or(steps[0](true), steps[1](true)); err != nil {
			return changeProblem(err)
		}
	}
	for i, step := range steps {
		if err := step(false); err != nil && i > 0 && !errors.Is(err, apierr.ErrTimedOut) {
			return newProblem(fasthttp.StatusConflict, "partly-stored", "the partitions were added, but the configs were not changed", "%v", err)
		} else if err != nil {
			return changeProblem(err)
		}
	}
	return h.respondChanged(r, fasthttp.StatusOK, topicOf(r))
}

func (h *topicHandler) addPartitions(r *httpserver.Request, count int32, validateOnly bool) error {
	request := &meta.CreatePartitions{Topics: []meta.AddPartitions{{Name: r.Variable("topic"), Count: count}}, ValidateOnly: validateOnly}
	result, err := h.queues.CreatePartitions(r.Context, h.guard.callerOf(r), request)
	if err == nil {
		err = result.Topics[0].Err
	}
	if !validateOnly {
		h.audit.recordChange(r, access.Alter, topicOf(r), map[string]any{"partitions": count}, err)
	}
	return err
}

func (h *topicHandler) delete(r *httpserver.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	err := h.remove(r)
	if h.audit.recordChange(r, access.Delete, topicOf(r), nil, err); err != nil {
		return changeProblem(err)
	}
	r.HTTP.SetStatusCode(fasthttp.StatusNoContent)
	return nil
}

func (h *topicHandler) remove(r *httpserver.Request) error {
	topic, err := findTopic(h.broker, r.Variable("topic"), false)
	if err != nil {
		return err
	}
	if err := h.changes.admit(r, len(topic.Partitions)); err != nil {
		return err
	}
	backlog := h.queues.BacklogOfTopics(r.Context, topic.ID)
	result, err := h.broker.Metadata().DeleteTopics(r.Context, &meta.DeleteTopics{Topics: []meta.TopicRef{{ID: topic.ID}}})
	if err != nil {
		return err
	}
	if result.Topics[0].Err == nil {
		reportDiscards(h.guard, r, backlog)
	}
	return result.Topics[0].Err
}

// respondChanged responds with the configs that a topic accepts and ignores, which Kafka's protocol
// has no place for.
func (h *topicHandler) respondChanged(r *httpserver.Request, status int, changed access.Resource) error {
	return respondWithWarnings(r, status, changed.Name, h.changes.ignoredConfigs(r, meta.ResourceTopic, changed))
}
