package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/recovery"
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
	// TakeOver, if set, replaces the former cluster. It also makes the recovery quick if the directory is whole.
	TakeOver *TakeOver
	// LiftFence lets a take-over replace the cluster that has fenced the node. Nothing else recovers a fenced node.
	LiftFence bool
}

// A Recovery is what Recover has found.
type Recovery struct {
	Node int32
	replication.Recovery
	// Records are lost, as far as the directory can tell.
	Records []LostRange
	// Transactions were ended by the recovery, or are torn.
	Transactions []RecoveredTransaction
	// UnknownPartitions counts the partitions with records whose creation the metadata has lost.
	UnknownPartitions int
	// Damaged lists the damaged places in the log that did not keep it from opening. Recovery keeps the later
	// records. It discards a place only if it cannot tell which records it holds, or if the node had peers,
	// and then lists it in Lost too.
	Damaged []string
	// Corrected lists those of them that their checksums have restored.
	Corrected []string
	// Ends has the offset of the next record in each partition, by topic. The former cluster may have other
	// records from there on.
	Ends map[string][]record.Offset
	// Newest is the latest timestamp of a record, which tells how old the directory is. It is zero without records.
	Newest time.Time
	// NewestByShard has that time for each shard with records. A node that was catching up may be far behind in some.
	NewestByShard map[record.Shard]time.Time
	// Quick says that a take-over has found the directory and the tier whole, and has not searched them for damage.
	Quick bool
	// Superseded has the IDs of the clusters whose nodes this one stops, including those of earlier take-overs.
	Superseded []string
	// WasFenced says that another cluster had taken over from this node's.
	WasFenced bool
	// Before describes the directory as the recovery has found it.
	Before StateBeforeRecovery
}

type (
	// A LostRange is a range of a partition's offsets whose records a recovery has lost.
	LostRange = recovery.LostRange
	// A RecoveredTransaction is a transaction that a recovery has ended, or has found torn.
	RecoveredTransaction = recovery.Transaction
	// A TransactionPart is a partition or a consumer group in a RecoveredTransaction.
	TransactionPart = recovery.Part
	// StateBeforeRecovery describes a directory as a recovery has found it.
	StateBeforeRecovery = recovery.Before
)

// A RecoveryPreview is a data directory as a recovery would leave it. The changes exist only in memory.
type RecoveryPreview struct {
	Recovery
	Storage log.FS       // has the directory at its usual path
	Fence   *FencedError // nil unless the real directory is fenced
	lock    io.Closer
}

// Close unlocks the real directory.
func (p *RecoveryPreview) Close() error { return p.lock.Close() }

// PreviewRecovery recovers a stopped node in memory, also a fenced one. Like a take-over, it is quick if the
// directory is whole. It ignores Accept, TakeOver and LiftFence. The caller closes the result.
func PreviewRecovery(config RecoverConfig) (*RecoveryPreview, error) {
	config.Accept, config.TakeOver = false, nil
	identity, lock, err := config.open()
	if err != nil {
		return nil, err
	}
	rehearsal, found, err := rehearse(config, identity, true)
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	fence, _ := errors.AsType[*FencedError](replication.CheckNotFenced(config.Storage, config.Data))
	return &RecoveryPreview{Recovery: *found, Storage: rehearsal.fs, Fence: fence, lock: lock}, nil
}

// Recover accepts that a stopped node's directory has lost something, and that the other nodes are gone for good with what only
// they had. The node is a cluster of its own afterwards, with what the directory holds. Nodes with empty directories may join it.
// An error that wraps ErrRecovering says that the directory has changed, and that Recover must be repeated.
func Recover(config RecoverConfig) (*Recovery, error) {
	identity, lock, err := config.open()
	if err != nil {
		return nil, err
	}
	done, err := recoverLocked(config, identity)
	return done, errors.Join(err, lock.Close())
}

// open sets the defaults, and locks the directory.
func (c *RecoverConfig) open() (*replication.Identity, io.Closer, error) {
	if c.Storage == nil {
		c.Storage = log.OSFS()
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	fs := c.Storage
	if err := replication.CheckNotSettingAside(fs, c.Data); err != nil {
		return nil, nil, err
	}
	identity, err := replication.ReadIdentity(fs, c.Data)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, nil, fmt.Errorf("%s holds no identity, so it is not a node's data directory", c.Data)
	}
	if err = cmp.Or(err, replication.CheckNotRestoring(fs, c.Data)); err != nil {
		return nil, nil, err
	}
	lock, err := lockData(fs, c.Data)
	return identity, lock, err
}

