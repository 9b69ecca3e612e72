package framework

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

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
	chosen, reacts := in.Data.(routed)
	if !reacts && streams == nil {
		return in
	}
	in.route = routing.Input{Reaction: c.names[in.reaction()], TopicID: topicID, Record: r, Streams: streams}
	in.route.Failure = cmp.Or(chosen.failure, routing.Check(streams))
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

// openRoutes runs once the state has caught up. Earlier releases could do without permissions for the
// topic, and mostly without HTTP, so a service that has never had routes goes on without them.
func (s *session) openRoutes(ctx context.Context) (err error) {
	d := s.definition
	config := routing.Config{
		Client: s.client, Logger: s.logger.With("service", d.Name), Topic: d.routesTopic(), ServiceID: s.topicID(d.Topic),
		Reactions: map[string]routing.Reaction{},
	}
	for r, name := range s.core.names {
		config.Reactions[name] = routing.Reaction{Topic: r.Topic, Rule: d.rules[r]}
	}
	if len(config.Reactions) == 0 || d.Topic == "" {
		return nil
	}
	if err := s.checkChoices(ctx); err != nil {
		return err
	}
	announced := s.shared.routes.Load()
	config.MustExist = announced != nil && announced.TopicID == config.ServiceID
	defer s.stall.Store(nil)
	for lacksHTTP := false; ; {
		switch s.routeLog, err = routing.Open(ctx, config); {
		case err == nil:
			s.cohort = s.routeLog.ID()
			return s.announceRoutes(ctx)
		case s.shared.routes.Load() != nil:
		case client.IsDenied(err):
			s.runWithoutRoutes(err, d.routesAdvice())
			return nil
		case errors.Is(err, routing.ErrUnreachable) && lacksHTTP:
			s.runWithoutRoutes(err, "give --http the addresses of the nodes")
			return nil
		}
		if lacksHTTP = errors.Is(err, routing.ErrUnreachable); lacksHTTP {
			end, outage := s.routesEnd(ctx)
			lacksHTTP = outage == nil && end.Events() == 0 // The announcement goes when the checkpoints are deleted.
		}
		if err := s.pauseForRoutes(ctx, err); err != nil {
			return err
		}
	}
}

// announcedRoutes say that some instance relies on the topic of the routes, so all of them must use it.
type announcedRoutes struct {
	ID      string `json:"id"`
	TopicID string `json:"topicId"` // of the service
}

func (s *session) announceRoutes(ctx context.Context) error {
	now := announcedRoutes{s.routeLog.ID(), s.topicID(s.definition.Topic)}
	if before := s.shared.routes.Load(); before != nil && *before == now {
		return nil
	}
	return s.awaitPublished(ctx, []logEntry{{Routes: &now}})
}

func (s *session) runWithoutRoutes(cause error, advice string) {
	s.cohort = s.identity
	detail := "instances cannot divide the inputs, nor change their streams: " + advice + ", and restart"
	s.warning.CompareAndSwap(nil, &detail)
	s.logger.Warn("the routes of inputs are not stored", "service", s.definition.Name, "detail", detail, "error", cause)
}

// retryRoutes repeats a request about the routes until it succeeds, or the session has to end. An instance
// that has lost only HTTP starts over, which leaves its partitions to the others.
func (s *session) retryRoutes(ctx context.Context, request func() error) error {
	err := request()
	if err != nil {
		defer s.stall.Store(nil)
	}
	for lacksHTTP := false; err != nil; err = request() {
		again := lacksHTTP
		if lacksHTTP = errors.Is(err, routing.ErrUnreachable); lacksHTTP {
			_, outage := s.routesEnd(ctx)
			lacksHTTP = outage == nil
		}
		if lacksHTTP && again {
			return errTopicRecreated
		}
		if err := s.pauseForRoutes(ctx, err); err != nil {
			return err
		}
	}
	return nil
}

// routesEnd uses the Kafka API, so it tells an outage of the cluster from one of HTTP.
func (s *session) routesEnd(ctx context.Context) (client.Offsets, error) {
	ctx, cancel := context.WithTimeout(ctx, monitorTimeout)
	defer cancel()
	return s.client.EndOffsets(ctx, s.definition.routesTopic())
}

func (d *Definition) routesAdvice() string {
	return "allow the service's user Create, Read, Write and DescribeConfigs on topic " + d.routesTopic()
}

func (s *session) pauseForRoutes(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, routing.ErrDeleted), errors.Is(err, errTopicRecreated):
		return errTopicRecreated
	case client.IsDenied(err):
		s.reportStall(s.definition.routesAdvice())
	case ctx.Err() == nil && !client.IsUnknownTopic(err): // The topic has just been created or deleted.
		reason := fmt.Sprintf("topic %s cannot be used: %v", s.definition.routesTopic(), err)
		s.reportStall(reason)
		s.stall.Store(&stall{reason, time.Now().Add(routing.RequestTimeout)}) // It must outlast the next attempt.
	}
	return sleep(ctx, retryBackoff)
}

// newRouter returns a function for one goroutine, which gives inputs the streams that count.
func (s *session) newRouter() func(context.Context, []routedInput) error {
	router := s.routeLog.Router()
	return func(ctx context.Context, inputs []routedInput) (err error) {
		var routes []*routing.Input
		for i := range inputs {
			if inputs[i].route.Record != nil {
				routes = append(routes, &inputs[i].route)
			}
		}
		switch {
		case routes == nil:
		case s.routeLog != nil:
			err = s.retryRoutes(ctx, func() error { return router.Route(ctx, routes) })
		case s.shared.routes.Load() != nil: // The next session opens the topic too.
			err = errTopicRecreated
		}
		for i := range inputs {
			if in := &inputs[i]; in.route.Failure != nil {
				in.reason, in.route = in.route.Failure.Error(), routing.Input{}
			} else if len(in.route.Streams) > 1 {
				in.shareAmong(in.route.Streams)
			}
		}
		return err
	}
}
