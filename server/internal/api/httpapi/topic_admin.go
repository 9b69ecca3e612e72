package httpapi

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"

	"github.com/valyala/fasthttp"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/httpserver"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/security/access"
)

// findTopic returns a topic, or the response to a request for one that is missing, or that is internal
// when the request would change it.
func (s *Server) findTopic(name string, readOnly bool) (*meta.Topic, error) {
	if !readOnly && meta.IsInternal(name) {
		return nil, fmt.Errorf("topic %q is internal: %w", name, meta.ErrInvalidTopic)
	}
	topic := s.config.Broker.View().TopicByName(name)
	if topic == nil {
		return nil, fmt.Errorf("topic %q: %w", truncate(name), s.config.Broker.Metadata().NotFoundError(meta.ErrUnknownTopic))
	}
	return topic, nil
}

// A topicChange is the body of a request that creates or alters a topic.
type topicChange struct {
	Partitions *int32
	Configs    map[string]jsonText // null removes a config
}

// configValues returns the configs of a body, with nil for those that it removes.
func configValues(configs map[string]jsonText) map[string]*string {
	values := map[string]*string{}
	for name, value := range configs {
		values[name] = value.pointer()
	}
	return values
}

// auditedConfigs returns the configs of a change, without values that may be secret.
func (s *Server) auditedConfigs(kind meta.ResourceType, changes map[string]*string) map[string]any {
	configs := map[string]any{}
	for name, value := range changes {
		switch {
		case value == nil:
			configs[truncate(name)] = nil
		case s.config.Broker.View().IsPublicConfig(kind, name):
			configs[truncate(name)] = truncate(*value)
		default:
			configs[truncate(name)] = "(hidden)"
		}
	}
	return configs
}

func (s *Server) createTopic(r *httpserver.Request) error {
	var body struct {
		Name string
		topicChange
	}
	if err := s.decodeBody(r, &body, `{"name":"orders","partitions":6,"configs":{"retention.ms":86400000}}`); err != nil {
		return err
	}
	if err := meta.CheckTopicName(body.Name); err != nil {
		return err
	}
	wanted := meta.CreateTopic{Name: body.Name, Partitions: *cmp.Or(body.Partitions, new(int32(-1))), ReplicationFactor: -1}
	for _, name := range slices.Sorted(maps.Keys(body.Configs)) {
		wanted.Configs = append(wanted.Configs, meta.Setting{Name: name, Value: body.Configs[name].pointer()})
	}
	if err := s.addTopic(r, wanted); err != nil {
		return changeProblem(err)
	}
	r.SetHeader("Location", r.Prefix()+"/v1/topics/"+url.PathEscape(body.Name))
	return s.respondChanged(r, fasthttp.StatusCreated, topicNamed(body.Name))
}

// addTopic creates a topic with the permissions and the quota of the request's client.
func (s *Server) addTopic(r *httpserver.Request, wanted meta.CreateTopic) error {
	if !s.allows(r, access.Create, access.TheCluster) {
		if err := s.checkClient(r, access.Create, topicNamed(wanted.Name)); err != nil {
			return err
		}
	}
	if meta.IsInternal(wanted.Name) {
		return fmt.Errorf("topic %q is internal and always there: %w", wanted.Name, meta.ErrTopicExists)
	}
	if err := s.admitChange(r, max(1, int(wanted.Partitions))); err != nil {
		return err
	}
	request := &meta.CreateTopics{Topics: []meta.CreateTopic{wanted}}
	if s.config.Access != nil {
		request.Creator = clientOf(r).Principal
	}
	result, err := s.config.Broker.Metadata().CreateTopics(r.Context, request)
	if err == nil {
		err = result.Topics[0].Err
	}
	configs := map[string]*string{}
	for _, c := range wanted.Configs {
		configs[c.Name] = c.Value
	}
	s.recordChange(r, access.Create, topicNamed(wanted.Name), map[string]any{"partitions": wanted.Partitions, "configs": s.auditedConfigs(meta.ResourceTopic, configs)}, err)
	return err
}

