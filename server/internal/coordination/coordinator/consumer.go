package coordinator

import (
	"context"
	"fmt"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/coordination/group"
)

// topics returns the cluster's topics as they are now.
func (c *Coordinator) topics() topics {
	return topics{view: c.config.Metadata.View(), expressions: &c.expressions}
}

// heartbeat handles a member of the newer protocol. Nodes of an older release could not apply the records, so until all know them,
// clients are told to use the older protocol.
func (c *Coordinator) heartbeat(ctx context.Context, r *group.ConsumerHeartbeat) (group.Response, error) {
	current := c.topics()
	switch {
	case c.config.Metadata.NotFoundError(nil) != nil: // this node may know neither all topics nor the feature level yet
		return nil, apierr.ErrCoordinatorLoading
	case !current.view.Supports(meta.ConsumerProtocol):
		return nil, fmt.Errorf("consumer protocol: %w", apierr.ErrUnsupported)
	case !c.config.Supports(meta.ConsumerProtocol): // the shard is about to reach the level
		return nil, apierr.ErrCoordinatorLoading
	}
	c.expressions.refresh(current)
	if r.Expression != nil && *r.Expression != "" {
		if _, err := current.Match(*r.Expression); err != nil {
			return nil, err
		}
	}
	return c.submit(ctx, r)
}
