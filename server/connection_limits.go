package server

import (
	"github.com/stela-db/stela/server/internal/api/httpapi"
	"github.com/stela-db/stela/server/internal/cluster/meta"
)

const (
	// ownFiles covers 512 tables of the index, 128 segments, backups and the connections between nodes.
	ownFiles = 1024
	// subscriberBytes is the memory of a subscriber that is being sent a small flush.
	subscriberBytes = 32 << 10
	// requestBytes is the memory of an HTTP connection whose request waits, including its garbage.
	requestBytes = 80 << 10
	// promisedWorkers is how many workers the manual lets wait on a node.
	promisedWorkers = 10_000
)

// connectionLimits are the open files that each kind of client may take.
type connectionLimits struct {
	http                  int // for requests and subscribers together
	requests, subscribers int
	kafka                 int
}

// divideFiles gives clients the files that the node does not need, because a node exits if it cannot
// open a segment. No kind can lock out the others, but requests may use the files that subscribers leave.
func divideFiles(files int) (l connectionLimits) {
	left := max(files-ownFiles, files/4)
	l.http = min(2*httpapi.DefaultConnections, left/8*5)
	l.requests = min(int(memoryDefault(httpapi.DefaultConnections*requestBytes, 1)/requestBytes), l.http)
	l.subscribers = min(int(memoryDefault(httpapi.DefaultSubscriptions*subscriberBytes, 4)/subscriberBytes), l.http/4*3)
	l.kafka = left - l.http
	return l
}

func (s *Server) connectionLimits(files int) connectionLimits {
	l := divideFiles(files)
	_, configured := s.config.BrokerConfigs[meta.KeyMaxConnections]
	if configured && l.kafka < s.config.brokerNumber(meta.KeyMaxConnections) || l.http < promisedWorkers {
		s.logger.Warn("the limit of open files bounds the connections; for more, raise it with ulimit -n or LimitNOFILE",
			"files", files, "kafka", l.kafka, "http", l.http, "subscribers", l.subscribers)
	}
	return l
}
