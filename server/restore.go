package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"log/slog"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/stela-db/stela/internal/fsync"
	"github.com/stela-db/stela/internal/private"
	"github.com/stela-db/stela/log"
	"github.com/stela-db/stela/log/record"
	"github.com/stela-db/stela/replication"
	"github.com/stela-db/stela/server/backup"
	"github.com/stela-db/stela/server/internal/cluster/meta"
	"github.com/stela-db/stela/server/internal/partitions/broker"
	"github.com/stela-db/stela/server/internal/recovery"
	"github.com/stela-db/stela/server/internal/security/access"
	"github.com/stela-db/stela/server/tier"
)

// restoreHangTimeout is generous because nothing waits for a restore but its operator.
const restoreHangTimeout = 10 * time.Minute

// RestoredFile is in the result of Restore until a node has started with it.
const RestoredFile = replication.RestoredName

// RestoreConfig says where to restore a backup.
type RestoreConfig struct {
	Data    string       // a directory that is empty, does not exist, or has an interrupted restore
	Node    int32        // the number of the node that will use it; default 1
	Storage log.FS       // default: the operating system's
	Logger  *slog.Logger // default: none
	// Tier is an unused location for the new cluster's cold records. A backup with slices needs one.
	Tier Tier
	// BorrowSlices leaves the slices in the backup, so that Tier gets only those that the restore writes.
	// The result is only for an offline reader, whose tier is that of backup.Reader.Lend.
	BorrowSlices bool
	// Unerased, if set, is told of each later erasure that cannot be applied, because its topic became an event
	// store or was created after the point. Its error ends the restore. Without it, the first such erasure
	// does. It is a pointer so that programs can compare configs.
	Unerased *func(topic string, e backup.Erasure) error
	// WithRevoked keeps the users, passwords, ACLs and delegation tokens of the point. Otherwise the result has
	// only the access that the backup's newest point still grants, with the passwords of that point.
	WithRevoked bool
	// TakeOver, if set, replaces the cluster that was backed up, and those that came from it.
	TakeOver *TakeOver
}

// Restored describes the result of Restore.
type Restored struct {
	Topics, Partitions int
	// LaterErasures counts the streams whose events were erased after the point, and now are in the result too.
	LaterErasures int
	ColdBytes     int64 // of the slices
	// Revocations came after the point and up to NewestPoint. The restore has repeated them, unless it was
	// WithRevoked. In that case NewestPoint is zero if the backup is too damaged to tell.
	Revocations []Revocation
	NewestPoint time.Time
	// KeptAccess describes the users, ACLs and delegation tokens that are restored although NewestPoint lacks them.
	// Its cluster came from an earlier point, so the restore cannot tell whether they were revoked.
	KeptAccess []string
}

// A Revocation is one change that takes access away, such as the deletion of a user.
type Revocation = access.Revocation

// Restore makes a directory the only node of a new cluster, with the data of a backup. Other nodes may
// join it. Retention is paused, so that old records do not expire at once. If the backup is damaged or does
// not fit, the directory is empty again. After other errors, the next call continues with what it has.
func Restore(ctx context.Context, from *backup.Reader, config RestoreConfig) (*Restored, error) {
	if config.Storage == nil {
		config.Storage = log.OSFS()
	}
	fs, dir := config.Storage, config.Data
	if _, err := checkRestoreTarget(fs, dir); err != nil {
		return nil, err
	}
	var supersedes []string
	if config.TakeOver != nil {
		supersedes = from.RelatedClusters()
		check := takeOverCheck{config.TakeOver, cmp.Or(config.Node, DefaultNode), supersedes, cmp.Or(config.Logger, slog.New(slog.DiscardHandler))}
		if err := check.runForCommand(ctx, from.Addresses); err != nil {
			return nil, err
		}
	}
	cold, err := config.openTier(from)
	if err != nil {
		return nil, err
	}
	r := restorer{ctx: ctx, from: from, config: config, supersedes: supersedes, target: tier.Target{Store: cold}}
	if err := r.readNewestAccess(); err != nil {
		return nil, err
	}
	if err := fsync.MkdirAll(fs, dir, private.DirMode); err != nil {
		return nil, err
	}
	lock, err := lockData(fs, dir)
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	interrupted, err := checkRestoreTarget(fs, dir) // Another process may have come first.
	if err != nil {
		return nil, err
	}
	if err := r.checkTier(interrupted); err != nil {
		return nil, err
	}
	switch err := r.run(interrupted); {
	case err == nil:
		r.releaseTier()
		return &r.Restored, nil
	case isLasting(err):
		return nil, errors.Join(err, r.abandon())
	default:
		return nil, err
	}
}

