package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"log/slog"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/broker"
	"github.com/stela-db/stela/server/meta"
	"github.com/stela-db/stela/server/recovery"
	"github.com/stela-db/stela/server/tier"
)

// maxTruncations bounds how often the log is truncated: each time, damage was found before the last place.
const maxTruncations = 100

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
	Tier    Tier         // the node's, if it has cold records; Recover only reads it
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
	identity, err := replication.ReadIdentity(fs, config.Data)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, fmt.Errorf("%s holds no identity, so it is not a node's data directory", config.Data)
	}
	if err = cmp.Or(err, replication.CheckNotRestoring(fs, config.Data)); err != nil {
		return nil, err
	}
	lock, err := fs.Lock(fs.PathJoin(config.Data, "LOCK"))
	if err != nil {
		return nil, fmt.Errorf("data directory %s is in use by another process, or cannot be locked: %w", config.Data, err)
	}
	if !config.Accept {
		config.Storage = log.ReadOnlyOverlay(fs)
	}
	r := &recoveringNode{newStoppedNode(config.Storage, config.Data, identity, config.Logger), config}
	done, err := r.run()
	return done, errors.Join(err, r.close(), lock.Close())
}

// A recoveringNode is a node that is opened for Recover.
type recoveringNode struct {
	*stoppedNode
	config RecoverConfig
}

func (r *recoveringNode) run() (*Recovery, error) {
	cold, err := r.config.Tier.settings()
	if err != nil {
		return nil, err
	}
	config := r.logConfig()
	config.AcceptLoss = true
	l, cuts, err := r.openLog(config)
	if err != nil {
		return nil, err
	}
	b, err := r.openBroker(l, broker.Settings{Tier: cold})
	if err == nil {
		err = r.checkTier(cold.Store)
	}
	if err != nil {
		return nil, err
	}
	damaged, err := r.findDamage(l)
	if err != nil {
		return nil, err
	}
	found, report, err := broker.Recover(b, cuts)
	if err = r.failure(err); err != nil {
		return nil, err
	}
	return &Recovery{
		Node: r.identity.Node, Recovery: *found, Damaged: damaged,
		Records: report.Records, Transactions: report.Transactions, UnknownPartitions: report.UnknownPartitions,
	}, nil
}

// checkTier rejects a wrong tier before the directory is marked as recovering. Without an index, the
// recovery does so later.
func (r *recoveringNode) checkTier(store blob.Store) error {
	metadata := meta.New(meta.Config{})
	rows, _ := r.index.Scan(record.Metadata, nil) // The recovery deals with a damaged index.
	for key, value := range rows {
		_ = metadata.Load(key, value)
	}
	if id := metadata.View().TierID(); store != nil && id != "" {
		return tier.CheckOwner(context.Background(), store, id)
	}
	for topic := range metadata.View().Topics() {
		if store == nil && topic.Options.Tiered {
			return tier.ErrNeeded
		}
	}
	return nil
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
