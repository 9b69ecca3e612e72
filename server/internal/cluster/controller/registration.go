package controller

import (
	"context"
	"fmt"
	"time"

	"github.com/stela-db/stela/internal/apierr"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// registerTimeout bounds one attempt to register.
const registerTimeout = 5 * time.Second

// register keeps this node's entry in the metadata up to date, until Close. It submits at least one registration: once
// this node has the outcome, its view is as new as the leader's was when the node started.
func (c *Controller) register() {
	self := c.localBroker()
	for c.ctx.Err() == nil {
		changed := c.watch()
		if c.caughtUp.Load() && c.isRegistered(&self) {
			select {
			case <-changed:
			case <-c.ctx.Done():
			}
			continue
		}
		ctx, cancel := context.WithTimeout(c.ctx, registerTimeout)
		_, err := c.Submit(ctx, &meta.RegisterBroker{Broker: self})
		if err == nil && ctx.Err() == nil {
			c.markCaughtUp()
		}
		cancel()
		if err != nil && c.ctx.Err() == nil {
			c.config.Logger.Info("node is not registered yet", "node", self.Node, "error", err)
			c.backoff(changed)
		}
	}
}

// markCaughtUp notes that the view is as new as the leader's was at the start.
func (c *Controller) markCaughtUp() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.caughtUp.Store(true)
	c.notifyWatchers()
}

// NotFoundError returns the error for a topic or partition that the view does not have: notFound, or
// ErrLeaderNotAvailable while this node may not know all topics yet. Consumers give up on a topic that does not exist.
func (c *Controller) NotFoundError(notFound error) error {
	if c.caughtUp.Load() {
		return notFound
	}
	return apierr.ErrLeaderNotAvailable
}

// AwaitMetadata waits until this node's metadata is as new as the leader's was when the node started, or ctx ends. Until
// then it may lack topics (see NotFoundError), or be below meta.FloorLevel.
func (c *Controller) AwaitMetadata(ctx context.Context) {
	for !c.caughtUp.Load() {
		changed := c.watch()
		if c.caughtUp.Load() {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		case <-c.ctx.Done():
			return
		}
	}
}

// CheckCaughtUp is AwaitMetadata for a caller that needs all topics. It returns an error if some may be missing.
func (c *Controller) CheckCaughtUp(ctx context.Context) error {
	c.AwaitMetadata(ctx)
	if !c.caughtUp.Load() {
		return fmt.Errorf("the node has not caught up with its cluster since its start: %w", apierr.ErrLeaderNotAvailable)
	}
	return nil
}

// backoff waits for a change, but not for long.
func (c *Controller) backoff(changed <-chan struct{}) {
	timer := time.NewTimer(retryBackoff)
	defer timer.Stop()
	select {
	case <-changed:
	case <-timer.C:
	case <-c.ctx.Done():
	}
}

// localBroker returns this node as clients are to know it.
func (c *Controller) localBroker() meta.Broker {
	config := &c.config
	return meta.Broker{
		Node: config.Node, Incarnation: config.Replication.Incarnation(), Rack: config.BrokerConfigs[meta.KeyBrokerRack],
		Listeners: config.Listeners, HTTPAddress: config.HTTPAddress,
	}
}

func (c *Controller) isRegistered(self *meta.Broker) bool {
	b := c.View().Broker(self.Node)
	return b != nil && b.Equal(self)
}

// Ready returns nil when the metadata is usable and this node registered, else the reason.
func (c *Controller) Ready() error {
	if c.group.Leader().Node < 0 {
		return fmt.Errorf("metadata: %w", apierr.ErrLeaderNotAvailable)
	}
	if !c.View().IsAtFloor() {
		return errBelowFloor
	}
	if !c.caughtUp.Load() {
		return fmt.Errorf("metadata: not yet as new as the leader's: %w", apierr.ErrLeaderNotAvailable)
	}
	if self := c.localBroker(); !c.isRegistered(&self) {
		return fmt.Errorf("node %d is not registered yet: %w", self.Node, apierr.ErrNotController)
	}
	return nil
}