// isLasting reports whether a restore that continued after an error would fail in the same way.
func isLasting(err error) bool {
	lasting := []error{backup.ErrDamaged, backup.ErrNewerFormat, record.ErrCorrupt, record.ErrTooLarge, syscall.ENOSPC}
	_, isLogCorrupt := errors.AsType[*log.CorruptError](err)
	return isLogCorrupt || slices.ContainsFunc(lasting, func(target error) bool { return errors.Is(err, target) })
}

// checkRestoreTarget fails unless a directory is empty or has an interrupted restore, whose note it returns.
func checkRestoreTarget(fs log.FS, dir string) ([]byte, error) {
	if note, err := replication.ReadRestoring(fs, dir); !errors.Is(err, iofs.ErrNotExist) {
		return note, err
	}
	names, err := fs.List(dir)
	if errors.Is(err, iofs.ErrNotExist) || replication.IsEmptiedBySetAside(names) {
		return nil, nil
	}
	// These come from a new file system, a failed start (of release 0.7.0 for "checked"), or a restore that was killed at once.
	harmless := []string{"lost+found", "LOCK", "checked", "restoring.new"}
	if slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(harmless, name) }) {
		return nil, fmt.Errorf("%s is not empty, and nothing was changed; restore into a new directory", dir)
	}
	return nil, err
}

type restorer struct {
	Restored
	ctx        context.Context
	from       *backup.Reader
	config     RestoreConfig
	supersedes []string // the clusters that it takes over from
	progress   restoreProgress
	freeBytes  int64 // of the disk, before the log was opened
	node       *stoppedNode
	log        *log.Log // of node, during withBroker

	newest backup.LaterAccess // without rules if there are no later revocations to look for

	target   tier.Target // without a Store if there is no tier
	reserved bool        // The target is this restore's.
	tierID   string      // once the target is claimed
}

func (r *restorer) run(interrupted []byte) error {
	fs, dir := r.config.Storage, r.config.Data
	identity, err := r.begin(interrupted)
	if err == nil {
		err = r.reserveTier()
	}
	if err != nil {
		return err
	}
	r.node = newStoppedNode(fs, dir, identity, cmp.Or(r.config.Logger, slog.New(slog.DiscardHandler)))
	hasErasures := false
	err = r.withBroker(func(b *broker.Broker) (err error) {
		if r.progress.CopiesAll {
			if err := r.from.CopyAll(r.log); err != nil {
				return err
			}
		}
		if err = broker.Restore(b, r.from.Shard, meta.Restore{Point: r.from.Time, At: time.Now()}, r.supersedes, r.complete); err == nil {
			hasErasures, err = b.HasPendingErasures()
		}
		return err
	})
	if tier.IsLost(err) { // The rebuild of the index has read a copy.
		return fmt.Errorf("%w: %w", backup.ErrDamaged, err)
	}
	if err == nil && hasErasures {
		err = r.withBroker(r.completeErasures)
	}
	if err == nil && r.config.TakeOver != nil {
		err = replication.NoteTakeOver(fs, dir, r.from.Addresses, r.config.TakeOver.SkipUnresolved)
	}
	if err != nil {
		return err
	}
	return replication.EndRestore(fs, dir)
}

func (r *restorer) withBroker(use func(*broker.Broker) error) error {
	config := r.node.logConfig()
	config.Direct, config.HangTimeout = true, restoreHangTimeout
	l, err := log.Open(config)
	if err != nil {
		return err
	}
	r.log = l
	const never = 1000 * time.Hour // The cleaner must leave the data as it was at the point.
	b, err := r.node.openBroker(l, broker.Settings{RetentionInterval: never, CompactionInterval: never, Tier: r.tierSettings()})
	if err == nil {
		err = use(b)
	}
	return errors.Join(r.node.failure(err), r.node.close())
}

// complete is called when the index has all entries of the point.
func (r *restorer) complete(restored *recovery.Restored) error {
	if !r.progress.CopiesAll {
		if err := r.from.CopyLive(r.log, restored.Index, r.checkRoom); err != nil {
			return err
		}
	}
	if err := r.moveTier(restored); err != nil {
		return err
	}
	if err := r.revokeLater(restored); err != nil { // Since moveTier, an interrupted restore discards the index.
		return err
	}
	return r.eraseLater(restored)
}

