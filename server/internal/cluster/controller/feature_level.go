package controller

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/internal/sleep"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

const (
	// levelRetryBackoff is the pause before the nodes are asked again.
	levelRetryBackoff = time.Second
	// levelTimeout bounds the wait for their answers.
	levelTimeout = 2 * time.Second
)

// errBelowFloor makes a request wait until the level has been raised.
var errBelowFloor = fmt.Errorf("the metadata has not reached feature level %d yet; if that lasts, start or remove the nodes that are down, "+
	"or upgrade the others: %w", meta.FloorLevel, apierr.ErrNotController)

// AgreedLevel returns the level that data shards may be raised to. A node that is alone has nobody to agree with.
func (c *Controller) AgreedLevel() uint32 {
	if len(c.config.Replication.Roster().Nodes()) == 1 {
		return max(c.View().Level(), c.config.Level)
	}
	return c.View().Level()
}

// AwaitFeature gives a new cluster the moment that it needs to agree on its feature level, and
// reports whether the cluster has the feature.
func (c *Controller) AwaitFeature(ctx context.Context, feature meta.Feature) bool {
	ctx, cancel := context.WithTimeout(ctx, levelTimeout)
	defer cancel()
	for changed := c.watch(); !c.View().Supports(feature); changed = c.watch() {
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		case <-c.ctx.Done():
			return false
		}
	}
	return true
}

// AwaitFloor gives a new cluster a moment, and returns an error unless the metadata is at meta.FloorLevel. No
// client may be served until then.
func (c *Controller) AwaitFloor(ctx context.Context) error {
	if c.View().IsAtFloor() || c.AwaitFeature(ctx, meta.Feature(meta.FloorLevel)) {
		return nil
	}
	return fmt.Errorf("the node is waiting for its cluster to form, or to reach feature level %d: %w", meta.FloorLevel, apierr.ErrLeaderNotAvailable)
}

// reachFloor returns when the metadata is at meta.FloorLevel, or at Close. Until then every node looks for peers
// that could not follow, and returns an error while its operator can still go back to their release.
//
// The leader does not wait for nodes that are down. It does hear a majority first, which it needs for the commit
// anyway, because older nodes may have elected it.
func (c *Controller) reachFloor() error {
	for changed := c.watch(); c.ctx.Err() == nil && !c.View().IsAtFloor(); changed = c.watch() {
		leads := c.isLeading()
		levels := c.queryLevels()
		if older := levels.below(meta.FloorLevel); len(older) > 0 && !c.View().IsAtFloor() {
			return fmt.Errorf("nodes %v run a release before 0.8.0, or hold a feature level below %d: start this node with its previous release, "+
				"and first upgrade all nodes to 0.8.0 or remove their --hold-feature-level; or stop all nodes and upgrade them together", older, meta.FloorLevel)
		}
		if !leads || !levels.hasMajorityOf(c.config.Replication.Roster().Voters()) || !c.raiseLevel(max(meta.FloorLevel, levels.common())) {
			c.backoff(changed)
		}
	}
	return nil
}

// runLevelUpgrades brings the metadata to the floor, and then raises its level whenever this node leads it and all
// nodes know a newer one, until Close.
func (c *Controller) runLevelUpgrades() {
	if err := c.reachFloor(); err != nil {
		c.config.Fatal(err)
		return
	}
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
		levels := c.queryLevels()
		if levels.common() > c.View().Level() {
			if c.raiseLevel(levels.common()) {
				continue
			}
		} else if without := slices.Concat(levels.below(c.config.Level), levels.silent); !slices.Equal(missing, without) {
			c.config.Logger.Info("feature level unchanged until these nodes are upgraded and do not hold it", "level", c.View().Level(), "nodes", without)
			missing = without
		}
		_ = sleep.For(c.ctx, levelRetryBackoff) // The loop ends with the context.
	}
}

// raiseLevel reports whether it has succeeded.
func (c *Controller) raiseLevel(level uint32) bool {
	err := c.submitLocal(c.ctx, &meta.RaiseLevel{Level: level}).err
	if err == nil {
		c.config.Logger.Info("feature level raised: nodes with a lower one cannot join any more", "level", level)
	}
	return err == nil
}

func (c *Controller) isLeading() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leading
}

// nodeLevels are the newest feature levels that the nodes know and do not hold back.
type nodeLevels struct {
	known  map[int32]uint32 // includes this node
	silent []int32          // the nodes that did not respond, in ascending order
}

// common returns the level that all nodes know. It is 0 if one is silent, since that may come back with any release.
func (l nodeLevels) common() uint32 {
	if len(l.silent) > 0 {
		return 0
	}
	return slices.Min(slices.Collect(maps.Values(l.known)))
}

// below returns the nodes that have reported less than a level.
func (l nodeLevels) below(level uint32) []int32 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(l.known)), func(node int32) bool { return l.known[node] >= level })
}

func (l nodeLevels) hasMajorityOf(voters []int32) bool {
	heard := slices.DeleteFunc(slices.Clone(voters), func(node int32) bool { return slices.Contains(l.silent, node) })
	return 2*len(heard) > len(voters)
}

// queryLevels asks all nodes at once.
func (c *Controller) queryLevels() nodeLevels {
	ctx, cancel := context.WithTimeout(c.ctx, levelTimeout)
	defer cancel()
	var mu sync.Mutex // guards levels
	levels := nodeLevels{known: map[int32]uint32{c.config.Node: c.config.Level}}
	var calls sync.WaitGroup
	for _, node := range c.config.Replication.Roster().Nodes() {
		calls.Go(func() {
			level, err := c.queryLevel(ctx, node)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				levels.silent = append(levels.silent, node)
				return
			}
			levels.known[node] = level
		})
	}
	calls.Wait()
	slices.Sort(levels.silent)
	return levels
}

func (c *Controller) queryLevel(ctx context.Context, node int32) (uint32, error) {
	b, err := c.config.Replication.Call(ctx, node, kinds.CallFeatureLevel, nil)
	switch {
	case errors.Is(err, transport.ErrNoCall): // A release with levels registers the handler before it listens.
		return 0, nil
	case err != nil:
		return 0, err
	case len(b) < 4:
		return 0, fmt.Errorf("feature level of %d bytes: %w", len(b), record.ErrCorrupt)
	}
	return binary.LittleEndian.Uint32(b), nil
}

// handleFeatureLevel responds with the newest level that this node knows and agrees to.
func (c *Controller) handleFeatureLevel(context.Context, int32, []byte) ([]byte, error) {
	return binary.LittleEndian.AppendUint32(nil, c.config.Level), nil
}
