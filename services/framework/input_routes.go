package framework

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/internal/routing"
)

func (d *Definition) routesTopic() string {
	return strings.TrimSuffix(d.checkpointTopic(), "-checkpoints") + "-input-routes"
}

// A routedInput is a decoded record with its streams.
type routedInput struct {
	Input

	reason   string        // why it has to be parked
	route    routing.Input // has no Record if no reaction has chosen streams
	isOthers bool          // It was not decoded, because its stream belongs to another instance.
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

// An inputRouter gives inputs the streams on which all instances agree.
type inputRouter struct {
	*env
	topics *topicView
	shared *sharedLog

	// Both fields are final once open has returned.
	log    *routing.Log // nil without reactions or permissions
	cohort string       // the same for all instances that are known to choose the same streams
}

func (d *Definition) hasRoutes() bool { return d.Topic != "" && len(d.reactions()) > 0 }

// open runs once the state has caught up. Earlier releases could do without permissions for the
// topic, and mostly without HTTP, so a service that has never had routes goes on without them.
func (ir *inputRouter) open(ctx context.Context, identity string) (err error) {
	d := ir.definition
	config := routing.Config{
		Client: ir.client, Logger: ir.logger.With("service", d.Name), Topic: d.routesTopic(), ServiceID: ir.topics.id(d.Topic),
		Reactions: map[string]routing.Reaction{},
	}
	for r, name := range ir.core.names {
		config.Reactions[name] = routing.Reaction{Topic: r.Topic, Rule: d.rules[r.Declared()]}
	}
	if !d.hasRoutes() {
		return nil
	}
	ir.cohort = identity // Without stored routes, no other instance is known to agree.
	announced := ir.shared.Routes()
	config.MustExist = announced != nil && announced.TopicID == config.ServiceID
	defer ir.notices.stall.Store(nil)
	for lacksHTTP := false; ; {
		switch ir.log, err = routing.Open(ctx, config); {
		case err == nil:
			ir.cohort = ir.log.ID()
			return ir.announce(ctx)
		case ir.shared.Routes() != nil:
		case client.IsDenied(err):
			ir.runWithoutRoutes(err, d.routesAdvice())
			return nil
		case errors.Is(err, routing.ErrUnreachable) && lacksHTTP:
			ir.runWithoutRoutes(err, "give --http the addresses of the nodes")
			return nil
		}
		if lacksHTTP = errors.Is(err, routing.ErrUnreachable); lacksHTTP {
			end, outage := ir.end(ctx)
			lacksHTTP = outage == nil && end.Events() == 0 // The announcement goes when the checkpoints are deleted.
		}
		if err := ir.pause(ctx, err); err != nil {
			return err
		}
	}
}

func (ir *inputRouter) announce(ctx context.Context) error {
	now := checkpoints.Routes{ID: ir.log.ID(), TopicID: ir.topics.id(ir.definition.Topic)}
	if before := ir.shared.Routes(); before != nil && *before == now {
		return nil
	}
	return ir.shared.awaitPublished(ctx, []checkpoints.Entry{{Routes: &now}})
}

func (ir *inputRouter) runWithoutRoutes(cause error, advice string) {
	detail := "instances cannot divide the inputs, nor change their streams: " + advice + ", and restart"
	ir.notices.warning.CompareAndSwap(nil, &detail)
	ir.logger.Warn("the routes of inputs are not stored", "service", ir.definition.Name, "detail", detail, "error", cause)
}

// retry repeats a request about the routes until it succeeds, or the session has to end. An instance
// that has lost only HTTP starts over, which leaves its partitions to the others.
func (ir *inputRouter) retry(ctx context.Context, request func() error) error {
	err := request()
	if err != nil {
		defer ir.notices.stall.Store(nil)
	}
	for lacksHTTP := false; err != nil; err = request() {
		again := lacksHTTP
		if lacksHTTP = errors.Is(err, routing.ErrUnreachable); lacksHTTP {
			_, outage := ir.end(ctx)
			lacksHTTP = outage == nil
		}
		if lacksHTTP && again {
			return restart("the nodes do not respond over HTTP")
		}
		if err := ir.pause(ctx, err); err != nil {
			return err
		}
	}
	return nil
}

// end uses the Kafka API, so it tells an outage of the cluster from one of HTTP.
func (ir *inputRouter) end(ctx context.Context) (client.Offsets, error) {
	ctx, cancel := context.WithTimeout(ctx, monitorTimeout)
	defer cancel()
	return ir.client.EndOffsets(ctx, ir.definition.routesTopic())
}

func (d *Definition) routesAdvice() string {
	return "allow the service's user Create, Read, Write and DescribeConfigs on topic " + d.routesTopic()
}

func (ir *inputRouter) pause(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, routing.ErrDeleted):
		return recreated(ir.definition.routesTopic())
	case client.IsDenied(err):
		ir.notices.reportStall(ir.definition.routesAdvice())
	case ctx.Err() == nil && !client.IsUnknownTopic(err): // The topic has just been created or deleted.
		reason := fmt.Sprintf("topic %s cannot be used: %v", ir.definition.routesTopic(), err)
		ir.notices.reportStall(reason)
		ir.notices.stall.Store(&stall{reason, time.Now().Add(routing.RequestTimeout)}) // It must outlast the next attempt.
	}
	return sleep(ctx, retryBackoff)
}

// newRouter returns a function for one goroutine, which gives inputs the streams that count.
func (ir *inputRouter) newRouter() func(context.Context, []routedInput) error {
	router := ir.log.Router()
	return func(ctx context.Context, inputs []routedInput) (err error) {
		var routes []*routing.Input
		for i := range inputs {
			if inputs[i].route.Record != nil {
				routes = append(routes, &inputs[i].route)
			}
		}
		switch {
		case routes == nil:
		case ir.log != nil:
			err = ir.retry(ctx, func() error { return router.Route(ctx, routes) })
		case ir.shared.Routes() != nil: // The next session opens the topic too.
			err = restart("another instance has begun to store routes")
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
