package replication

import (
	"context"
	"log/slog"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication/transport"
)

// A host has what Roster, Discovery and Membership need from the process in which they run. It does not change
// after New.
type host struct {
	self     transport.Peer
	endpoint *transport.Endpoint
	fs       log.FS
	dir      string // the data directory
	logger   *slog.Logger
	ctx      context.Context      // ends when the node is closed
	spawn    func(func()) bool    // starts a goroutine that Close waits for, unless the node is closed
	exit     func(error)          // Config.Fatal
	fatal    func(error)          // exit, followed by a line in the log
	identity func() *identityFile // returns the current one, which must not be modified
	changed  signal               // raised when a peer has connected or moved, or there is a new cluster or registry
}

// shardGroups gives access to a node's Raft groups.
type shardGroups interface {
	Group(record.Shard) *Group
	allGroups() []*Group
}

// A signal wakes one goroutine that waits for it, now or later. Its capacity must be 1.
type signal chan struct{}

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}
