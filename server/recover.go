package server

import (
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"log/slog"
	"slices"

	"github.com/stela-db/stela/internal/frame"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/index"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/broker"
	"github.com/stela-db/stela/server/recovery"
)

const (
	// recoverBufferBytes is how much free frame memory a recovery keeps for reuse.
	recoverBufferBytes = 16 << 20
	// maxTruncations bounds how often the log is truncated: each time, damage was found before the last place.
	maxTruncations = 100
)

// LostError is returned by a single node whose directory has lost something. It does not start.
type LostError = replication.LostError

// VoteNeededError is returned by a node of a cluster whose log is damaged, while the others need its vote: to join again it
// would have to give that up. Nothing was changed. It can start as soon as the others have a leader without it.
type VoteNeededError = replication.VoteNeededError

// ErrRecovering is returned for a directory in which Recover was interrupted.
var ErrRecovering = replication.ErrRecovering

// RecoverConfig says which directory to recover.
type RecoverConfig struct {
	Data    string       // a stopped node's data directory
	Storage log.FS       // default: the operating system's
	Logger  *slog.Logger // default: none
	// Accept changes the directory. Without it, Recover only reports what it would do.
	Accept bool
	// Progress, if set, is told how many bytes of the log have been checked for damage. It is a
	// pointer so that programs can compare configs.
	Progress *func(done, total int64)
}

// A Recovery is what Recover has found.
type Recovery struct {
	Node int32
	replication.Recovery
	// Records are lost, as far as the directory can tell.
	Records []recovery.LostRange
	// Transactions were ended by the recovery, or are torn.
	Transactions []recovery.Transaction
	// UnknownPartitions counts the partitions with records whose creation the metadata has lost.
	UnknownPartitions int
	// Damaged lists the places in the log whose records cannot be read. Recovery leaves them, because
	// truncating the log there would discard all later records as well.
	Damaged []string
}

// Recover accepts that a stopped node's directory has lost something, and that the other nodes are gone for good with what only
// they had. The node is a cluster of its own afterwards, with what the directory holds. Nodes with empty directories may join it.
func Recover(config RecoverConfig) (*Recovery, error) {
	if config.Storage == nil {
		config.Storage = log.OSFS()
	}
	if config.Logger == nil {
		config.Logger = slog.New(slog.DiscardHandler)
	}
	fs := config.Storage
	if _, err := replication.ReadIdentity(fs, config.Data); errors.Is(err, iofs.ErrNotExist) {
		return nil, fmt.Errorf("%s holds no identity, so it is not a node's data directory", config.Data)
	} else if err != nil {
		return nil, err
	}
	lock, err := fs.Lock(fs.PathJoin(config.Data, "LOCK"))
	if err != nil {
		return nil, fmt.Errorf("data directory %s is in use by another process, or cannot be locked: %w", config.Data, err)
	}
	if !config.Accept {
		config.Storage = log.ReadOnlyOverlay(fs)
	}
	r := &recoveringNode{config: config}
	done, err := r.run()
	return done, errors.Join(err, r.close(), lock.Close())
}

// A recoveringNode is a node that is opened for Recover.
type recoveringNode struct {
	config  RecoverConfig
	closers []func() error // in the order of opening
	fatal   chan error     // of capacity 1: the first failure that no call returned
}

func (r *recoveringNode) run() (*Recovery, error) {
	r.fatal = make(chan error, 1)
	fail := func(err error) {
		select {
		case r.fatal <- err:
		default:
		}
	}
	fs, dir, logger := r.config.Storage, r.config.Data, r.config.Logger
	identity, err := replication.ReadIdentity(fs, dir)
	if err != nil {
		return nil, err
	}
	pool := frame.NewPool(recoverBufferBytes)
	l, cuts, err := r.openLog(log.Config{
		FS: fs, Dir: fs.PathJoin(dir, "log"), Incarnation: identity.Incarnation, Pool: pool, Logger: logger, Fatal: fail, AcceptLoss: true,
	})
	if err != nil {
		return nil, err
	}
	r.closers = append(r.closers, l.Close)
	damaged, err := r.findDamage(l)
	if err != nil {
		return nil, err
	}
	x, err := index.Open(index.Config{FS: fs, Dir: fs.PathJoin(dir, "index"), Logger: logger, Fatal: fail})
	if err != nil {
		return nil, err
	}
	r.closers = append(r.closers, x.Close)
	node, err := replication.New(replication.Config{Identity: *identity, FS: fs, Dir: dir, Log: l, Pool: pool, Logger: logger, Fatal: fail})
	if err != nil {
		return nil, err
	}
	r.closers = append(r.closers, node.Close)
	b, err := broker.New(broker.Config{Node: identity.Node, Replication: node, Log: l, Index: x, Pool: pool, Logger: logger, Fatal: fail})
	if err != nil {
		return nil, err
	}
	r.closers = append(r.closers, b.Close)
	found, report, err := broker.Recover(b, cuts)
	select {
	case failed := <-r.fatal:
		return nil, errors.Join(failed, err)
	default:
	}
	if err != nil {
		return nil, err
	}
	return &Recovery{
		Node: identity.Node, Recovery: *found, Damaged: damaged,
		Records: report.Records, Transactions: report.Transactions, UnknownPartitions: report.UnknownPartitions,
	}, nil
}

// openLog opens a log. It truncates it before what is damaged or missing, and returns what that was.
func (r *recoveringNode) openLog(config log.Config) (*log.Log, []string, error) {
	var cuts []string
	for {
		l, err := log.Open(config)
		damage, ok := errors.AsType[*log.CorruptError](err)
		if !ok {
			return l, cuts, err
		}
		cuts = append(cuts, fmt.Sprintf("the log from byte %d of %s on", damage.Offset, damage.File))
		if len(cuts) > maxTruncations {
			return nil, nil, err
		}
		if err := log.TruncateDamaged(config.FS, config.Dir, damage, config.FS.PathJoin(config.Dir, log.CutName)); err != nil {
			return nil, nil, err
		}
	}
}

// findDamage reads the whole log, since opening it verifies only its end.
func (r *recoveringNode) findDamage(l *log.Log) ([]string, error) {
	segments := l.Segments()
	var done, total int64
	for _, s := range segments {
		total += s.Bytes
	}
	count := func(bytes int) error {
		if done += int64(bytes); r.config.Progress != nil {
			(*r.config.Progress)(min(done, total), total)
		}
		return nil
	}
	var damaged []string
	for _, s := range segments {
		places, err := l.FindDamage(context.Background(), s.Number, count)
		if err != nil && !errors.Is(err, log.ErrNotFound) { // A segment without durable records is not found.
			return nil, err
		}
		damaged = append(damaged, places...)
	}
	return damaged, nil
}

func (r *recoveringNode) close() error {
	var errs []error
	for _, c := range slices.Backward(r.closers) {
		errs = append(errs, c())
	}
	return errors.Join(errs...)
}
