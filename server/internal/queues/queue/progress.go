package queue

import (
	"context"
	"fmt"
	"slices"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/cluster/rpc"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/queues/delivery"
)

// maxProgressBytes is where a response to CallQueueProgress ends, which leaves room for one large progress.
const maxProgressBytes = rpc.MaxBytes / 8

// Progress returns a queue's progress by topic and partition. It includes the dead letters once a redrive has read them.
//
//	item:   queue
//	result: record.Progress, or nothing if the response is full
func (s *Service) Progress(ctx context.Context, g *meta.Group) (map[string][]record.Progress, error) {
	found := map[string][]record.Progress{}
	var missing []*broker.Partition
	for _, subscription := range g.Subscriptions {
		topic := s.broker.View().TopicByID(subscription.Topic)
		if topic == nil || subscription.Redrive && topic.Name != g.Options.DeadLetterTopic {
			continue
		}
		partitions, err := s.partitionsOf(topic)
		if err != nil {
			return nil, err
		}
		found[topic.Name], missing = make([]record.Progress, len(partitions)), append(missing, partitions...)
	}
	type item struct {
		*broker.Partition
		encoded []byte
	}
	items := make([]*item, len(missing))
	for i, p := range missing {
		items[i] = &item{Partition: p}
	}
	for rest := slices.Clone(items); len(rest) > 0; rest = slices.DeleteFunc(rest, func(i *item) bool { return len(i.encoded) > 0 }) {
		err := callEach(ctx, s, kinds.CallQueueProgress, rest,
			func(i *item) *broker.Partition { return i.Partition },
			func(w *rpc.Writer, _ *item) { writeText(w, g.Name) },
			func(r *rpc.Reader, i *item) { i.encoded = r.Bytes() })
		if err != nil {
			return nil, err
		}
	}
	for _, i := range items {
		progress, err := record.ParseProgress(i.encoded)
		if err != nil {
			return nil, err
		}
		progress.Redrives = !g.Consumes(i.Topic().ID)
		found[i.Topic().Name][i.Number()] = progress
	}
	return found, nil
}

func (s *Service) handleProgress(ctx context.Context, _ *leadership, r *rpc.Reader, w *rpc.Writer) error {
	return s.handleEach(r, func(p *broker.Partition) error {
		var encoded []byte
		_, err := s.use(ctx, readText(r), p, func(a *active) error {
			if len(*w) < maxProgressBytes {
				progress := a.state.Progress()
				encoded = progress.Append(nil)
			}
			return nil
		})
		w.Bytes(encoded)
		return err
	})
}

// SetProgress is Reset to the progress that the queue has made in the original of some partitions. The reset to
// the first unsettled records comes first, so after a failure the queue repeats records but skips none.
//
//	item:   queue, record.Progress
//	result: nothing
func (s *Service) SetProgress(ctx context.Context, by Caller, name string, all map[*meta.Topic]map[int32]record.Progress) error {
	offsets, letters := map[*meta.Topic]map[int32]record.Offset{}, map[*meta.Topic]bool{}
	for topic, partitions := range all {
		offsets[topic] = map[int32]record.Offset{}
		for number, p := range partitions {
			if err := delivery.CheckProgress(&p); err != nil {
				return fmt.Errorf("%w: %w", err, apierr.ErrInvalidRequest)
			}
			offsets[topic][number], letters[topic] = p.First(), letters[topic] || p.Redrives
		}
		if letters[topic] && topic.Name != s.broker.View().Group(name).Options.DeadLetterTopic {
			return fmt.Errorf("topic %s is not the queue's dead-letter topic: %w", topic.Name, apierr.ErrInvalidRequest)
		}
	}
	if err := s.reset(ctx, by, name, offsets, letters); err != nil {
		return err
	}
	for topic, partitions := range all {
		for number, p := range partitions {
			if p.First() == p.End() {
				continue
			}
			partition, err := s.broker.PartitionOf(topic, number)
			if err == nil { // One progress can fill a call.
				err = callEach(ctx, s, kinds.CallQueueAdopt, []*broker.Partition{partition},
					func(p *broker.Partition) *broker.Partition { return p },
					func(w *rpc.Writer, _ *broker.Partition) {
						writeText(w, name)
						w.Bytes(p.Append(nil))
					},
					func(*rpc.Reader, *broker.Partition) {})
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Service) handleAdopt(ctx context.Context, l *leadership, r *rpc.Reader, _ *rpc.Writer) error {
	return s.handleEach(r, func(p *broker.Partition) error {
		name := readText(r)
		progress, err := record.ParseProgress(r.Bytes())
		if err != nil {
			return errMalformed
		}
		last, err := s.use(ctx, name, p, func(a *active) error {
			a.state.Adopt(&progress, a.end)
			return nil
		})
		if err != nil {
			return err
		}
		return last.wait(ctx)
	})
}
