// Package diskspace refuses new records before any disk of the cluster is full.
//
// Every node keeps everything, so a follower whose disk ran full could take neither the deletion of a topic, which makes
// room, nor the entries before it. While records come, a leader asks all connected nodes twice a second how many bytes they
// have left, and accepts a part of the least before it asks again. Records that exceed that wait for the next answers: only
// answers that allow less than they need refuse them. A node does not count while it joins, leaves or fills a new disk.
//
// When a node counts as full is in log/disk_reserve.go. Offsets that consumers commit are refused as well (submit in
// server/internal/coordination/coordinator); reading, deleting and all other requests of groups work. Dead letters
// may borrow from the reserve, because retention waits for them.
//
// Promise. Reserve refuses only for a disk that is full, with an error that clients retry; it waits a second at most for
// each answer. Reserve asks no node while no records come. All methods may be called from any goroutine.
package diskspace

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/replication"
)

const (
	// maxAge is how old an answer may be while records come, and minAge when half of what it allowed is used up.
	maxAge = 500 * time.Millisecond
	minAge = 10 * time.Millisecond
	// queryTimeout bounds the wait for an answer; staleAfter is how long the last one counts of a node that gives none.
	queryTimeout = time.Second
	staleAfter   = 10 * time.Second
	// reserveDivisor leaves a part of the free space to what is written beside the records.
	reserveDivisor = 2
)

// Config is what a monitor works with.
type Config struct {
	Node        int32
	Log         *log.Log
	Replication *replication.Node
	Logger      *slog.Logger
}

// A Monitor knows how much the fullest disk of the cluster takes.
type Monitor struct {
	config  Config
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	lastQuery atomic.Int64 // when the nodes were asked last, in ns since 1970
	accepted  atomic.Int64 // bytes of all records that were accepted
	limit     atomic.Int64 // what accepted may grow to before the nodes have answered again
	granted   atomic.Int64 // how much of that the last answers allowed

	loan chan struct{} // has an element while a write that Borrow has allowed is under way

	mu          sync.Mutex // guards all below
	nodes       map[int32]nodeSpace
	fullestNode int32
	lastRefresh time.Time     // when the last answers were there
	refresh     chan struct{} // closed when the nodes that are being asked have answered; nil while none is
	closed      bool
}

type nodeSpace struct {
	bytes int64
	at    time.Time
}

// New returns a monitor, which answers the other nodes' questions from now on.
func New(config Config) *Monitor {
	m := &Monitor{config: config, nodes: map[int32]nodeSpace{}, loan: make(chan struct{}, 1)}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.limit.Store(math.MaxInt64)
	config.Replication.Handle(kinds.CallDiskSpace, func(context.Context, int32, []byte) ([]byte, error) {
		return binary.LittleEndian.AppendUint64(nil, uint64(config.Log.AvailableBytes())), nil
	})
	config.Replication.Handle(kinds.CallDiskPressure, m.handlePressure)
	config.Replication.Handle(kinds.CallDiskLoan, m.handleLoan)
	return m
}

// Close lets everybody go who waits, and ends all goroutines.
func (m *Monitor) Close() {
	m.mu.Lock()
	m.closed = true
	m.cancel()
	m.mu.Unlock()
	m.running.Wait()
}

// Reserve returns nil when all disks of the cluster have room for that many more bytes, else an error that names the one that
// has not. It waits for the nodes' answers when the last ones do not suffice.
func (m *Monitor) Reserve(now time.Time, bytes int) error {
	if err := m.config.Log.CheckSpace(); err != nil {
		return err
	}
	if len(m.config.Replication.Roster().Nodes()) == 1 {
		return nil
	}
	size := int64(max(1, bytes))
	left := m.limit.Load() - m.accepted.Add(size)
	age := maxAge
	if left < m.granted.Load()/2 {
		age = minAge
	}
	// A clock that was set back must not postpone the next query.
	if last := m.lastQuery.Load(); time.Duration(now.UnixNano()-last).Abs() > age && m.lastQuery.CompareAndSwap(last, now.UnixNano()) {
		m.mu.Lock()
		m.startRefresh()
		m.mu.Unlock()
	}
	if left >= 0 {
		return nil
	}
	m.accepted.Add(-size)
	return m.awaitSpace(size)
}

// awaitSpace is for records that exceed what is left of the last answers. Producers can use that up before the next answers
// are there, which does not mean that a disk is full.
func (m *Monitor) awaitSpace(size int64) error {
	for {
		m.mu.Lock()
		switch {
		case m.closed: // the shards refuse the records
			m.mu.Unlock()
			return nil
		case m.accepted.Load()+size <= m.limit.Load():
			m.accepted.Add(size)
			m.mu.Unlock()
			return nil
		case m.granted.Load() < size && time.Since(m.lastRefresh) < maxAge:
			defer m.mu.Unlock()
			return fmt.Errorf("disk of node %d is full: delete a topic or free disk space", m.fullestNode)
		}
		refreshed := m.startRefresh()
		m.mu.Unlock()
		<-refreshed
	}
}

// startRefresh asks all nodes in the background, unless they are being asked or the monitor is closed. The channel is closed
// when they have answered. The caller holds mu.
func (m *Monitor) startRefresh() <-chan struct{} {
	if m.refresh == nil && !m.closed {
		m.refresh = make(chan struct{})
		m.running.Go(m.refreshAll) // ends after queryTimeout, or with Close
	}
	return m.refresh
}

func (m *Monitor) refreshAll() {
	ctx, cancel := context.WithTimeout(m.ctx, queryTimeout)
	defer cancel()
	accepted := m.accepted.Load() // the answers may not include what is accepted from now on
	own := m.config.Log.AvailableBytes()
	counted := []int32{m.config.Node}
	var calls sync.WaitGroup
	for _, peer := range m.config.Replication.Peers() {
		if !m.config.Replication.Membership().DependsOn(peer) {
			continue
		}
		if counted = append(counted, peer.Node); peer.Connected {
			calls.Go(func() { m.queryNode(ctx, peer.Node) }) // ends with ctx
		}
	}
	calls.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	least, fullest := own, m.config.Node
	for node, space := range m.nodes {
		if time.Since(space.at) > staleAfter || !slices.Contains(counted, node) {
			delete(m.nodes, node)
		} else if space.bytes < least {
			least, fullest = space.bytes, node
		}
	}
	granted := least / reserveDivisor / int64(len(counted)) // each node may lead shards, and accept as much
	m.granted.Store(granted)
	m.limit.Store(accepted + granted)
	m.fullestNode, m.lastRefresh = fullest, time.Now()
	close(m.refresh)
	m.refresh = nil
}

func (m *Monitor) queryNode(ctx context.Context, node int32) {
	response, err := m.config.Replication.Call(ctx, node, kinds.CallDiskSpace, nil)
	if err != nil || ctx.Err() != nil || len(response) != 8 {
		m.config.Logger.Debug("cannot read free disk space of node", "node", node, "error", err)
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.nodes[node] = nodeSpace{bytes: int64(binary.LittleEndian.Uint64(response)), at: time.Now()}
}
