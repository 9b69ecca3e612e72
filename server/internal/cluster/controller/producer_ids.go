package controller

import (
	"context"
	"sync"

	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// producerIDs gives out the ids of a block that the active controller allocated to this node.
type producerIDs struct {
	mu    sync.Mutex // guards block
	block meta.ProducerIDBlock
}

// next returns the next id of the block, if there is one.
func (p *producerIDs) next() (int64, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.block.Count == 0 {
		return -1, false
	}
	id := p.block.First
	p.block.First++
	p.block.Count--
	return id, true
}

// InitProducerID returns a producer id that nobody else has, with epoch 0.
func (c *Controller) InitProducerID(ctx context.Context) (id int64, epoch int16, err error) {
	if id, ok := c.producerIDs.next(); ok {
		return id, 0, nil
	}
	block, err := submitAs[meta.ProducerIDBlock](ctx, c, &meta.AllocateProducerIDs{Node: c.config.Node})
	if err != nil {
		return -1, -1, err
	}
	// Of two callers that asked at once, each takes an id of its own block. The remainder of one block is never used.
	c.producerIDs.mu.Lock()
	c.producerIDs.block = meta.ProducerIDBlock{First: block.First + 1, Count: block.Count - 1}
	c.producerIDs.mu.Unlock()
	return block.First, 0, nil
}
