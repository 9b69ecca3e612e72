package link

import (
	"cmp"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	firstFetchBytes, minFetchBytes = 256 << 10, 16 << 10
	// slowFetch is longer than a broker may wait for records, and shorter than stallAfter.
	slowFetch = tierWait + time.Second
)

// fetchSizes fits the responses of each broker to the line to it. On a slow line, a response of
// fetchBytes would look like a stall, or never arrive in time.
type fetchSizes struct {
	mu     sync.Mutex // guards limits
	limits map[int32]int32
}

func (s *fetchSizes) limit(broker int32) int32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.limits[broker], firstFetchBytes)
}

// adapt takes the outcome of a fetch. The response is nil after a failure.
func (s *fetchSizes) adapt(broker int32, response *kmsg.FetchResponse, took time.Duration) {
	size := 0
	for _, t := range cmp.Or(response, &kmsg.FetchResponse{}).Topics {
		for _, p := range t.Partitions {
			size += len(p.RecordBatches)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.limits == nil {
		s.limits = map[int32]int32{}
	}
	switch limit := cmp.Or(s.limits[broker], firstFetchBytes); {
	case took > slowFetch:
		s.limits[broker] = max(limit/4, minFetchBytes)
	case took < slowFetch/4 && size >= int(limit/2): // A small response says nothing about the line.
		s.limits[broker] = min(2*limit, fetchBytes)
	}
}
