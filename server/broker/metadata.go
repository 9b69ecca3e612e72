package broker

import (
	"context"
	"fmt"

	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/access"
	"github.com/stela-db/stela/server/meta"
)

// View returns the cluster's metadata as this node knows it.
func (b *Broker) View() *meta.View { return b.controller.View() }

// FeatureLevel returns the feature level of the cluster, as far as this node knows.
func (b *Broker) FeatureLevel() uint32 { return b.View().Level() }

// NotFoundError returns why a topic is not found: notFound, or ErrLeaderNotAvailable while this node may not know all topics yet.
func (b *Broker) NotFoundError(notFound error) error { return b.controller.NotFoundError(notFound) }

// MayOffer reports whether clients may be told of a feature: the cluster has it, or this node has just started and cannot know. Clients
// remember what a node does not offer, while they send again what it cannot do yet.
func (b *Broker) MayOffer(f meta.Feature) bool {
	return b.View().Supports(f) || b.NotFoundError(nil) != nil
}

// AwaitMetadata waits until this node's metadata is as new as the cluster's was when the node started, or ctx ends.
func (b *Broker) AwaitMetadata(ctx context.Context) { b.controller.AwaitMetadata(ctx) }

// ConfirmMetadata returns nil once View has every change that was acknowledged before the call.
func (b *Broker) ConfirmMetadata(ctx context.Context) error {
	_, err := b.controller.ConfirmedView(ctx)
	return err
}

// CheckQuorum returns an error that wraps ErrLeaderNotAvailable if this node knows no controller and
// reaches too few nodes to elect one.
func (b *Broker) CheckQuorum() error {
	if missing := b.config.Replication.Group(record.Metadata).MissingVoters(); missing != "" {
		return fmt.Errorf("%s: %w", missing, ErrLeaderNotAvailable)
	}
	return nil
}

// AutoCreate returns a topic, and creates it if it does not exist and Settings.AutoCreate allows it.
func (b *Broker) AutoCreate(ctx context.Context, name string) (*meta.Topic, error) {
	return b.controller.AutoCreate(ctx, name)
}

// CreateTopics creates topics. When it returns, this node knows them.
func (b *Broker) CreateTopics(ctx context.Context, request *meta.CreateTopics) (*meta.CreateTopicsResult, error) {
	return b.controller.CreateTopics(ctx, request)
}

// DeleteTopics deletes topics. When it returns, this node knows that they are gone.
func (b *Broker) DeleteTopics(ctx context.Context, request *meta.DeleteTopics) (*meta.DeleteTopicsResult, error) {
	return b.controller.DeleteTopics(ctx, request)
}

// CreatePartitions adds partitions to topics. When it returns, this node knows them.
func (b *Broker) CreatePartitions(ctx context.Context, request *meta.CreatePartitions) (*meta.CreatePartitionsResult, error) {
	return b.controller.CreatePartitions(ctx, request)
}

// AlterConfigs replaces all configs of resources. When it returns, this node knows them.
func (b *Broker) AlterConfigs(ctx context.Context, request *meta.AlterConfigs) (*meta.AlterConfigsResult, error) {
	return b.controller.AlterConfigs(ctx, request)
}

// IncrementalAlterConfigs changes single configs of resources. When it returns, this node knows them.
func (b *Broker) IncrementalAlterConfigs(ctx context.Context, request *meta.IncrementalAlterConfigs) (*meta.AlterConfigsResult, error) {
	return b.controller.IncrementalAlterConfigs(ctx, request)
}

// AlterAccess changes users and ACLs. When it returns, this node knows them.
func (b *Broker) AlterAccess(ctx context.Context, changed ...access.Row) error {
	return b.controller.AlterAccess(ctx, changed...)
}

// InitProducerID returns a producer id that nobody else has, with epoch 0.
func (b *Broker) InitProducerID(ctx context.Context) (id int64, epoch int16, err error) {
	return b.controller.InitProducerID(ctx)
}
