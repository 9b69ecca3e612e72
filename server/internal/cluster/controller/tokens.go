package controller

import (
	"strconv"
	"strings"
	"time"

	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// maxTokenCheck bounds the interval to what a timer can wait for.
const maxTokenCheck = 365 * 24 * time.Hour

// runTokenRemoval removes expired delegation tokens whenever this node leads the metadata, until Close. They stop working by
// themselves; this makes room.
func (c *Controller) runTokenRemoval() {
	text := strings.TrimSpace(c.View().BrokerValue(meta.KeyDelegationTokenCheckMs))
	interval, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		c.config.Logger.Error("expired delegation tokens stay", "config", meta.KeyDelegationTokenCheckMs, "error", err)
		return
	}
	ticker := time.NewTicker(time.Duration(min(interval, maxTokenCheck.Milliseconds())) * time.Millisecond)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-c.ctx.Done():
			return
		}
		now, known := c.config.Clock.LowerBound()
		if !known || !c.isLeading() {
			continue
		}
		if expired := c.View().Access().ExpiredTokens(now); len(expired) > 0 {
			if result := c.submitLocal(c.ctx, &meta.AlterAccess{Rows: expired}); result.err != nil {
				c.config.Logger.Debug("expired delegation tokens stay for now", "error", result.err)
			}
		}
	}
}
