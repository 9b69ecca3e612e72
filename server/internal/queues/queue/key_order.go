package queue

import (
	"context"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// CreatePartitions adds partitions to topics, except where that would break a queue's order per key.
// The front ends call it instead of the controller, which knows nothing of backlogs.
func (s *Service) CreatePartitions(ctx context.Context, by Caller, request *meta.CreatePartitions) (*meta.CreatePartitionsResult, error) {
	results := make([]meta.AddPartitionsResult, len(request.Topics))
	allowed, checked := &meta.CreatePartitions{ValidateOnly: request.ValidateOnly}, map[string]error{}
	for i, wanted := range request.Topics {
		err, repeated := checked[wanted.Name]
		if !repeated {
			err = s.checkKeyOrder(ctx, by, wanted)
			checked[wanted.Name] = err
		}
		if results[i] = (meta.AddPartitionsResult{Name: wanted.Name, Err: err}); err == nil {
			allowed.Topics = append(allowed.Topics, wanted)
		}
	}
	added, err := s.broker.Metadata().CreatePartitions(ctx, allowed)
	if err != nil {
		return nil, err
	}
	for i := range results {
		if results[i].Err == nil {
			results[i], added.Topics = added.Topics[0], added.Topics[1:]
		}
	}
	return &meta.CreatePartitionsResult{Topics: results}, nil
}

// checkKeyOrder fails if new partitions would let a key's next messages overtake those that wait in a queue.
func (s *Service) checkKeyOrder(ctx context.Context, by Caller, wanted meta.AddPartitions) error {
	view := s.broker.View()
	topic := view.TopicByName(wanted.Name)
	if topic == nil || topic.Options.EventStore || int(wanted.Count) <= len(topic.Partitions) {
		return nil // The controller has a better reason.
	}
	for g := range view.Groups() {
		if !g.Options.KeyOrder || !g.Restricts(topic.ID) {
			continue
		}
		described, err := s.Describe(ctx, g)
		if err != nil { // Even after a timeout, it is certain that nothing has changed.
			return fmt.Errorf("check the ordered queues of topic %s: %s: %w", topic.Name, err.Error(), apierr.ErrLeaderNotAvailable)
		}
		for _, p := range described[0].Partitions {
			if p.Backlog > 0 && p.Partition.Topic().ID == topic.ID {
				return fmt.Errorf("new partitions of topic %s would break the order of the messages in %s; stop the producers until the queue is empty, or turn its --order-by-key (%s) off: %w",
					topic.Name, s.NameFor(by, g.Name, topic), meta.KeyKeyOrder, meta.ErrPolicyViolation)
			}
		}
	}
	return nil
}
