package server

import (
	"errors"
	"log/slog"
	"slices"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/partitions/broker"
)

// stoppedBufferBytes is how much free frame memory a stoppedNode keeps for reuse.
const stoppedBufferBytes = 16 << 20

// A stoppedNode is a data directory that is opened without a network, for Recover or Restore.
type stoppedNode struct {
	fs       log.FS
	dir      string
	identity *replication.Identity
	logger   *slog.Logger
	pool     *frame.Pool
	cluster  string         // its ID, once the broker is open
	index    *index.Index   // likewise
	closers  []func() error // in the order of opening
	fatal    chan error     // of capacity 1: the first failure that no call returned
}

func newStoppedNode(fs log.FS, dir string, identity *replication.Identity, logger *slog.Logger) *stoppedNode {
	return &stoppedNode{fs: fs, dir: dir, identity: identity, logger: logger, pool: frame.NewPool(stoppedBufferBytes), fatal: make(chan error, 1)}
}

func (n *stoppedNode) fail(err error) {
	select {
	case n.fatal <- err:
	default:
	}
}

// failure adds the failure that no call returned to an error.
func (n *stoppedNode) failure(err error) error {
	select {
	case failed := <-n.fatal:
		return errors.Join(failed, err)
	default:
		return err
	}
}

func (n *stoppedNode) logConfig() log.Config {
	return log.Config{FS: n.fs, Dir: n.fs.PathJoin(n.dir, "log"), Incarnation: n.identity.Incarnation, Pool: n.pool, Logger: n.logger, Fatal: n.fail}
}

// openBroker opens the parts above the log, and takes the log over.
func (n *stoppedNode) openBroker(l *log.Log, settings broker.Settings) (*broker.Broker, error) {
	n.closers = append(n.closers, l.Close)
	x, err := index.Open(index.Config{FS: n.fs, Dir: n.fs.PathJoin(n.dir, "index"), Logger: n.logger, Fatal: n.fail})
	if err != nil {
		return nil, err
	}
	n.index, n.closers = x, append(n.closers, x.Close)
	node, err := replication.New(replication.Config{Identity: *n.identity, FS: n.fs, Dir: n.dir, Log: l, Pool: n.pool, Logger: n.logger, Fatal: n.fail})
	if err != nil {
		return nil, err
	}
	n.closers = append(n.closers, node.Close)
	n.cluster, _ = node.Cluster()
	b, err := broker.New(broker.Config{Node: n.identity.Node, Replication: node, Log: l, Index: x, Pool: n.pool, Limits: settings, Logger: n.logger, Fatal: n.fail})
	if err != nil {
		return nil, err
	}
	n.closers = append(n.closers, b.Close)
	return b, nil
}

func (n *stoppedNode) close() error {
	var errs []error
	for _, c := range slices.Backward(n.closers) {
		errs = append(errs, c())
	}
	n.closers = nil
	return errors.Join(errs...)
}
