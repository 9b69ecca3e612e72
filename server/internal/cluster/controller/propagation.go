package controller

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/internal/kinds"
)

// propagationTimeout bounds the wait for the other nodes after a change: one that hangs must not hold up the rest for long.
const propagationTimeout = 250 * time.Millisecond

// awaitPropagation waits until the other nodes that can be reached know of a change, so that a client finds on each of them
// what it created on one. Followers learn of a commit with the next entry, or only after Raft's commit timeout: the barrier
// is that entry. If all this fails, the change has succeeded nevertheless.
func (c *Controller) awaitPropagation(version uint64) {
	node := c.config.Replication
	request := binary.LittleEndian.AppendUint64(nil, version)
	ctx, cancel := context.WithTimeout(c.ctx, propagationTimeout)
	defer cancel()
	var waiting sync.WaitGroup
	for _, peer := range node.Peers() {
		if peer.Connected {
			waiting.Go(func() {
				if _, err := node.Call(ctx, peer.Node, kinds.CallAwaitVersion, request); err != nil {
					c.config.Logger.Debug("a node may not know of a change yet", "node", peer.Node, "error", err)
				}
			})
		}
	}
	if err := c.group.Barrier(ctx); err != nil {
		c.config.Logger.Debug("the other nodes learn of a change later", "error", err)
	}
	waiting.Wait()
}

// handleAwaitVersion answers when this node's view has a version, or ctx ends.
func (c *Controller) handleAwaitVersion(ctx context.Context, _ int32, request []byte) ([]byte, error) {
	if len(request) != 8 {
		return nil, fmt.Errorf("version of %d bytes: %w", len(request), apierr.ErrInvalidRequest)
	}
	c.awaitVersion(ctx, binary.LittleEndian.Uint64(request))
	return nil, ctx.Err()
}
