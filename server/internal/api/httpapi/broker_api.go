package httpapi

import (
	"context"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/events/eventstore"
	"github.com/stela-db/stela/server/internal/events/subscription"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// brokerAPI has the broker's functions that tests replace to produce any result.
type brokerAPI struct {
	streamStore
	ready func() error
	// awaitMetadata returns when the node knows the users and ACLs that there were when it started, or ctx ends.
	awaitMetadata func(ctx context.Context)
}

// A streamStore has the broker's functions for streams.
type streamStore struct {
	append       func(context.Context, *eventstore.AppendRequest) (eventstore.AppendResult, error)
	convert      func(ctx context.Context, topic string) error
	isUnused     func(ctx context.Context, topic string) (bool, error)
	read         func(context.Context, *eventstore.ReadRequest) (eventstore.Slice, error)
	appliedTopic func(name string) (subscription.Topic, error)
	list         func(context.Context, *eventstore.ListRequest) (eventstore.StreamPage, error)
	appendAtomic func(context.Context, *eventstore.AtomicRequest) (eventstore.AtomicResult, error)
	truncate     func(context.Context, *eventstore.TruncateRequest) (eventstore.TruncateResult, error)
	end          func(ctx context.Context, topic string) (record.Offset, error)
	// topicID returns the ID of the topic that has this name now, or zero.
	topicID func(name string) record.TopicID
}

func newBrokerAPI(b *broker.Broker) brokerAPI {
	return brokerAPI{
		ready: b.Ready, awaitMetadata: b.Metadata().AwaitMetadata, append: withQuorum(b, b.Streams().Append), read: withQuorum(b, b.Streams().Read),
		convert: b.Metadata().ConvertTopic, isUnused: b.IsUnused, appliedTopic: b.AppliedTopic,
		list: withQuorum(b, b.Streams().List), appendAtomic: withQuorum(b, b.Streams().AppendAtomic),
		truncate: withQuorum(b, b.Streams().Truncate), end: withQuorum(b, b.Streams().End),
		topicID: func(name string) record.TopicID {
			if topic := b.View().TopicByName(name); topic != nil {
				return topic.ID
			}
			return record.TopicID{}
		},
	}
}

// withQuorum makes a call fail at once on a node that is cut off from the majority. Waiting for a
// leader there would only keep the client from trying another node.
func withQuorum[In, Out any](b *broker.Broker, call func(context.Context, In) (Out, error)) func(context.Context, In) (Out, error) {
	return func(ctx context.Context, in In) (out Out, err error) {
		if err := b.CheckQuorum(); err != nil {
			return out, err
		}
		return call(ctx, in)
	}
}