// rehearse runs the whole recovery in memory. A quick one is repeated in full if the directory needs that.
func rehearse(config RecoverConfig, identity *replication.Identity, quick bool) (*recoveringNode, *Recovery, error) {
	logger := config.Logger
	if config.Accept {
		logger = slog.New(slog.DiscardHandler) // The second run logs the same.
	}
	rehearsal := &recoveringNode{stoppedNode: newStoppedNode(log.ReadOnlyOverlay(config.Storage), config.Data, identity, logger), config: config, quick: quick}
	found, err := rehearsal.run(rehearsal.findDamage)
	if quick && (errors.Is(err, replication.ErrNotWhole) || errors.Is(err, record.ErrCorrupt) || log.IsDamage(err)) {
		return rehearse(config, identity, false)
	}
	return rehearsal, found, err
}

// recoverLocked rehearses first, so that a recovery which cannot succeed changes nothing.
func recoverLocked(config RecoverConfig, identity *replication.Identity) (*Recovery, error) {
	fs, dir := config.Storage, config.Data
	// Recovered without a take-over, a fenced node would be a third cluster, to which its successor gives way.
	if config.Accept && (!config.LiftFence || config.TakeOver == nil) {
		if err := replication.CheckNotFenced(fs, dir); err != nil {
			return nil, fmt.Errorf("%w; if the new cluster is lost for good, recover with --take-over --lift-fence%s", err, unchanged)
		}
	}
	rehearsal, found, err := rehearse(config, identity, config.TakeOver != nil)
	var former map[int32]string
	if err == nil && config.TakeOver != nil && len(found.Superseded) > 0 {
		if former, err = replication.ReadAddresses(fs, dir); err == nil {
			check := takeOverCheck{config.TakeOver, identity.Node, found.Superseded, config.Logger}
			err = cmp.Or(check.runForCommand(context.Background(), former), checkCopied(identity.Node, found.Uncopied))
		}
	}
	if err != nil && !strings.Contains(err.Error(), unchanged) {
		err = fmt.Errorf("%w%s", err, unchanged)
	}
	if err != nil || !config.Accept {
		return found, err
	}
	if err := replication.NoteTakeOver(fs, dir, former, config.TakeOver != nil && config.TakeOver.SkipUnresolved); err != nil {
		return nil, err
	}
	r := &recoveringNode{stoppedNode: newStoppedNode(fs, dir, identity, config.Logger), config: config, quick: rehearsal.quick, cutDir: fs.PathJoin(dir, "log", log.CutName)}
	found, err = r.run(func(*log.Log) ([]record.Position, error) { return rehearsal.damage, nil })
	if err != nil && r.hasBegun {
		err = &unfinishedError{dir, err}
	}
	return found, err
}

// unchanged ends the errors about damage, which are worded for the start of a node.
const unchanged = "; nothing was changed"

// An unfinishedError is the failure of a recovery after its first write. It wraps ErrRecovering.
type unfinishedError struct {
	dir   string
	cause error
}

// Error implements error.
func (e *unfinishedError) Error() string {
	cause, _, _ := strings.Cut(e.cause.Error(), unchanged)
	return fmt.Sprintf("%s; the recovery has already changed %s, and must be repeated", cause, e.dir)
}

// Unwrap returns the cause and ErrRecovering.
func (e *unfinishedError) Unwrap() []error { return []error{e.cause, ErrRecovering} }

// A recoveringNode is a node that is opened for Recover.
type recoveringNode struct {
	*stoppedNode
	config   RecoverConfig
	quick    bool              // The run fails with replication.ErrNotWhole unless the index can be trusted.
	cutDir   string            // keeps what is discarded; "" in a rehearsal, which would keep it in memory
	hasBegun bool              // The directory is marked as recovering.
	damage   []record.Position // once the log is open
	kept     []record.Position // the part of it in which only batches are damaged
	result   Recovery
}

// run recovers the node. New nodes cannot copy a damaged batch, so a node that had peers discards those in a second
// pass. In the first, their entries may still have to be applied, and all later entries of the shard depend on that.
func (r *recoveringNode) run(findDamage func(*log.Log) ([]record.Position, error)) (*Recovery, error) {
	err := r.pass(func(l *log.Log) (err error) {
		if r.damage, err = findDamage(l); err != nil {
			return err
		}
		for _, pos := range r.damage {
			r.result.Damaged = append(r.result.Damaged, l.Describe(pos))
		}
		return r.mend(l, r.damage, true)
	})
	if err != nil {
		return nil, err
	}
	if !r.result.Cluster || len(r.kept) == 0 {
		return &r.result, nil
	}
	if r.identity, err = replication.ReadIdentity(r.fs, r.dir); err != nil { // The cluster has a new ID.
		return nil, err
	}
	if err := r.pass(func(l *log.Log) error { return r.mend(l, r.kept, false) }); err != nil {
		return nil, err
	}
	return &r.result, nil
}

