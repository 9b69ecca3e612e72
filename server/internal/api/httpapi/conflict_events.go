package httpapi

import "github.com/stela-db/stela/server/internal/partitions/broker"

// appendUnseenEvents returns the events that the client of a conflicting append has not seen, as a JSON
// array. Their memory is reserved until p is sent. If there is none, the array is empty: the client has the
// current version and can read the events itself.
func (s *Server) appendUnseenEvents(p *problem, topic string, events []broker.StreamEvent) []byte {
	var needed int64
	for i := range events {
		needed += int64(len(events[i].Value))
		for _, header := range events[i].Headers {
			needed += int64(len(header.Key) + len(header.Value))
		}
	}
	needed *= 2 // the array, and the response into which it is copied
	list := []byte{'['}
	if !s.responseMemory.TryAcquire(needed) {
		return append(list, ']')
	}
	p.Release = func() { s.responseMemory.Release(needed) }
	for i := range events {
		if i > 0 {
			list = append(list, ',')
		}
		list = appendEvent(list, topic, &events[i])
	}
	return append(list, ']')
}
