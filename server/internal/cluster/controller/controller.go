// Package controller keeps the cluster's metadata: topics, partitions, configs, brokers, and the blocks that producer ids
// come from. Each node has a replica of it, shard 0, whose leader is the active controller.
//
// server/internal/cluster/meta decides what a request means; this package brings requests to the active controller, has the records that
// follow from them replicated, and publishes what is committed.
//
// Promise. When a request succeeds, this node's View has its outcome, and so have, but for a moment's grace, all nodes that
// can be reached. ErrNotController says that nothing was done, ErrTimedOut that nobody knows. View never blocks.
//
// All methods may be called from any goroutine. An entry that cannot be applied ends the node through Config.Fatal.
package controller

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/clock"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

// Config is what a controller works with. Nothing of it is closed by the controller.
type Config struct {
	Node          int32
	Replication   *replication.Node
	Log           *log.Log
	Index         *index.Index
	Pool          *frame.Pool
	Clock         *clock.Clock
	Converter     Converter
	Listeners     []meta.Listener // as clients may reach this node
	HTTPAddress   string
	BrokerConfigs map[string]string // see meta.Config.BrokerConfigs
	HasTier       bool
	AutoCreate    bool        // topics are created when a client first names them
	Level         uint32      // the newest feature level that this node knows and agrees to
	OnChange      func()      // called after each change of the metadata; it must not block
	Fatal         func(error) // the node cannot go on
	Logger        *slog.Logger
}

// A Controller is this node's replica of the metadata, and its way to the active controller.
type Controller struct {
	config Config
	group  *replication.Group

	published atomic.Pointer[meta.View] // written on the state machine's goroutine
	caughtUp  atomic.Bool               // written by register: the view has been as new as the leader's since the start

	mu       sync.Mutex // guards the fields up to creating
	state    *meta.StateMachine
	leading  bool
	term     record.Term
	changed  chan struct{}               // closed and replaced when the view or the leadership changes
	creating map[string]*pendingCreation // topics that are being created because someone asked for them

	producerIDs producerIDs
	requests    chan *pendingRequest
	ctx         context.Context // ends at Close
	cancel      context.CancelFunc
	running     sync.WaitGroup
}

// New returns a controller that answers other nodes. Nothing runs before Start.
func New(config Config) *Controller {
	c := &Controller{
		config: config, group: config.Replication.Group(record.Metadata),
		changed: make(chan struct{}), creating: map[string]*pendingCreation{}, requests: make(chan *pendingRequest, requestQueueLength),
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.state = c.newMachine()
	c.published.Store(c.state.View())
	config.Replication.Handle(kinds.CallMetadataRequest, c.handleRequest)
	config.Replication.Handle(kinds.CallAwaitVersion, c.handleAwaitVersion)
	config.Replication.Handle(kinds.CallFeatureLevel, c.handleFeatureLevel)
	return c
}

// Start begins to take requests and registers this node, until Close.
func (c *Controller) Start() {
	c.running.Go(c.runRequests)      // ends at Close
	c.running.Go(c.register)         // ends at Close
	c.running.Go(c.runLevelUpgrades) // ends at Close
	c.running.Go(c.runTokenRemoval)  // ends at Close
}

// Close ends the goroutines. Requests that are under way end with an error.
func (c *Controller) Close() {
	c.mu.Lock() // nothing is started once ctx has ended
	c.cancel()
	c.mu.Unlock()
	c.running.Wait()
}

// newMachine returns a machine without metadata.
func (c *Controller) newMachine() *meta.StateMachine {
	return meta.New(meta.Config{Node: c.config.Node, Nodes: len(c.config.Replication.Roster().Nodes()), BrokerConfigs: c.config.BrokerConfigs, HasTier: c.config.HasTier})
}

// publish makes the state visible to readers and wakes those who wait for a change.
func (c *Controller) publish() {
	c.mu.Lock()
	c.published.Store(c.state.View())
	c.notifyWatchers()
	c.mu.Unlock()
	c.config.Replication.Roster().Offer(c.View().Registry())
	c.config.Replication.PreferLeaders(c.View().NodesInLeaderRacks())
}

// notifyWatchers wakes all who watch. The caller holds mu.
func (c *Controller) notifyWatchers() {
	close(c.changed)
	c.changed = make(chan struct{})
}

// watch returns a channel that is closed at the next change of view or leadership.
func (c *Controller) watch() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.changed
}

// View returns the metadata as this node knows it.
func (c *Controller) View() *meta.View { return c.published.Load() }