// pass is one complete recovery, which adds its findings to the result.
func (r *recoveringNode) pass(mend func(*log.Log) error) (err error) {
	defer func() { err = errors.Join(err, r.close()) }()
	cold, err := r.config.Tier.settings()
	if err != nil {
		return err
	}
	interrupted, err := replication.BeginRecovery(r.fs, r.dir, r.result.Cluster)
	if err != nil {
		return err
	}
	if r.hasBegun = true; interrupted {
		r.result.Lost = append(r.result.Lost, "anything that an interrupted recovery has discarded")
	}
	l, err := r.openLog()
	if err != nil {
		return err
	}
	if r.quick && len(r.result.Lost) > 0 {
		return errors.Join(replication.ErrNotWhole, l.Close())
	}
	if err := mend(l); err != nil {
		return errors.Join(err, l.Close())
	}
	b, err := r.openBroker(l, broker.Settings{Tier: cold})
	if err != nil {
		return err
	}
	if cold.Store == nil && r.hasTieredTopics() {
		return tier.ErrNeeded
	}
	options := broker.RecoverOptions{Cuts: r.result.Lost, Quick: r.quick, TakeOver: r.config.TakeOver != nil}
	if fenced, ok := errors.AsType[*FencedError](replication.CheckNotFenced(r.fs, r.dir)); ok {
		r.result.WasFenced, options.Supersedes = true, []string{fenced.Cluster}
	}
	found, report, err := broker.Recover(b, options)
	if err = r.failure(err); err != nil {
		return err
	}
	nodes, err := replication.ReadRegistry(r.fs, r.dir)
	if err != nil {
		return err
	}
	r.result.Node, r.result.Quick, r.result.Superseded, r.result.Ends = r.identity.Node, r.quick, nodes.Superseded, report.Ends
	if !r.result.Cluster { // Only a node that had peers needs a second pass.
		r.result.Before = report.Before
	}
	r.result.add(found, report)
	return nil
}

// add takes over the findings of a pass, which lists the gaps of an earlier one again.
func (r *Recovery) add(found *replication.Recovery, report *recovery.Report) {
	r.Lost, r.Cluster, r.Entries, r.Leftovers = found.Lost, found.Cluster, r.Entries+found.Entries, found.Leftovers
	r.Records = append(slices.DeleteFunc(r.Records, func(old recovery.LostRange) bool {
		return slices.ContainsFunc(report.Records, func(l recovery.LostRange) bool {
			return l.Topic == old.Topic && l.Partition == old.Partition && l.From <= old.From && old.To <= l.To
		})
	}), report.Records...)
	r.Transactions = append(r.Transactions, report.Transactions...)
	r.Uncopied, r.Newest, r.NewestByShard = append(r.Uncopied, found.Uncopied...), report.Newest, report.NewestByShard
	r.UnknownPartitions = max(r.UnknownPartitions, report.UnknownPartitions)
}

// hasTieredTopics asks the index. Without one, the recovery notices a missing tier when it finds slices.
func (r *recoveringNode) hasTieredTopics() bool {
	metadata := meta.New(meta.Config{})
	rows, _ := r.index.Scan(record.Metadata, nil) // The recovery deals with a damaged index.
	for key, value := range rows {
		_ = metadata.Load(key, value)
	}
	for topic := range metadata.View().Topics() {
		if topic.Options.Tiered {
			return true
		}
	}
	return false
}

// openLog opens the log. It truncates it before what keeps it from opening, and notes that as lost.
func (r *recoveringNode) openLog() (*log.Log, error) {
	config := r.logConfig()
	config.AcceptLoss = true
	for cuts := 0; ; cuts++ {
		l, err := log.Open(config)
		damage, ok := errors.AsType[*log.CorruptError](err)
		if !ok || cuts == maxTruncations {
			return l, err
		}
		r.result.Lost = append(r.result.Lost, fmt.Sprintf("the log from byte %d of %s on", damage.Offset, damage.File))
		if err := log.TruncateDamaged(config.FS, config.Dir, damage, r.cutDir); err != nil {
			return nil, err
		}
	}
}

// mend makes the log readable around its damaged places, and notes them.
func (r *recoveringNode) mend(l *log.Log, damage []record.Position, keepsBatches bool) error {
	for _, pos := range damage {
		place := l.Describe(pos)
		remedy, err := l.Mend(pos, r.cutDir, keepsBatches)
		if err != nil {
			return fmt.Errorf("mend %s: %w", place, err)
		}
		switch remedy {
		case log.Corrected:
			r.result.Corrected = append(r.result.Corrected, place)
		case log.Discarded:
			r.result.Lost = append(r.result.Lost, "the damaged entries in "+place)
		case log.Kept:
			r.kept = append(r.kept, pos)
		}
	}
	return nil
}

// findDamage reads the whole log, since opening it verifies only its end. A quick recovery leaves that to the scrubber.
func (r *recoveringNode) findDamage(l *log.Log) ([]record.Position, error) {
	if r.quick {
		return nil, nil
	}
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
	var damaged []record.Position
	for _, s := range segments {
		places, err := l.FindDamage(context.Background(), s.Number, count)
		if err != nil && !errors.Is(err, log.ErrNotFound) { // A segment without durable records is not found.
			return nil, err
		}
		damaged = append(damaged, places...)
	}
	return damaged, nil
}
