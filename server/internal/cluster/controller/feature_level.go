package controller

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

const (
	// levelRetryBackoff is the pause before the nodes are asked again.
	levelRetryBackoff = time.Second
	// levelTimeout bounds the wait for their answers.
	levelTimeout = 2 * time.Second
)

// AgreedLevel returns the level that data shards may be raised to. A node that is alone has nobody to agree with.
func (c *Controller) AgreedLevel() uint32 {
	if len(c.config.Replication.Roster().Nodes()) == 1 {
		return max(c.View().Level(), c.config.Level)
	}
	return c.View().Level()
}

// runLevelUpgrades raises the level of the metadata whenever this node leads it and all nodes know a newer one, until Close.
func (c *Controller) runLevelUpgrades() {
	var missing []int32 // the nodes that were logged last
	warned := false
	for c.ctx.Err() == nil {
		changed := c.watch()
		if level := c.View().Level(); level > c.config.Level && !warned {
			c.config.Logger.Warn("the feature level is already above the held one, and cannot be lowered: do not downgrade", "level", level, "held", c.config.Level)
			warned = true
		}
		if !c.isLeading() || c.View().Level() >= c.config.Level {
			missing = nil
			select {
			case <-changed:
			case <-c.ctx.Done():
			}
			continue
		}
		level, without := c.commonLevel()
		if level > c.View().Level() {
			if response := c.submitLocal(c.ctx, &meta.RaiseLevel{Level: level}); response.err == nil {
				c.config.Logger.Info("feature level raised: nodes with a lower one cannot join any more", "level", level)
				continue
			}
		} else if !slices.Equal(missing, without) {
			c.config.Logger.Info("feature level unchanged until these nodes are upgraded and do not hold it", "level", c.View().Level(), "nodes", without)
			missing = without
		}
		timer := time.NewTimer(levelRetryBackoff)
		select {
		case <-timer.C:
		case <-c.ctx.Done():
			timer.Stop()
		}
	}
}

func (c *Controller) isLeading() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leading
}

// commonLevel returns the newest level that all nodes know, and the nodes that know less than this one. A node that
// does not answer counts as level 0, since it may come back with any release.
func (c *Controller) commonLevel() (level uint32, outdated []int32) {
	ctx, cancel := context.WithTimeout(c.ctx, levelTimeout)
	defer cancel()
	type answer struct {
		node  int32
		level uint32
	}
	nodes := c.config.Replication.Roster().Nodes()
	responses := make(chan answer, len(nodes))
	for _, node := range nodes {
		if node == c.config.Node {
			responses <- answer{node, c.config.Level}
			continue
		}
		c.running.Go(func() { // ends with ctx
			known, err := c.queryFeatureLevel(ctx, node)
			if err != nil {
				c.config.Logger.Debug("cannot read feature level of node", "node", node, "error", err)
			}
			responses <- answer{node, known}
		})
	}
	level = c.config.Level
	for range nodes {
		a := <-responses
		if a.level < c.config.Level {
			outdated = append(outdated, a.node)
		}
		level = min(level, a.level)
	}
	slices.Sort(outdated)
	return level, outdated
}

// queryFeatureLevel returns the newest level that another node knows, 0 with an error.
func (c *Controller) queryFeatureLevel(ctx context.Context, node int32) (uint32, error) {
	b, err := c.config.Replication.Call(ctx, node, kinds.CallFeatureLevel, nil)
	if err != nil {
		return 0, err
	}
	if len(b) < 4 {
		return 0, fmt.Errorf("feature level of %d bytes: %w", len(b), record.ErrCorrupt)
	}
	return binary.LittleEndian.Uint32(b), nil
}

// handleFeatureLevel responds with the newest level that this node knows. Releases before level 1
// respond with an error.
func (c *Controller) handleFeatureLevel(context.Context, int32, []byte) ([]byte, error) {
	if c.config.Level == 0 {
		return nil, apierr.ErrUnsupported
	}
	return binary.LittleEndian.AppendUint32(nil, c.config.Level), nil
}
