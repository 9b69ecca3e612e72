package broker

import "sync/atomic"

// A delayedFetch is a request that waits until partitions have grown.
type delayedFetch struct {
	missingBytes atomic.Int64  // bytes that must still arrive
	signal       chan struct{} // of capacity 1: enough arrived, or something changed
	nodes        []waiterNode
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
}

// A waiterList holds the fetches that wait for one partition. The partition's mu guards it.
type waiterList struct {
	root waiterNode
}

func (l *waiterList) init() { l.root.next, l.root.previous = &l.root, &l.root }

// onAppend is called when the partition has grown by that many bytes.
func (l *waiterList) onAppend(bytes int64) {
	for n := l.root.next; n != &l.root; n = n.next {
		if n.waiter.missingBytes.Add(-bytes) <= 0 {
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
func (d *delayedFetch) watchPartition(p *partitionState) {
	d.nodes = append(d.nodes, waiterNode{waiter: d, state: p})
	n := &d.nodes[len(d.nodes)-1]
	l := &p.waiters
	n.previous, n.next = &l.root, l.root.next
	l.root.next.previous, l.root.next = n, n
}

// unwatchPartitions removes w from all partitions.
func (d *delayedFetch) unwatchPartitions() {
	for i := range d.nodes {
		n := &d.nodes[i]
		n.state.mu.Lock()
		n.previous.next, n.next.previous = n.next, n.previous
		n.state.mu.Unlock()
	}
	d.nodes = d.nodes[:0]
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
