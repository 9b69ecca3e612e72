package framework

import (
	"cmp"
	"context"

	"github.com/stela-db/stela/client"
	"github.com/stela-db/stela/services/internal/routing"
)

// noteGaps records which inputs a term skips although they may have no routes. It must run before the
// term writes checkpoints, which hide that.
func (s *session) noteGaps(ctx context.Context, t *term) error {
	if s.routeLog == nil {
		return nil
	}
	t.routesID = s.routeLog.ID()
	for _, c := range t.checkpoints {
		if c.RoutesID == t.routesID {
			continue
		}
		for _, topic := range s.definition.Inputs {
			advance := func() error { return s.routeLog.AdvanceGap(ctx, topic, t.topicIDs[topic], routing.Gap{To: c.Offsets}) }
			if err := s.retryRoutes(ctx, advance); err != nil {
				return err
			}
		}
	}
	return nil
}

// fillGaps stores the routes that earlier inputs lack. It returns when that is done or ctx ends.
func (s *session) fillGaps(ctx context.Context, t *term) {
	for _, topic := range s.definition.Inputs {
		if s.routeLog.Gap(t.topicIDs[topic]).IsEmpty() {
			continue
		}
		s.logger.Info("storing the routes of earlier inputs", "service", s.definition.Name, "topic", topic)
		if err := s.retryRoutes(ctx, func() error { return s.fillGap(ctx, topic, t.topicIDs[topic]) }); err != nil {
			if ctx.Err() == nil {
				s.fail(err)
			}
			return
		}
		s.logger.Info("stored the routes of earlier inputs", "service", s.definition.Name, "topic", topic)
	}
}

func (s *session) fillGap(ctx context.Context, topic, topicID string) error {
	start, startErr := s.client.StartOffsets(ctx, topic)
	end, err := s.client.EndOffsets(ctx, topic)
	if err := cmp.Or(startErr, err); err != nil {
		return err
	}
	gap, route := s.routeLog.Gap(topicID), s.newRouter()
	to := combine(end, gap.To, lower)
	from := combine(to, combine(start, gap.From, higher), lower)
	var inputs []routedInput
	err = s.client.Replay(ctx, client.ReplayRequest{From: from, To: to, Visit: func(r client.Record) (err error) {
		if !r.Marker && !s.core.ignores(&r) {
			inputs = append(inputs, s.core.propose(&r, topicID))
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
	return s.routeLog.AdvanceGap(ctx, topic, topicID, routing.Gap{From: gap.To})
}
