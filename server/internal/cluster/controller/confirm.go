package controller

import (
	"context"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// confirmTimeout bounds ConfirmedView. It is long enough for the election of a controller.
const confirmTimeout = 5 * time.Second

// ConfirmedView returns a view with every change that was acknowledged before the call. View alone
// can be arbitrarily old, because a node that is cut off from the active controller can still lead
// data shards. Callers use it before they destroy data. The error wraps apierr.ErrTimedOut.
func (c *Controller) ConfirmedView(ctx context.Context) (*meta.View, error) {
	ctx, cancel := context.WithTimeout(ctx, c.config.Replication.Stretch(confirmTimeout))
	defer cancel()
	// A request that changes nothing writes nothing. The active controller of any release verifies
	// its leadership and responds with its version, for which Submit waits until a context ends.
	_, err := c.Submit(ctx, &meta.AlterConfigs{})
	if err == nil && (ctx.Err() != nil || c.ctx.Err() != nil) {
		err = fmt.Errorf("this node is behind at version %d", c.View().Version())
	}
	if err != nil {
		return nil, fmt.Errorf("%w: the controller did not confirm the metadata: %s", apierr.ErrTimedOut, err.Error())
	}
	return c.View(), nil
}
