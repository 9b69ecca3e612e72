package framework

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/internal/routing"
)

func (d *Definition) routesTopic() string {
	return strings.TrimSuffix(d.checkpointTopic(), "-checkpoints") + "-input-routes"
}

// A routedInput is a decoded record with its streams.
type routedInput struct {
	Input

	reason string        // why it has to be parked
	route  routing.Input // has no Record if no reaction has chosen streams
}

// propose decodes a record, and chooses its streams as this release would.
func (c *Core) propose(r *client.Record, topicID string) (in routedInput) {
	if in.Input, in.reason = c.readInput(r, topicID); in.reason != "" {
		return in
	}
	streams := c.Streams(&in.Input)
	if _, reacts := in.Data.(routed); !reacts && streams == nil {
		return in
	}
	if err := routing.Check(streams); err != nil {
		in.reason = err.Error()
		return in
	}
	in.route = routing.Input{Reaction: c.names[in.reaction()], TopicID: topicID, Record: r, Streams: streams}
	return in
}

// parkedStreams returns the value of state.Parked.Streams.
func (in *routedInput) parkedStreams() [][]byte {
	if in.route.Record == nil {
		return nil
	}
	streams := make([][]byte, len(in.route.Streams))
	for i, stream := range in.route.Streams {
		streams[i] = []byte(stream)
	}
	return streams
}

// openRoutes must run before the instance is ready. Users of earlier releases have no permissions for
// the topic, so a service that has never had routes goes on without them.
func (s *session) openRoutes(ctx context.Context, hasEvents bool) (err error) {
	d := s.definition
	config := routing.Config{
		Client: s.client, Logger: s.logger.With("service", d.Name), Topic: d.routesTopic(), ServiceID: s.topicID(d.Topic),
		HasEvents: hasEvents, Reactions: map[string]routing.Reaction{},
	}
	for r, name := range s.core.names {
		config.Reactions[name] = routing.Reaction{Topic: r.Topic, Rule: d.rules[r]}
	}
	if len(config.Reactions) == 0 || d.Topic == "" {
		return nil
	}
	for {
		switch s.routeLog, err = routing.Open(ctx, config); {
		case err == nil && s.shared.hasRoutes.Load():
			return nil
		case err == nil:
			return s.awaitPublished(ctx, []logEntry{{HasRoutes: true}})
		case client.IsDenied(err) && !s.shared.hasRoutes.Load():
			detail := "a release that chooses other streams could skip or repeat inputs: " + d.routesAdvice() + ", and restart"
			s.warning.CompareAndSwap(nil, &detail)
			s.logger.Warn("the routes of inputs are not stored", "service", d.Name, "detail", detail, "error", err)
			return nil
		}
		if err := s.pauseForRoutes(ctx, err); err != nil {
			return err
		}
	}
}

func (d *Definition) routesAdvice() string {
	return "allow the service's user Create, Read, Write and DescribeConfigs on topic " + d.routesTopic()
}

func (s *session) pauseForRoutes(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, routing.ErrDeleted):
		return errTopicRecreated
	case client.IsDenied(err):
		s.reportStall(s.definition.routesAdvice())
	case ctx.Err() == nil && !client.IsUnknownTopic(err): // The topic has just been created or deleted.
		s.reportStall(fmt.Sprintf("topic %s cannot be used: %v", s.definition.routesTopic(), err))
	}
	return sleep(ctx, retryBackoff)
}

// newRouter returns a function for one goroutine, which gives inputs the streams that count.
func (s *session) newRouter() func(context.Context, []routedInput) error {
	router := s.routeLog.Router()
	return func(ctx context.Context, inputs []routedInput) error {
		var routes []*routing.Input
		for i := range inputs {
			if inputs[i].route.Record != nil {
				routes = append(routes, &inputs[i].route)
			}
		}
		if s.routeLog == nil || routes == nil {
			return nil
		}
		for err := router.Route(ctx, routes); err != nil; err = router.Route(ctx, routes) {
			if err := s.pauseForRoutes(ctx, err); err != nil {
				return err
			}
		}
		return nil
	}
}

// backfillRoutes stores the routes of the inputs from before the topic of the routes, which a later release
// may be told to read again. It returns when that is done or ctx ends.
func (s *session) backfillRoutes(ctx context.Context, t *term) {
	for topic := range s.routeLog.Unfilled() {
		s.logger.Info("storing the routes of earlier inputs", "service", s.definition.Name, "topic", topic)
		for err := s.backfillTopic(ctx, t, topic); err != nil; err = s.backfillTopic(ctx, t, topic) {
			if errors.Is(err, errTopicRecreated) || errors.Is(err, routing.ErrDeleted) || s.pauseAfter(ctx, err, topic) != nil {
				return
			}
		}
		s.logger.Info("stored the routes of earlier inputs", "service", s.definition.Name, "topic", topic)
	}
}

func (s *session) backfillTopic(ctx context.Context, t *term, topic string) error {
	from, startErr := s.client.StartOffsets(ctx, topic)
	to, err := s.client.StableOffsets(ctx, topic)
	if err := cmp.Or(startErr, err); err != nil {
		return err
	}
	route := s.newRouter()
	var inputs []routedInput
	err = s.client.Replay(ctx, client.ReplayRequest{From: from, To: to, Visit: func(r client.Record) (err error) {
		if !r.Marker && !s.core.ignores(&r) {
			inputs = append(inputs, s.core.propose(&r, t.topicIDs[topic]))
		}
		if len(inputs) == maxOpenInputs {
			inputs, err = inputs[:0], route(ctx, inputs)
		}
		return err
	}})
	if err == nil {
		err = route(ctx, inputs)
	}
	if err != nil {
		return err
	}
	return s.routeLog.MarkFilled(ctx, topic)
}
