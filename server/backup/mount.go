package backup

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/stela-db/stela/internal/blob"
	"github.com/stela-db/stela/server/internal/partitions/layout"
)

const (
	// labelKey is the file that the first upload leaves in a directory. It outlasts the chains.
	labelKey = ".stela-backup"
	// reminderFile is the blob.Reminder in the data directory. It is set once the node has seen the label.
	reminderFile = "backup-location"
)

var errUnmounted = errors.New("the backup is not shared with this node: its directory lacks what the cluster has stored there, so the node writes nothing to it; " +
	"mount the same file system on all nodes, or run 'stela backup adopt' if the directory was emptied on purpose")

// A mountGuard keeps a node from backing up to an empty mount point. It is nil for a bucket, which has
// the same objects for all nodes.
type mountGuard struct {
	dir      blob.Store
	reminder *blob.Reminder
	doubted  atomic.Bool // the result of the last check that could list the directory
}

func newMountGuard(config *Config) *mountGuard {
	if _, isDirectory := config.Store.(blob.Directory); !isDirectory {
		return nil
	}
	return &mountGuard{dir: blob.Interruptible(config.Store), reminder: blob.OpenReminder(config.DataDir, reminderFile, config.Location)}
}

func (g *mountGuard) isDoubted() bool  { return g != nil && g.doubted.Load() }
func (g *mountGuard) knowsLabel() bool { return g != nil && g.reminder.IsSet() }

// check doubts a directory that lacks what this node or one of its peers has seen there.
func (g *mountGuard) check(ctx context.Context, peers []peerStatus) (labeled bool, err error) {
	if g == nil {
		return true, nil
	}
	expected := g.reminder.IsSet()
	entries, err := g.dir.List(ctx, "")
	if err != nil {
		return false, err
	}
	if slices.ContainsFunc(entries, func(e blob.Entry) bool { return e.Name == labelKey }) {
		g.doubted.Store(false)
		_ = g.reminder.Set(ctx, true) // A full disk must not stop the backup, and the next check tries again.
		return true, nil
	}
	// Release 0.4 leaves no label, so a point that one of its nodes has added calls for a chain instead.
	hasChain := slices.ContainsFunc(entries, func(e blob.Entry) bool { return layout.IsChainDir(e.Name) })
	expected = expected || slices.ContainsFunc(peers, func(p peerStatus) bool { return p.knowsLabel || !p.covered.IsZero() && !hasChain })
	g.doubted.Store(expected || g.doubted.Load() && !hasChain)
	return false, nil
}

// beforePut fails if the directory is doubted, and labels it if it is new.
func (g *mountGuard) beforePut(ctx context.Context) error {
	wasDoubted := g.isDoubted()
	switch labeled, err := g.check(ctx, nil); {
	case err != nil || labeled:
		return err
	case wasDoubted || g.isDoubted():
		g.doubted.Store(true)
		return errUnmounted
	}
	return g.label(ctx)
}

func (g *mountGuard) label(ctx context.Context) error {
	return g.dir.Put(ctx, labelKey, []byte("Stela's nodes back up to this directory only while it has this file.\n"))
}