func (r *restorer) checkRoom(bytes int64) error {
	if bytes > r.freeBytes {
		return fmt.Errorf("the restore needs %d MiB, and the disk of %s has %d MiB free: %w", bytes>>20+1, r.config.Data, r.freeBytes>>20, syscall.ENOSPC)
	}
	return nil
}

// eraseLater applies the erasures that the store has recorded since the point.
func (r *restorer) eraseLater(restored *recovery.Restored) error {
	view := restored.View()
	r.Topics, r.Partitions = view.TopicCount(), view.PartitionCount()
	copies := map[record.TopicID][]*meta.Topic{} // by their originals
	for topic := range view.Topics() {
		if name, id := topic.RestoredFrom(); name != "" && topic.Options.EventStore {
			copies[id] = append(copies[id], topic)
		}
	}
	return r.from.Erasures(func(erasures []backup.Erasure, sameCluster bool) error {
		for _, e := range erasures {
			for _, topic := range copies[e.Topic] {
				if err := r.eraseInCopy(restored, topic, e); err != nil {
					return err
				}
			}
			if err := r.erase(restored, e, sameCluster); err != nil {
				return err
			}
		}
		return nil
	})
}

func (r *restorer) erase(restored *recovery.Restored, e backup.Erasure, sameCluster bool) error {
	view := restored.View()
	// A restored cluster keeps the ids of its topics, but may give a partition's number to another one.
	topic, number := view.Partition(e.Partition)
	isSame := topic != nil && (topic.ID == e.Topic || sameCluster && e.Topic == [16]byte{})
	if e.Record != nil {
		if !isSame { // A later topic may have been restored from this one, with its offsets and timestamps.
			topic, number = view.TopicByName(strings.TrimSuffix(e.Name, "-restored")), e.Record.Partition
		}
		if topic == nil || int(number) >= len(topic.Partitions) {
			return nil
		}
		changed, err := restored.EraseRecord(topic.Partitions[number], e.Record.Offset, e.Record.Timestamp)
		if changed {
			r.LaterErasures++
		}
		return err
	}
	if isSame {
		changed, err := restored.Erase(topic.Partitions[number], e.Key, e.Before)
		if err != nil {
			return err
		}
		if changed {
			r.LaterErasures++
		}
		return r.reportUnerased(restored, topic, e)
	}
	if view.IsDeleted(e.Partition) {
		return nil
	}
	// The erasure is from a later topic, which may have been restored or imported from any of these.
	for topic := range view.Topics() {
		if topic.Options.EventStore || strings.TrimSuffix(e.Name, "-restored") == topic.Name {
			if err := r.reportUnerased(restored, topic, e); err != nil {
				return err
			}
		}
	}
	return nil
}

// eraseInCopy applies an erasure to what a topic restore has copied from the erased topic.
func (r *restorer) eraseInCopy(restored *recovery.Restored, topic *meta.Topic, e backup.Erasure) (err error) {
	changed := false
	if e.Record == nil {
		changed, err = restored.EraseCopied(topic, e.Key, e.Before)
	} else if number := e.Record.Partition; int(number) < len(topic.Partitions) && topic.HasCopied(number, e.Record.Offset) {
		changed, err = restored.EraseRecord(topic.Partitions[number], e.Record.Offset, e.Record.Timestamp)
	}
	if changed {
		r.LaterErasures++
	}
	return err
}

func (r *restorer) reportUnerased(restored *recovery.Restored, topic *meta.Topic, e backup.Erasure) error {
	if left, err := restored.MayHave(topic, e.Key, e.Before); err != nil || !left {
		return err
	}
	if r.config.Unerased == nil {
		return fmt.Errorf("stream %q of topic %s may have data that was erased in a later topic; restore a later point, or set RestoreConfig.Unerased", e.Key, topic.Name)
	}
	return (*r.config.Unerased)(topic.Name, e)
}

// completeErasures runs the node without listeners until the erased data has left its files, so that
// no client or offline reader ever sees it.
func (r *restorer) completeErasures(b *broker.Broker) error {
	if err := r.setReusable(); err != nil { // The node adds entries of its own.
		return err
	}
	if err := b.Start(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(r.ctx)
	defer cancel(nil)
	go func() { // ends with ctx
		select {
		case err := <-r.node.fatal:
			cancel(err)
		case <-ctx.Done():
		}
	}()
	return b.AwaitErasures(ctx)
}
