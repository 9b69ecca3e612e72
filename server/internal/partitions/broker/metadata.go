package broker

import (
	"context"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/controller"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// Metadata returns this node's controller, through which front ends change topics, configs and
// access rules and get producer ids. The broker starts and closes it.
func (b *Broker) Metadata() *controller.Controller { return b.controller }

// View returns the cluster's metadata as this node knows it.
func (b *Broker) View() *meta.View { return b.controller.View() }

// ConfirmMetadata returns nil once View has every change that was acknowledged before the call.
func (b *Broker) ConfirmMetadata(ctx context.Context) error {
	_, err := b.controller.ConfirmedView(ctx)
	return err
}

// Stretch adapts a wait that includes an election to the heartbeat timeout, as replication.Node.Stretch does.
func (b *Broker) Stretch(wait time.Duration) time.Duration { return b.config.Replication.Stretch(wait) }

// CheckQuorum returns an error that wraps ErrLeaderNotAvailable if this node knows no controller and
// reaches too few nodes to elect one.
func (b *Broker) CheckQuorum() error {
	if missing := b.config.Replication.Group(record.Metadata).MissingVoters(); missing != "" {
		return fmt.Errorf("%s: %w", missing, apierr.ErrLeaderNotAvailable)
	}
	return nil
}
