package gateway

import (
	"context"

	"github.com/stela-db/stela/server/broker"
	"github.com/stela-db/stela/server/eventstore"
)

// brokerAPI has the broker's functions for streams and health. Tests replace them to produce any result.
type brokerAPI struct {
	ready func() error
	// awaitMetadata returns when the node knows the users and ACLs that there were when it started, or ctx ends.
	awaitMetadata func(ctx context.Context)
	append        func(context.Context, *eventstore.AppendRequest) (eventstore.AppendResult, error)
	read          func(context.Context, *eventstore.ReadRequest) (eventstore.Slice, error)
}

func newBrokerAPI(b *broker.Broker) brokerAPI {
	return brokerAPI{ready: b.Ready, awaitMetadata: b.AwaitMetadata, append: b.Streams().Append, read: b.Streams().Read}
}