// alterTopic changes configs and adds partitions. It validates both before it does either.
func (s *Server) alterTopic(r *httpserver.Request) error {
	var body topicChange
	const example = `{"partitions":12,"configs":{"retention.ms":null}}`
	if err := s.decodeBody(r, &body, example); err != nil {
		return err
	}
	if body.Partitions == nil && len(body.Configs) == 0 {
		return badRequest("there is nothing to change; send JSON such as %s", example)
	}
	var steps []func(validateOnly bool) error
	added, name := 0, r.Variable("topic")
	if len(body.Configs) > 0 {
		if err := s.checkClient(r, access.AlterConfigs, topicOf(r)); err != nil {
			return err
		}
		steps = append(steps, func(validateOnly bool) error {
			return s.alterConfigs(r, meta.ResourceTopic, topicOf(r), configValues(body.Configs), nil, validateOnly)
		})
	}
	if body.Partitions != nil {
		if err := s.checkClient(r, access.Alter, topicOf(r)); err != nil {
			return err
		}
		topic, err := s.findTopic(name, false)
		if err != nil {
			return err
		}
		if added = int(*body.Partitions) - len(topic.Partitions); added != 0 {
			// Partitions come first, because a topic takes no more of them once it is an event store.
			steps = slices.Insert(steps, 0, func(validateOnly bool) error { return s.addPartitions(r, *body.Partitions, validateOnly) })
		}
	}
	if _, err := s.findTopic(name, true); err != nil {
		return err
	}
	if err := s.admitChange(r, added); err != nil {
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
	return s.respondChanged(r, fasthttp.StatusOK, topicOf(r))
}

func (s *Server) alterConfigs(r *httpserver.Request, kind meta.ResourceType, of access.Resource, configs map[string]*string, sponsor *meta.Sponsorship, validateOnly bool) error {
	wanted := meta.ChangeConfigs{Resource: meta.Resource{Type: kind, Name: of.Name}}
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		change := meta.ConfigChange{Name: name, Value: configs[name]}
		if change.Value == nil {
			change.Operation = meta.ConfigDelete
		}
		wanted.Changes = append(wanted.Changes, change)
	}
	request := &meta.IncrementalAlterConfigs{Resources: []meta.ChangeConfigs{wanted}, ValidateOnly: validateOnly, Sponsors: map[string]*meta.Sponsorship{of.Name: sponsor}}
	result, err := s.config.Broker.Metadata().IncrementalAlterConfigs(r.Context, request)
	if err == nil {
		err = result.Resources[0].Err
	}
	if !validateOnly && (err != nil || !result.Resources[0].Unchanged) {
		s.recordChange(r, access.AlterConfigs, of, map[string]any{"configs": s.auditedConfigs(kind, configs)}, err)
	}
	return err
}

func (s *Server) addPartitions(r *httpserver.Request, count int32, validateOnly bool) error {
	request := &meta.CreatePartitions{Topics: []meta.AddPartitions{{Name: r.Variable("topic"), Count: count}}, ValidateOnly: validateOnly}
	result, err := s.config.Queues.CreatePartitions(r.Context, s.callerOf(r), request)
	if err == nil {
		err = result.Topics[0].Err
	}
	if !validateOnly {
		s.recordChange(r, access.Alter, topicOf(r), map[string]any{"partitions": count}, err)
	}
	return err
}

func (s *Server) deleteTopic(r *httpserver.Request) error {
	if err := noQuery(r); err != nil {
		return err
	}
	err := s.removeTopic(r)
	if s.recordChange(r, access.Delete, topicOf(r), nil, err); err != nil {
		return changeProblem(err)
	}
	r.HTTP.SetStatusCode(fasthttp.StatusNoContent)
	return nil
}

func (s *Server) removeTopic(r *httpserver.Request) error {
	topic, err := s.findTopic(r.Variable("topic"), false)
	if err != nil {
		return err
	}
	if err := s.admitChange(r, len(topic.Partitions)); err != nil {
		return err
	}
	backlog := s.config.Queues.BacklogOfTopics(r.Context, topic.ID)
	result, err := s.config.Broker.Metadata().DeleteTopics(r.Context, &meta.DeleteTopics{Topics: []meta.TopicRef{{ID: topic.ID}}})
	if err != nil {
		return err
	}
	if result.Topics[0].Err == nil {
		s.reportDiscards(r, backlog)
	}
	return result.Topics[0].Err
}

// admitChange rejects a change of so many partitions at once if it could not be carried out now.
func (s *Server) admitChange(r *httpserver.Request, partitions int) error {
	if err := s.config.Broker.CheckQuorum(); err != nil {
		return err
	}
	return s.countMutations(r, partitions)
}

// changeProblem replaces the advice for appends, which is to retry with the same event ids.
func changeProblem(err error) error {
	if !errors.Is(err, apierr.ErrTimedOut) {
		return err
	}
	p := newProblem(fasthttp.StatusGatewayTimeout, "outcome-unknown", "the outcome is unknown; check whether the change was made", "%v", err)
	p.RetryAfter = 1
	return p
}

// respondChanged responds with the configs that a topic accepts and ignores, which Kafka's protocol
// has no place for.
func (s *Server) respondChanged(r *httpserver.Request, status int, changed access.Resource) error {
	return respondWithWarnings(r, status, changed.Name, s.ignoredConfigs(r, meta.ResourceTopic, changed))
}

// ignoredConfigs returns why configs have no effect, by their names, if the client may see them.
func (s *Server) ignoredConfigs(r *httpserver.Request, kind meta.ResourceType, of access.Resource) map[string]string {
	if !s.allows(r, access.DescribeConfigs, of) {
		return nil
	}
	return s.config.Broker.View().ConfigsWithoutEffect(meta.Resource{Type: kind, Name: of.Name})
}

func respondWithWarnings(r *httpserver.Request, status int, name string, ignored map[string]string, warnings ...string) error {
	body := struct {
		Name     string   `json:"name"`
		Warnings []string `json:"warnings"`
	}{name, append([]string{}, warnings...)}
	for _, config := range slices.Sorted(maps.Keys(ignored)) {
		body.Warnings = append(body.Warnings, config+": "+ignored[config])
	}
	err := respondValue(r, body)
	r.HTTP.SetStatusCode(status)
	return err
}
