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
)

// connectionLimits are the open files that each kind of client may take.
type connectionLimits struct{ http, subscribers, kafka int }

// divideFiles gives clients the files that the node does not need, because a node exits if it cannot
// open a segment. Each kind has its own part, so that none can lock out the others.
func divideFiles(files int) (l connectionLimits) {
	left := max(files-ownFiles, files/4)
	l.http = min(httpapi.DefaultConnections, left/4)
	l.subscribers = min(int(memoryDefault(httpapi.DefaultSubscriptions*subscriberBytes, 4)/subscriberBytes), (left-l.http)/2)
	l.kafka = left - l.http - l.subscribers
	return l
}

func (s *Server) connectionLimits(files int) connectionLimits {
	l := divideFiles(files)
	_, configured := s.config.BrokerConfigs[meta.KeyMaxConnections]
	if configured && l.kafka < s.config.brokerNumber(meta.KeyMaxConnections) || l.http < httpapi.DefaultConnections {
		s.logger.Warn("the limit of open files bounds the connections; for more, raise it with ulimit -n or LimitNOFILE",
			"files", files, "kafka", l.kafka, "http", l.http, "subscribers", l.subscribers)
	}
	return l
}
