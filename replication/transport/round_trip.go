package transport

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/stela-db/stela/internal/kinds"
)

const (
	// LongRoundTrip is the round trip from which a node counts as distant. Zones of one region are closer.
	LongRoundTrip = 12 * time.Millisecond

	// The pause between two pings doubles from firstPingPause, so that a slow first one is soon corrected.
	firstPingPause   = 100 * time.Millisecond
	longestPingPause = 5 * time.Second
	// roundTripSamples is how many pings are compared. The quickest one counts, because the others have also
	// waited for a processor or behind other data.
	roundTripSamples = 6
)

// A roundTripMeter measures the distance to another node. It keeps its result while the node is away.
type roundTripMeter struct{ nanoseconds atomic.Int64 }

// run pings over a connection until that is closed.
func (m *roundTripMeter) run(c *clientConn) {
	var samples []time.Duration
	for pause := firstPingPause; ; pause = min(2*pause, longestPingPause) {
		start := time.Now()
		_, err := c.roundTrip(header{kind: kindCall, call: kinds.CallPing}, nil, longestPingPause, c.done)
		if _, responded := errors.AsType[*RemoteError](err); responded {
			samples = append(samples[max(0, len(samples)+1-roundTripSamples):], time.Since(start))
			m.nanoseconds.Store(int64(slices.Min(samples)))
		}
		select {
		case <-time.After(pause):
		case <-c.done:
			return
		}
	}
}

func (m *roundTripMeter) load() time.Duration { return time.Duration(m.nanoseconds.Load()) }

// RoundTrip returns the network's round trip to a node, or 0 if none was measured.
func (e *Endpoint) RoundTrip(node int32) time.Duration {
	if remote := e.peerMap()[node]; remote != nil {
		return remote.roundTrip.load()
	}
	return 0
}

// LongestRoundTrip returns the round trip to the most distant node.
func (e *Endpoint) LongestRoundTrip() (longest time.Duration) {
	for _, remote := range e.peerMap() {
		longest = max(longest, remote.roundTrip.load())
	}
	return longest
}

// IsDistant reports whether the round trip to a node is long.
func (e *Endpoint) IsDistant(node int32) bool { return e.RoundTrip(node) >= LongRoundTrip }
