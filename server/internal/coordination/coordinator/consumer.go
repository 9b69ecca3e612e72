package coordinator

import (
	"context"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/coordination/group"
)

// topics returns the cluster's topics as they are now.
func (c *Coordinator) topics() topics {
	return topics{view: c.config.Metadata.View(), expressions: &c.expressions}
}

// heartbeat handles a member of the newer protocol.
func (c *Coordinator) heartbeat(ctx context.Context, r *group.ConsumerHeartbeat) (group.Response, error) {
	if c.config.Metadata.NotFoundError(nil) != nil { // This node may not know all topics yet.
		return nil, apierr.ErrCoordinatorLoading
	}
	current := c.topics()
	c.expressions.refresh(current)
	if r.Expression != nil && *r.Expression != "" {
		if _, err := current.Match(*r.Expression); err != nil {
			return nil, err
		}
	}
	return c.submit(ctx, r)
}
