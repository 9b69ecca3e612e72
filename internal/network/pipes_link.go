package network

import "time"

// A Link is the path between two hosts of Pipes. As with TCP, a connection takes a round trip to open, and
// carries at most one buffer per round trip.
type Link struct {
	RoundTrip      time.Duration
	BytesPerSecond int // in each direction, shared by all connections
	BufferBytes    int // what each connection may have sent without an acknowledgement
}

// linkState is one direction of a Link.
type linkState struct {
	Link
	busyUntil time.Time // when all that was sent has left; guarded by Pipes.mu
}

// A receipt tells a writer that bytes have been read.
type receipt struct {
	bytes int
	at    time.Time // when it arrives
}

// SetLink applies to the connections that two hosts open from now on. The zero Link removes an earlier one.
func (p *Pipes) SetLink(a, b string, link Link) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, direction := range [][2]string{{a, b}, {b, a}} {
		if delete(p.links, direction); link != (Link{}) {
			p.links[direction] = &linkState{Link: link}
		}
	}
}

func (p *Pipes) link(from, to string) *linkState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.links[[2]string{from, to}]
}

// transmit returns when bytes arrive that are sent now. The link may be nil.
func (p *Pipes) transmit(link *linkState, bytes int) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if link == nil {
		return now.Add(p.latency)
	}
	if link.busyUntil.Before(now) {
		link.busyUntil = now
	}
	// Whole microseconds let small messages arrive together, which saves the simulation many wake-ups.
	link.busyUntil = link.busyUntil.Add(time.Duration(int64(bytes)*1e6/int64(link.BytesPerSecond)) * time.Microsecond)
	return link.busyUntil.Add(link.RoundTrip / 2)
}

// acknowledge frees the room of bytes that were read. The caller holds mu.
func (p *pipeBuffer) acknowledge(bytes int) {
	if p.link == nil {
		p.size -= bytes
	} else {
		p.receipts = append(p.receipts, receipt{bytes, time.Now().Add(p.link.RoundTrip / 2)})
	}
}

// takeReceipts frees the room for the receipts that have arrived. It returns when the next one does, or
// zero. The caller holds mu.
func (p *pipeBuffer) takeReceipts() time.Time {
	for ; len(p.receipts) > 0; p.receipts = p.receipts[1:] {
		if time.Now().Before(p.receipts[0].at) {
			return p.receipts[0].at
		}
		p.size -= p.receipts[0].bytes
	}
	return time.Time{}
}
