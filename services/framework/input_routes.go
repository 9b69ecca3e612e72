package framework

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/framework/internal/checkpoints"
	"github.com/stela-db/stela/services/framework/internal/inputs"
	"github.com/stela-db/stela/services/framework/internal/routing"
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

// An inputRouter connects the routes of inputs to a session.
type inputRouter struct {
	*inputs.Routes
	*env
	topics *topicView
	shared *sharedLog
}

func newInputRouter(e *env, topics *topicView, shared *sharedLog) *inputRouter {
	ir := &inputRouter{env: e, topics: topics, shared: shared}
	ir.Routes = inputs.NewRoutes(ir)
	return ir
}

func (d *Definition) hasRoutes() bool { return d.Topic != "" && len(d.reactions()) > 0 }

// open runs once the state has caught up.
func (ir *inputRouter) open(ctx context.Context, identity string) error {
	d := ir.definition
	if !d.hasRoutes() {
		return nil
	}
	config := routing.Config{
		Client: ir.client, Logger: ir.logger.With("service", d.Name), Topic: d.routesTopic(), ServiceID: ir.topics.id(d.Topic),
		Reactions: map[string]routing.Reaction{},
	}
	for r, name := range ir.core.names {
		config.Reactions[name] = routing.Reaction{Topic: r.Topic, Rule: d.rules[r.Declared()]}
	}
	return ir.Open(ctx, config, identity)
}

// These methods implement inputs.Session.

func (ir *inputRouter) Announced() *checkpoints.Routes { return ir.shared.Routes() }
func (ir *inputRouter) Resume()                        { ir.notices.stall.Store(nil) }
func (ir *inputRouter) Warn(detail string)             { ir.notices.warning.CompareAndSwap(nil, &detail) }
func (ir *inputRouter) Restart(reason string) error    { return restart(reason) }

func (ir *inputRouter) Announce(ctx context.Context, routes checkpoints.Routes) error {
	return ir.shared.awaitPublished(ctx, []checkpoints.Entry{{Routes: &routes}})
}

func (ir *inputRouter) Stall(reason string, longer time.Duration) {
	ir.notices.reportStall(reason)
	ir.notices.stall.Store(&stall{reason, time.Now().Add(longer)})
}

// newRouter returns a function for one goroutine, which gives inputs the streams that count.
func (ir *inputRouter) newRouter() func(context.Context, []routedInput) error {
	route := ir.NewRouter()
	return func(ctx context.Context, batch []routedInput) error {
		var routes []*routing.Input
		for i := range batch {
			if batch[i].route.Record != nil {
				routes = append(routes, &batch[i].route)
			}
		}
		err := route(ctx, routes)
		for i := range batch {
			if in := &batch[i]; in.route.Failure != nil {
				in.reason, in.route = in.route.Failure.Error(), routing.Input{}
			} else if len(in.route.Streams) > 1 {
				in.shareAmong(in.route.Streams)
			}
		}
		return err
	}
}
