package replication

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/stela-db/stela/internal/kinds"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

const (
	// A shard has at most maxPrefetches fetches in flight, and all shards together maxNodePrefetches, which
	// leaves half of a connection's concurrent calls to others.
	maxPrefetches     = 8
	maxNodePrefetches = 32
	// A fetch that takes more than fullLinkRoundTrips has waited behind others, so more of them would not help.
	fullLinkRoundTrips = 4

	planRequestBytes = 17 // shard u8, first and last index u64; the response has an index u64 for each batch
)

// A prefetcher keeps several fetches of an installJob in flight if the leader is distant. Only a response
// tells where the next batch begins, so it asks the leader for a plan. A wrong plan costs only time, because
// a batch is used only if it begins where the job continues. It belongs to the job's goroutine.
type prefetcher struct {
	job      *installJob
	depth    int            // how many fetches should be in flight; at least 1
	inFlight []*prefetch    // in ascending order
	planned  []record.Index // where the batches after those begin
	failed   bool           // The job deals with errors, one fetch at a time.
}

type prefetch struct {
	from   record.Index
	cancel context.CancelFunc
	done   chan struct{} // closed when the fields below are set
	batch  *transport.Fetched
	took   time.Duration
	err    error
}

// take returns the leader's batch that begins at an index, or nil if the job has to fetch it.
func (p *prefetcher) take(from record.Index) *transport.Fetched {
	node := p.job.group.node
	if p.failed || !node.endpoint.IsDistant(p.job.leader) {
		return nil
	}
	if len(p.inFlight) == 0 || p.inFlight[0].from != from {
		p.discard()
		if p.planned = p.plan(from); len(p.planned) == 0 {
			p.failed = true
			return nil
		}
	}
	p.fill()
	next := p.inFlight[0]
	p.inFlight = p.inFlight[1:]
	if <-next.done; next.err != nil {
		p.discard()
		p.failed = true
		return nil
	}
	if next.took < fullLinkRoundTrips*node.endpoint.RoundTrip(p.job.leader) {
		p.depth++
	} else {
		p.depth--
	}
	p.depth = max(1, min(p.depth, maxPrefetches, maxNodePrefetches/node.Shards()))
	p.fill()
	return next.batch
}

// fill starts planned fetches until depth of them are in flight.
func (p *prefetcher) fill() {
	j := p.job
	for ; len(p.inFlight) < p.depth && len(p.planned) > 0; p.planned = p.planned[1:] {
		ctx, cancel := context.WithTimeout(j.ctx, snapshotFetchTimeout)
		f, start := &prefetch{from: p.planned[0], cancel: cancel, done: make(chan struct{})}, time.Now()
		p.inFlight = append(p.inFlight, f)
		go func() { // take or discard waits for it
			defer close(f.done)
			defer cancel()
			f.batch, f.err = j.group.node.endpoint.Fetch(ctx, j.leader, j.group.number, f.from, record.Index(j.request.index))
			f.took = time.Since(start)
		}()
	}
}

// discard ends the fetches in flight.
func (p *prefetcher) discard() {
	for _, f := range p.inFlight {
		f.cancel()
		if <-f.done; f.err == nil {
			f.batch.Release()
		}
	}
	p.inFlight, p.planned = nil, nil
}

// plan returns where the next batches begin, or nothing if the leader does not tell.
func (p *prefetcher) plan(from record.Index) (starts []record.Index) {
	j := p.job
	ctx, cancel := context.WithTimeout(j.ctx, snapshotFetchTimeout)
	defer cancel()
	request := binary.LittleEndian.AppendUint64([]byte{byte(j.group.number)}, uint64(from))
	b, err := j.group.node.endpoint.Call(ctx, j.leader, kinds.CallPlanFetches, binary.LittleEndian.AppendUint64(request, j.request.index))
	if err != nil || len(b) < 8 || len(b)%8 != 0 || binary.LittleEndian.Uint64(b) != uint64(from) {
		return nil
	}
	for start := range slices.Chunk(b, 8) {
		starts = append(starts, record.Index(binary.LittleEndian.Uint64(start)))
	}
	return starts
}

// handlePlanFetches divides the entries of one lookup as serveEntries will.
func (n *Node) handlePlanFetches(ctx context.Context, peer transport.Peer, request []byte) (response []byte, err error) {
	if len(request) != planRequestBytes {
		return nil, fmt.Errorf("request for a plan of %d bytes: %w", len(request), record.ErrCorrupt)
	}
	in := n.instanceOf(uint32(request[0]))
	if in == nil {
		return nil, ErrNotReady
	}
	g, from := in.group, record.Index(binary.LittleEndian.Uint64(request[1:]))
	select {
	case g.fetchLock <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { <-g.fetchLock }()
	infos, err := g.locateEntries(peer.Node, from, record.Index(binary.LittleEndian.Uint64(request[9:])))
	for len(infos) > 0 {
		response = binary.LittleEndian.AppendUint64(response, uint64(from))
		batch := firstBatch(infos, transport.FetchBytes)
		from, infos = batch[len(batch)-1].Index+1, infos[len(batch):]
	}
	return response, err
}
