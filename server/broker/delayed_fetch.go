package broker

import (
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/echo"
	"github.com/stela-db/stela/log/record"
)

// A delayedFetch is a request that waits until partitions have grown.
type delayedFetch struct {
	missingBytes atomic.Int64  // bytes that must still arrive
	signal       chan struct{} // of capacity 1: enough arrived, or something changed
	nodes        []waiterNode

	reader      echo.Reader
	echoedBytes atomic.Int64
	echoTimer   *time.Timer // is set by the first echo, and read once no partition is watched
}

func newDelayedFetch(partitions int, bytes int) *delayedFetch {
	w := &delayedFetch{signal: make(chan struct{}, 1), nodes: make([]waiterNode, 0, partitions)}
	w.missingBytes.Store(int64(max(bytes, 1)))
	return w
}

// complete ends the wait.
func (d *delayedFetch) complete() {
	select {
	case d.signal <- struct{}{}:
	default:
	}
}

// A waiterNode is a delayed fetch's place in the list of one partition.
type waiterNode struct {
	waiter         *delayedFetch
	state          *partitionState
	next, previous *waiterNode
	// echoedTo is the offset up to which new records do not wake the fetch. Only a fetch that has all earlier records gets echoes.
	echoedTo record.Offset
}

// A waiterList holds the fetches that wait for one partition. The partition's mu guards it.
type waiterList struct {
	root waiterNode
}

func (l *waiterList) init() { l.root.next, l.root.previous = &l.root, &l.root }

// onAppend is called when the partition has grown by that many bytes, up to an offset.
func (l *waiterList) onAppend(bytes int64, end record.Offset) {
	for n := l.root.next; n != &l.root; n = n.next {
		if end > n.echoedTo && n.waiter.missingBytes.Add(-bytes) <= 0 {
			n.waiter.complete()
		}
	}
}

// completeAll wakes all waiters because the partition changed in another way.
func (l *waiterList) completeAll() {
	for n := l.root.next; n != &l.root; n = n.next {
		n.waiter.complete()
	}
}

// watchPartition adds w to the partition's waiters. The caller holds the partition's mu. There must be room in w.nodes.
func (d *delayedFetch) watchPartition(p *partitionState) *waiterNode {
	d.nodes = append(d.nodes, waiterNode{waiter: d, state: p, echoedTo: -1})
	n := &d.nodes[len(d.nodes)-1]
	l := &p.waiters
	n.previous, n.next = &l.root, l.root.next
	l.root.next.previous, l.root.next = n, n
	return n
}

// unwatchPartitions removes w from all partitions.
func (d *delayedFetch) unwatchPartitions() {
	for i := range d.nodes {
		n := &d.nodes[i]
		n.state.mu.Lock()
		n.previous.next, n.next.previous = n.next, n.previous
		n.state.mu.Unlock()
	}
	if d.nodes = d.nodes[:0]; d.echoTimer != nil {
		d.echoTimer.Stop()
	}
}

// watchLeadership makes w wake at the end of a shard's leadership; it reports whether this node leads now.
func (d *delayedFetch) watchLeadership(s *shard) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delayedFetches[d] = struct{}{}
	return s.leading && !s.closed
}

// unwatchAll removes w from the shard and from all partitions.
func (d *delayedFetch) unwatchAll(s *shard) {
	d.unwatchPartitions()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.delayedFetches, d)
}
